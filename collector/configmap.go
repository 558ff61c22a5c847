package collector

import (
	"encoding/pem"
	"maps"

	"github.com/chancery-dev/chancery/internal/safex509"
	"github.com/chancery-dev/chancery/projector/read/nginx"
)

// ConfigMapKind is the kind ConfigMap. One is recorded only while an object refers to it.
var ConfigMapKind = GroupKind{Kind: "ConfigMap"}

// recordedConfigMap returns the parts of a ConfigMap that have an effect. Other keys may hold secrets, and annotations may repeat
// them. Its data has the settings of ingress-nginx. The field trustAnchors has the certificates of its key ca.crt, and is empty
// if there are none, or if one of them is damaged.
func recordedConfigMap(obj map[string]any) map[string]any {
	data, _ := obj["data"].(map[string]any)
	text, _ := data["ca.crt"].(string)
	var anchors []byte
	for block, rest := pem.Decode([]byte(text)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue // it may be a private key
		}
		if _, err := safex509.ParseCertificate(block.Bytes); err != nil {
			anchors = nil
			break
		}
		anchors = append(anchors, pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes})...)
	}
	out := map[string]any{"apiVersion": obj["apiVersion"], "kind": obj["kind"], "metadata": plainMetadata(obj), "trustAnchors": string(anchors)}
	settings := maps.Clone(data)
	maps.DeleteFunc(settings, func(key string, _ any) bool { return !nginx.IsSetting(key) })
	switch {
	case len(settings) > 0:
		out["data"] = settings
	case data == nil && obj["data"] != nil:
		out["data"] = "not a map" // it must not pass for one without settings
	}
	return out
}

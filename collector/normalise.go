package collector

import (
	"fmt"
	"strings"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/read/kinds"
)

// Normaliser converts an object from the form in a cluster to the form in events. It is a pure
// function of its fields and its argument.
type Normaliser struct {
	Cluster ledger.ClusterName
	// DigestKey is the cluster's key for digests of Secret values; see SecretDigestKey.
	DigestKey []byte
}

// Normalise returns the converted object, or nil if its kind is not collected. The error is a
// finding: it names the object, what is wrong, and what to do.
func (n Normaliser) Normalise(obj map[string]any, where, owner string) (*Object, error) {
	gk, namespace, name, err := Identity(obj)
	if gk == (GroupKind{}) {
		return nil, err
	}
	if !gk.Collected() {
		apiVersion, _ := obj["apiVersion"].(string)
		if err := explainUnreadKind(apiVersion, gk); err != nil {
			return nil, fmt.Errorf("%s: %w", describe(obj), err)
		}
		return nil, nil
	}
	validName := err == nil && !strings.Contains(name, projector.EmbeddedMark)
	if gk == ConfigMapKind && !validName {
		return nil, nil // nothing can refer to it
	}
	if err != nil {
		return nil, err
	}
	if strings.Contains(name, projector.EmbeddedMark) {
		return nil, fmt.Errorf("%s: metadata.name %q contains a character that is not allowed in a name", gk, name)
	}
	o := &Object{
		Key:   ledger.ObjectKey{Cluster: n.Cluster, Group: gk.Group, Kind: gk.Kind, Namespace: namespace, Name: name},
		Actor: actorOf(obj),
		Where: where,
	}
	if o.Actor.Name == "" && owner != "" {
		o.Actor = ledger.Actor{Name: owner, Source: "file"}
	}
	if o.isSecret() {
		if obj, err = n.withoutSecrets(obj); err != nil {
			return nil, fmt.Errorf("%s %s: %w", gk, qualified(namespace, name), err)
		}
	}
	if gk == ConfigMapKind {
		obj = recordedConfigMap(obj)
	}
	if outline := kinds.All.Of(o.Key).Outline; outline != nil {
		obj = map[string]any{"apiVersion": obj["apiVersion"], "kind": obj["kind"], "metadata": plainMetadata(obj), "spec": outline(obj["spec"])}
	}
	if o.Data, o.Facts, err = Canonical(obj); err != nil {
		return nil, err
	}
	o.Digest = ledger.DigestOf(o.Data)
	embedded, whole := kinds.All.Split(&projector.Object{Key: o.Key, Raw: o.Data})
	o.Incomplete = !whole
	for _, e := range embedded {
		part := &Object{Key: e.Key, Data: e.Raw, Digest: e.Digest, Facts: o.Facts, Actor: o.Actor, Where: where}
		part.SecretRefs = refs(part)
		o.Embedded = append(o.Embedded, part)
	}
	o.SecretRefs = refs(o)
	return o, nil
}

// withoutSecrets returns the parts of a Secret that may be recorded: its identity, labels, type and facts. It leaves out
// the annotations, which may repeat the data.
func (n Normaliser) withoutSecrets(obj map[string]any) (map[string]any, error) {
	facts, err := FactsOfSecret(obj, n.DigestKey)
	if err != nil {
		return nil, err
	}
	kind := "Opaque"
	switch v := obj["type"].(type) {
	case nil:
	case string:
		kind = v
	default:
		return nil, fmt.Errorf("type is not a string")
	}
	return map[string]any{
		"apiVersion": obj["apiVersion"], "kind": "Secret", "metadata": plainMetadata(obj), "type": kind, "facts": facts.value(),
	}, nil
}

// plainMetadata returns an object's metadata without the fields that may repeat its data.
func plainMetadata(obj map[string]any) map[string]any {
	in, _ := obj["metadata"].(map[string]any)
	meta := map[string]any{}
	for _, k := range []string{"name", "namespace", "labels", "uid", "resourceVersion", "generation", "creationTimestamp"} {
		if v, ok := in[k]; ok {
			meta[k] = v
		}
	}
	return meta
}

// refs returns the Secrets and ConfigMaps that an object refers to, each once.
func refs(o *Object) []ledger.ObjectKey {
	var keys []ledger.ObjectKey
	seen := map[ledger.ObjectKey]bool{}
	all := kinds.All.Refs(&projector.Object{Key: o.Key, Raw: o.Data})
	for _, e := range o.Embedded {
		all = append(all, e.SecretRefs...)
	}
	for _, k := range all {
		valid := k.Namespace != "" && k.Name != "" && checkName("", k.Name) == nil && checkName("", k.Namespace) == nil
		if valid && !seen[k] {
			seen[k] = true
			keys = append(keys, k)
		}
	}
	return keys
}

// describe names an object that may have no proper identity.
func describe(obj map[string]any) string {
	gk, namespace, name, err := Identity(obj)
	if err != nil {
		return "an object"
	}
	return fmt.Sprintf("%s %s", gk, qualified(namespace, name))
}

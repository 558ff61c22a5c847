package plan

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/message"
	"github.com/chancery-dev/chancery/projector/read/kinds"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// maxAssumptions is the most times that a plan is redone with unknown Secrets assumed to exist. A reader may stop at an
// object's first missing Secret, and an object has at most a certificate, a CA bundle and a revocation list.
const maxAssumptions = 3

// MakeForInstall is Make for a base from the ledger, which has only the Secrets that something refers to. Whether
// another Secret exists is unknown. The plan assumes that it exists and is usable, and warns of that. A plan with
// such Secrets costs up to four full compiles, and usually two.
func MakeForInstall(base compile.Inputs, change Change) (Plan, error) {
	unknown := unknownSecrets(base.Objects, change.Put)
	warnings := map[string][]Remark{} // by object
	p, err := Make(base, change)
	for range maxAssumptions {
		if err != nil {
			return p, err
		}
		assumed := map[ledger.ObjectKey]bool{}
		for _, o := range p.Objects {
			for _, f := range o.Findings {
				i := slices.IndexFunc(unknown[o.Key], f.misses)
				if i < 0 {
					continue
				}
				secret := unknown[o.Key][i]
				warnings[o.Key] = append(warnings[o.Key], unknownRemark(f.Path, secret))
				assumed[secret] = true
			}
		}
		if len(assumed) == 0 {
			break
		}
		base.Objects = slices.Clone(base.Objects)
		for secret := range assumed {
			base.Objects = append(base.Objects, usableSecret(secret))
		}
		p, err = Make(base, change)
	}
	for i, o := range p.Objects {
		p.Objects[i].Findings = append(o.Findings, warnings[o.Key]...)
	}
	return p, err
}

// unknownSecrets returns, by the key of each object that is put, the Secrets that it refers to and that the
// collector has had no reason to look for.
func unknownSecrets(base, put []*projector.Object) map[string][]ledger.ObjectKey {
	known := map[ledger.ObjectKey]bool{}
	for _, o := range base {
		known[o.Key] = true
		if _, deleted := projector.Deleted(o.FirstPosition); deleted {
			continue
		}
		for _, secret := range kinds.All.Refs(o) {
			known[secret] = true
		}
	}
	for _, o := range put {
		known[o.Key] = true
	}
	out := map[string][]ledger.ObjectKey{}
	for _, o := range put {
		for _, secret := range kinds.All.Refs(o) {
			if !known[secret] {
				out[o.Key.String()] = append(out[o.Key.String()], secret)
			}
		}
	}
	return out
}

// Keys says what a policy reads from a Secret.
type Keys struct {
	Secret ledger.ObjectKey `json:"secret" doc:"key of the Secret"`
	Use    ir.SecretUse     `json:"use" doc:"what the policy needs it for"`
	Entry  string           `json:"entry,omitempty" doc:"the only entry of its data that is read, if there is one"`
}

// keysIn returns the passwords and keys that a snapshot needs from the Secrets that a change names.
func keysIn(s *projector.Snapshot, named map[ledger.ObjectKey]What) (needs []Keys) {
	// Any copy of a shared policy may be the one that is compiled.
	secrets := map[ledger.ObjectKey]ledger.ObjectKey{}
	for k, what := range named {
		if k.Kind == "Secret" && what != Deleted {
			secrets[projector.WithoutCluster(k)] = k
		}
	}
	for r := range s.All(projector.SecretNeeds) {
		if use := ir.UseOf(r.Name); len(secrets) == 0 || !use.ForEnforcer() || use == ir.UseProvider {
			continue
		}
		need, err := envoy.ReadSecretNeed(r)
		secret, ok := secrets[ledger.ObjectKey{Kind: "Secret", Namespace: need.Namespace, Name: need.Secret}]
		if err == nil && ok && (need.Shared || need.Cluster == string(secret.Cluster)) {
			needs = append(needs, Keys{Secret: secret, Use: need.Use, Entry: need.Key})
		}
	}
	return needs
}

// misses reports whether the finding says that a Secret does not exist.
func (r Remark) misses(secret ledger.ObjectKey) bool {
	return r.Code == projector.CodeNoSecret && r.Refers != nil && *r.Refers == secret
}

func unknownRemark(path string, secret ledger.ObjectKey) Remark {
	return Remark{
		Code: projector.CodeNoSecret, Severity: projector.Warning, Path: path, Title: "a Secret is unknown",
		Message: message.Sprintf("the plan cannot know whether Secret %s/%s exists, because only Secrets that are in use are recorded; "+
			"it assumes that the Secret exists and is usable", secret.Namespace, secret.Name),
		Remedy: "check that the Secret exists, or add it to the files",
	}
}

// usableSecret returns a stand-in for a Secret that serves as a certificate, a CA bundle or a revocation list.
func usableSecret(k ledger.ObjectKey) *projector.Object {
	metadata, _ := json.Marshal(map[string]string{"name": k.Name, "namespace": k.Namespace}) // strings always encode
	raw := fmt.Appendf(nil, `{"apiVersion":"v1","kind":"Secret","metadata":%s,"type":"kubernetes.io/tls",`+
		`"facts":{"keys":{"tls.crt":{},"tls.key":{},"crl.pem":{}}}}`, metadata)
	return compile.Objects([]ledger.ObjectKey{k}, [][]byte{raw})[0]
}

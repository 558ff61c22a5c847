package live

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/api/chancery/policies"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// MaxKeysBytes bounds the keys of one need. The cache of an edge bounds those of a namespace.
const MaxKeysBytes = 128 << 10

// fetched has the last good answer of a provider, and the error of the last request.
type fetched struct {
	published []byte
	err       error
}

// ApplyProvider takes what was fetched for a need with ir.UseProvider, or why that failed.
func (p *Data) ApplyProvider(need string, published []byte, err error) {
	if _, needed := p.secrets[need]; !needed {
		return
	}
	if err != nil {
		published = p.fetched[need].published // it may not be in the answers yet
	}
	p.fetched[need], p.dirtySecrets[need] = fetched{published, err}, true
}

// answerKeys decides which keys are served for the need of an enforcer. The last good ones stay while the new ones cannot be read.
// Unlike a certificate, they go with their Secret, since its deletion may be meant to revoke them.
func (p *Data) answerKeys(need ir.SecretRef, now time.Time) {
	var keys []byte
	var pending, deleted, outdated bool
	var problem Problem
	if need.Use == ir.UseProvider {
		last, tried := p.fetched[need.Name]
		keys, pending, outdated = last.published, !tried, last.err != nil
		problem.Object = ledger.ObjectKey{
			Cluster: ledger.ClusterName(need.Cluster), Group: policies.Group, Kind: policies.RouteKind, Namespace: need.Namespace, Name: need.Secret,
		}
		problem.Text, problem.Remedy = fmt.Sprint("the provider cannot be read: ", last.err), "check the provider and its URL"
	} else {
		cluster, ref := ledger.ClusterName(need.Cluster), Ref{kindSecret, need.Namespace, need.Secret}
		c := p.clusters[cluster]
		data, err := c.secretData(ref)
		if err == nil {
			keys, err = readKeys(need.Use, selectKeys(need, data))
		}
		problem.Object, problem.Remedy = ref.key(cluster), "correct the Secret's data"
		switch known := c.certaintyOf(ref.Kind, ref.Namespace, ref.Name); {
		case !errors.Is(err, errAbsent):
			problem.Invalid = err != nil
		case p.foreign(cluster):
			err, problem.Remedy = errors.New("the edges of other clusters cannot read it"), "share its namespace, and create it in each cluster"
		case known == upToDate && need.Shared:
			deleted, problem.Remedy = true, "create it in every cluster, or correct the name"
			err = fmt.Errorf("%w in cluster %s", err, cluster)
		case known == upToDate:
			deleted, problem.Remedy = true, "create it, or correct the name"
		default:
			pending = known == unread && !c.hasUnreadableScope(ref.Kind, ref.Namespace, ref.Name)
			err, problem.Remedy = errors.New("an edge cannot read it"), "see the problems of the edges in chancery status"
		}
		problem.Text = fmt.Sprintf("Secret %s/%s: %v", need.Namespace, need.Secret, err)
	}

	current, had := p.answers.Secrets[need.Name]
	switch {
	case keys != nil && !bytes.Equal(keys, current.Reveal().Keys):
		p.setSecret(need.Name, new(keysSecret(need.Name, keys)))
	case keys != nil, had && !deleted:
	case had:
		p.setSecret(need.Name, nil)
	default:
		p.markUnanswered(projector.SecretNeeds, need.Name, pending, now)
	}
	if keys != nil && !outdated || pending || need.Use == ir.UseCookieKey { // the last has the problem of its client secret
		p.setProblems(secretProblem+need.Name, nil)
		return
	}
	switch {
	case keys != nil, had && !deleted:
		problem.Text += "; the last good keys are served"
	case need.Provider.KeysURL != "":
		problem.Text += "; its tokens get 401"
	default:
		problem.Text += "; the routes answer 503 if the policy is enforced"
		problem.Unusable = true
	}
	problem.Need = need.Name
	p.setProblems(secretProblem+need.Name, []Problem{problem})
}

// keysSecret returns the answer with some keys. It has no Version, because a digest would let a password be guessed.
func keysSecret(name string, keys []byte) Secret {
	return Secret{Name: name, content: conceal(ir.Secret{Name: name, Keys: keys})}
}

// selectKeys returns the part of a Secret's data that a need is for; see ir.SecretRef.Key.
func selectKeys(need ir.SecretRef, data map[string][]byte) map[string][]byte {
	switch {
	case need.Key == "":
		return data
	case need.Key == ir.EveryKey:
		var file []byte
		for _, user := range slices.Sorted(maps.Keys(data)) {
			file = fmt.Appendf(file, "%s:%s\n", user, bytes.TrimSpace(data[user]))
		}
		return map[string][]byte{".htpasswd": file}
	case data[need.Key] == nil:
		return nil
	}
	return map[string][]byte{need.Key: data[need.Key]}
}

// readKeys returns the keys in a Secret's data, in the form for their use. Its errors have nothing of the keys.
func readKeys(use ir.SecretUse, data map[string][]byte) (keys []byte, err error) {
	secret := bytes.TrimSpace(data["client-secret"]) // files often end with a line break
	switch {
	case use == ir.UsePasswords:
		keys, err = readPasswords(data)
	case use == ir.UseAPIKeys:
		keys, err = readAPIKeys(data)
	case len(secret) == 0:
		err = errors.New("it has no client-secret")
	case use == ir.UseClientSecret:
		keys = secret
	default:
		// All clusters derive the same key, so each accepts the sessions of the others.
		keys, err = hkdf.Key(sha256.New, secret, nil, "chancery login cookies v1", sha256.Size)
		keys = hex.AppendEncode(nil, keys)
	}
	if err == nil && len(keys) > MaxKeysBytes {
		return nil, fmt.Errorf("its keys have %d bytes, more than %d", len(keys), MaxKeysBytes)
	}
	return keys, err
}

var (
	userName = regexp.MustCompile(`^[!"$-9;-~][!-9;-~]*$`) // printable, without a colon, and no comment
	shaHash  = regexp.MustCompile(`^\{SHA\}[A-Za-z0-9+/]{27}=$`)
	apiKey   = regexp.MustCompile(`^[!-~]+$`)
)

// readPasswords reads a file of htpasswd, under the key that Envoy Gateway or ingress-nginx uses. An empty one admits nobody.
func readPasswords(data map[string][]byte) ([]byte, error) {
	text, ok := data[".htpasswd"]
	if !ok {
		text, ok = data["auth"]
	}
	if !ok {
		return nil, errors.New("it has no .htpasswd or auth")
	}
	out, seen := []byte("#"), map[string]bool{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		switch user, hash, _ := strings.Cut(line, ":"); {
		case line == "" || line[0] == '#':
		case !userName.MatchString(user) || seen[user]:
			return nil, fmt.Errorf("line %d has no name in ASCII, or that of an earlier line", i+1)
		case !shaHash.MatchString(hash):
			return nil, fmt.Errorf("line %d has no hash of the kind {SHA}, which htpasswd -s makes; Envoy knows no other", i+1)
		default:
			seen[user], out = true, append(out, "\n"+line...)
		}
	}
	return out, nil
}

// readAPIKeys reads a Secret with an entry for each client. An empty one admits nobody.
func readAPIKeys(data map[string][]byte) ([]byte, error) {
	out, clients := []byte("#"), map[string]string{}
	for _, client := range slices.Sorted(maps.Keys(data)) {
		key := strings.TrimSpace(string(data[client]))
		switch {
		case !userName.MatchString(client) || !apiKey.MatchString(key):
			return nil, fmt.Errorf("the entry %.60q is not one word in ASCII", client)
		case clients[key] != "":
			return nil, fmt.Errorf("%.60q and %.60q have the same key", clients[key], client)
		}
		clients[key], out = client, append(out, "\n"+client+":"+key...)
	}
	return out, nil
}

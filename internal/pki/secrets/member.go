package secrets

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/chancery-dev/chancery/internal/pki"
)

// ClusterUID is the key in a collector's Secret with the UID of its cluster. In a copy of the cluster the
// Secret is not valid.
const ClusterUID = "cluster.uid"

// Request asks a hub for the certificates of a cluster's parts.
type Request struct {
	UID string // of the namespace kube-system, which identifies the cluster
	// Cert is the collector's valid certificate, and CA the authority that issued it. Cert is nil if there is none.
	Cert []byte
	CA   pki.Pin
	Key  ed25519.PrivateKey // that the collector signs events with; it signs the request too
	// Collector and Edge are requests for certificates.
	Collector, Edge []byte
}

// Hub is what a Member asks.
type Hub interface {
	// Join returns the parts' credentials, without keys.
	Join(ctx context.Context, r Request) (collector, edge pki.Credentials, err error)
	// Knows reports whether the cluster with a UID is a member. ca is the authority of its certificates.
	Knows(ctx context.Context, ca pki.Pin, uid string) (bool, error)
}

// knowsPeriod is how often the hub is asked whether it still knows the cluster.
const knowsPeriod = 2 * time.Minute

// Member keeps the credentials of a cluster's collector and edges in Secrets of the cluster. Their
// keys are generated here and never leave the cluster.
type Member struct {
	keeper          Keeper
	collector, edge Part
	hub             Hub
	known           time.Time // when the hub knew the cluster last
}

// NewMember returns a Member. Of the options it uses Client, Namespace, Dir and Log. prefix is the
// prefix of the Secrets' names.
func NewMember(o Options, cluster, prefix string, hub Hub) *Member {
	return &Member{
		keeper: Keeper{o}, hub: hub,
		collector: Part{pki.Collector, cluster, prefix + "-collector"}, edge: Part{pki.Edge, cluster, prefix + "-edge"},
	}
}

// Parts returns the collector and the edge.
func (m *Member) Parts() []Part { return []Part{m.collector, m.edge} }

// Renew gets new certificates.
func (m *Member) Renew(ctx context.Context) error {
	_, err := m.sync(ctx, true)
	return err
}

// Sync gets certificates if there are none or they are due. It returns when each part's certificate expires.
func (m *Member) Sync(ctx context.Context) (map[Part]time.Time, error) { return m.sync(ctx, false) }

func (m *Member) sync(ctx context.Context, due bool) (map[Part]time.Time, error) {
	expire, request := map[Part]time.Time{}, Request{}
	for _, p := range m.Parts() {
		have, err := m.keeper.get(ctx, p.Secret)
		if err != nil {
			return nil, err
		}
		dir := m.dir(p)
		if have != nil { // otherwise there may be keys of an attempt whose answer was lost
			if err := replaceFiles(dir, have.Data); err != nil {
				return nil, err
			}
		}
		c, err := pki.Load(dir)
		valid := err == nil && c.NotAfter().After(time.Now())
		if valid {
			expire[p] = c.NotAfter()
		}
		if valid && p == m.collector {
			request.Cert = c.Cert
			if request.CA, err = pki.PinOf(c.CA); err != nil {
				return nil, err
			}
		}
		if p == m.edge {
			_, err := pki.LoadGossipKeys(dir)
			due = due || errors.Is(err, os.ErrNotExist)
		}
		due = due || !valid || c.Due(time.Now())
	}
	if !due && time.Since(m.known) < knowsPeriod {
		return expire, nil
	}
	var err error
	if request.UID, err = UIDOf(ctx, m.keeper.o.Client); err != nil {
		return expire, err
	}
	if !due {
		known, err := m.hub.Knows(ctx, request.CA, request.UID)
		if err != nil || known {
			m.known = time.Now() // without an answer, the certificates are good all the same
			return expire, nil   //nolint:nilerr // see above
		}
	}
	if request.Collector, err = pki.Request(m.dir(m.collector)); err != nil {
		return expire, err
	}
	if request.Edge, err = pki.Request(m.dir(m.edge)); err != nil {
		return expire, err
	}
	if err := pki.MakeGossipKey(m.dir(m.edge)); err != nil {
		return expire, err
	}
	key, err := pki.MakeSigningKey(m.dir(m.collector))
	if err != nil {
		return expire, err
	}
	request.Key = key
	public := []byte(base64.StdEncoding.EncodeToString(key.Public().(ed25519.PublicKey)))
	for name, b := range map[string][]byte{SigningPublic: public, ClusterUID: []byte(request.UID)} {
		if err := os.WriteFile(filepath.Join(m.dir(m.collector), name), b, 0o600); err != nil {
			return expire, err
		}
	}
	collector, edge, err := m.hub.Join(ctx, request)
	if err != nil {
		return expire, err
	}
	// The collector's comes first: it shows that the cluster is a member.
	m.known = time.Now()
	err = m.save(ctx, m.collector, collector)
	return expire, errors.Join(err, m.save(ctx, m.edge, edge))
}

func (m *Member) dir(p Part) string { return filepath.Join(m.keeper.o.Dir, p.Secret) }

func (m *Member) save(ctx context.Context, p Part, c pki.Credentials) error {
	if err := c.Save(m.dir(p)); err != nil {
		return err
	}
	if _, err := pki.Load(m.dir(p)); err != nil {
		return fmt.Errorf("the hub's answer: %w", err)
	}
	have, err := m.keeper.get(ctx, p.Secret)
	if err != nil {
		return err
	}
	return m.keeper.put(ctx, p.Secret, have, m.dir(p))
}

// UIDOf returns the UID of a cluster's namespace kube-system. No two clusters have the same, unless one is a copy
// of the other's etcd.
func UIDOf(ctx context.Context, client dynamic.Interface) (string, error) {
	// A list, which collectors may make.
	l, err := client.Resource(schema.GroupVersionResource{Version: "v1", Resource: "namespaces"}).List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=kube-system"})
	if err == nil && len(l.Items) != 1 {
		err = errors.New("there is none")
	}
	if err != nil {
		return "", fmt.Errorf("read the namespace kube-system, whose UID identifies the cluster: %w", err)
	}
	return string(l.Items[0].GetUID()), nil
}

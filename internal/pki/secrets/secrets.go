// Package secrets keeps the credentials of an install's parts in Secrets of a Kubernetes namespace,
// where their pods mount them.
//
// One Secret has the certificate authority, and each part has one of its own, with the files that
// "chancery pki issue" writes. Missing Secrets are created, and certificates are renewed in time. An
// authority is created only for an install that has none: if its Secret is lost, the parts keep their
// credentials, and Sync says what to do. Other keys in the Secrets stay as they are.
package secrets

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/chancery-dev/chancery/internal/pki"
)

// SigningPublic is the key in a collector's Secret with the public half of its signing key, in
// base64, as "chancery hub --collector" takes it.
const SigningPublic = "signing.pub"

// Part is a part or person whose credentials are kept.
type Part struct {
	Role   pki.Role
	Name   string
	Secret string // name of the Secret
}

// Options configure a Keeper.
type Options struct {
	Client    dynamic.Interface
	Namespace string
	Authority string // name of the authority's Secret
	// Source names a Secret of type kubernetes.io/tls with the authority's certificate and key, as
	// pki.Adopt takes them. It is only read. If it is "", the authority is self-signed.
	Source string
	Parts  []Part
	// Server is the URL of the hub for the client.yaml of people.
	Server string
	// Lifetime is that of certificates.
	Lifetime time.Duration
	// Dir is a directory for this Keeper only. It holds private keys and should be in memory.
	Dir string
	Log *slog.Logger
}

// Keeper keeps the Secrets of one install. Several Keepers of one install do no harm.
type Keeper struct{ o Options }

// New returns a Keeper.
func New(o Options) *Keeper { return &Keeper{o} }

// Sync creates what is missing and renews what is due. It returns the time at which each part's
// certificate expires. An error about one part does not keep the others from their credentials.
func (k *Keeper) Sync(ctx context.Context) (map[Part]time.Time, error) {
	authority, err := k.authority(ctx)
	if authority == nil {
		return nil, err
	}
	expire := map[Part]time.Time{}
	errs := []error{err}
	for _, p := range k.o.Parts {
		if expire[p], err = k.part(ctx, authority, p); err != nil {
			errs = append(errs, fmt.Errorf("credentials of %s %s: %w", p.Role, p.Name, err))
			delete(expire, p)
		}
	}
	return expire, errors.Join(errs...)
}

// authority returns the install's authority. If its Source has become unusable, it returns the
// authority as it was, and the error.
func (k *Keeper) authority(ctx context.Context) (*pki.Authority, error) {
	dir := filepath.Join(k.o.Dir, "authority")
	have, err := k.get(ctx, k.o.Authority)
	if err != nil {
		return nil, err
	}
	if have != nil {
		if err := replaceFiles(dir, have.Data); err != nil {
			return nil, err
		}
		authority, err := pki.Open(dir)
		if err != nil || k.o.Source == "" {
			return authority, err
		}
		renewed, err := k.open(ctx, dir)
		if err != nil {
			return authority, err
		}
		return renewed, k.put(ctx, k.o.Authority, have, dir)
	}
	for _, p := range k.o.Parts {
		if s, err := k.get(ctx, p.Secret); err != nil {
			return nil, err
		} else if s != nil {
			return nil, fmt.Errorf("secret %s/%s with the certificate authority is gone, and %s has credentials of it; restore it from a backup, or, for a new install, delete that one and all others of the parts",
				k.o.Namespace, k.o.Authority, p.Secret)
		}
	}
	authority, err := k.open(ctx, dir)
	if err != nil {
		return nil, err
	}
	if err := k.put(ctx, k.o.Authority, nil, dir); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir)) // another Keeper may have been first
	}
	k.o.Log.InfoContext(ctx, "certificate authority created", slog.String("install", authority.Install()), slog.String("secret", k.o.Authority))
	return authority, nil
}

// open opens or creates the authority in a directory, from the Source if there is one.
func (k *Keeper) open(ctx context.Context, dir string) (*pki.Authority, error) {
	if k.o.Source == "" {
		return pki.Init(dir)
	}
	s, err := k.get(ctx, k.o.Source)
	if err != nil {
		return nil, err
	}
	if s == nil {
		return nil, fmt.Errorf("secret %s/%s with the authority's key does not exist; if cert-manager is to write it, see kubectl describe certificate --namespace %[1]s", k.o.Namespace, k.o.Source)
	}
	authority, err := pki.Adopt(dir, s.Data[corev1.TLSCertKey], s.Data[corev1.TLSPrivateKeyKey])
	if err != nil {
		return nil, fmt.Errorf("secret %s/%s: %w", k.o.Namespace, k.o.Source, err)
	}
	return authority, nil
}

// part brings one Secret up to date.
func (k *Keeper) part(ctx context.Context, authority *pki.Authority, p Part) (time.Time, error) {
	have, err := k.get(ctx, p.Secret)
	if err != nil {
		return time.Time{}, err
	}
	dir := filepath.Join(k.o.Dir, p.Secret)
	var data map[string][]byte
	if have != nil {
		data = have.Data
	}
	if err := replaceFiles(dir, data); err != nil {
		return time.Time{}, err
	}
	current, err := authority.KeepIn(dir, p.Role, p.Name, nil, k.o.Lifetime)
	if err != nil {
		return time.Time{}, err
	}
	switch p.Role {
	case pki.Hub:
		err = authority.SaveDecisionKey(dir)
	case pki.Collector:
		var key ed25519.PrivateKey
		if key, err = pki.MakeSigningKey(dir); err == nil {
			public := base64.StdEncoding.EncodeToString(key.Public().(ed25519.PublicKey))
			err = os.WriteFile(filepath.Join(dir, SigningPublic), []byte(public), 0o600)
		}
	case pki.Operator, pki.Holder, pki.Viewer:
		var c pki.Credentials
		if c, err = pki.Load(dir); err == nil {
			err = pki.WriteClientConfig(filepath.Join(dir, "client.yaml"), pki.ClientConfig{Server: k.o.Server, Credentials: c})
		}
	case pki.Edge:
		err = pki.MakeGossipKey(dir)
	case pki.Envoy, pki.NATS:
	}
	if err != nil {
		return time.Time{}, err
	}
	return current.NotAfter(), k.put(ctx, p.Secret, have, dir)
}

var resource = schema.GroupVersionResource{Version: "v1", Resource: "secrets"}

// get returns a Secret, or nil if there is none.
func (k *Keeper) get(ctx context.Context, name string) (*corev1.Secret, error) {
	o, err := k.o.Client.Resource(resource).Namespace(k.o.Namespace).Get(ctx, name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	var s corev1.Secret
	if err == nil {
		err = runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &s)
	}
	if err != nil {
		return nil, fmt.Errorf("secret %s/%s: %w", k.o.Namespace, name, err)
	}
	return &s, nil
}

// put writes the files of a directory into a Secret, unless it has them. If somebody else wrote the
// Secret since get, that is an error, and the next Sync looks again.
func (k *Keeper) put(ctx context.Context, name string, have *corev1.Secret, dir string) error {
	data, err := readFiles(dir)
	if err != nil {
		return err
	}
	s := have
	if s == nil {
		s = &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"app.kubernetes.io/managed-by": "chancery"}}}
	} else if maps.EqualFunc(s.Data, data, bytes.Equal) {
		return nil
	}
	s.TypeMeta, s.Data = metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"}, data
	object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(s)
	if err != nil {
		return err
	}
	secrets := k.o.Client.Resource(resource).Namespace(k.o.Namespace)
	if have == nil {
		_, err = secrets.Create(ctx, &unstructured.Unstructured{Object: object}, metav1.CreateOptions{})
	} else {
		_, err = secrets.Update(ctx, &unstructured.Unstructured{Object: object}, metav1.UpdateOptions{})
	}
	if err != nil {
		return fmt.Errorf("secret %s/%s: %w", k.o.Namespace, name, err)
	}
	k.o.Log.InfoContext(ctx, "secret written", slog.String("secret", name))
	return nil
}

// replaceFiles makes a directory that has these files only.
func replaceFiles(dir string, files map[string][]byte) error {
	err := os.RemoveAll(dir)
	if err == nil && len(files) > 0 {
		err = os.MkdirAll(dir, 0o700)
	}
	for name, b := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
	return err
}

func readFiles(dir string) (map[string][]byte, error) {
	files := map[string][]byte{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[name], err = os.ReadFile(filepath.Join(dir, name))
		}
		return err
	})
	return files, err
}

package secrets_test

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/pki/secrets"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

var parts = []secrets.Part{
	{Role: pki.Hub, Name: "hub", Secret: "hub"},
	{Role: pki.Collector, Name: "east", Secret: "collector"},
	{Role: pki.Operator, Name: "admin", Secret: "operator"},
}

// TestSecrets keeps the Secrets of an install on a real API server.
func TestSecrets(t *testing.T) {
	k := testbed.SharedAPIServer(t)
	namespace := k.Namespace(t)
	client := k.Dynamic(t).Resource(schema.GroupVersionResource{Version: "v1", Resource: "secrets"}).Namespace(namespace)
	keeper := func(lifetime time.Duration, parts ...secrets.Part) *secrets.Keeper {
		return secrets.New(secrets.Options{
			Client: k.Dynamic(t), Namespace: namespace, Authority: "authority", Parts: parts, Server: "https://hub:7443", Lifetime: lifetime, Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler),
		})
	}
	sync := func(k *secrets.Keeper) map[secrets.Part]time.Time {
		t.Helper()
		expire, err := k.Sync(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return expire
	}
	get := func(name string) map[string][]byte {
		t.Helper()
		o, err := client.Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var s corev1.Secret
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &s); err != nil {
			t.Fatal(err)
		}
		return s.Data
	}

	// A certificate that lives for seconds is soon due.
	short := keeper(10*time.Second, parts...)
	first := sync(short)
	hub, collector := get("hub"), get("collector")
	loaded := mount(t, collector)
	if c, err := pki.Load(loaded); err != nil {
		t.Error(err)
	} else if id, err := c.Identity(); err != nil || id.Role != pki.Collector || id.Name != "east" {
		t.Errorf("the collector's Secret identifies %s, %v", id, err)
	}
	if _, err := pki.LoadSigningKey(loaded); err != nil || len(collector[secrets.SigningPublic]) == 0 {
		t.Errorf("the collector cannot sign: %v", err)
	}
	if _, err := pki.LoadDecisionKey(mount(t, hub)); err != nil {
		t.Error(err)
	}
	if c, err := pki.ReadClientConfig(filepath.Join(mount(t, get("operator")), "client.yaml")); err != nil || c.Server != "https://hub:7443" {
		t.Errorf("client.yaml names %q, %v", c.Server, err)
	}

	// Another Keeper, after a restart or at once, finds what there is.
	if again := sync(keeper(time.Hour, parts...)); again[parts[0]] != first[parts[0]] {
		t.Errorf("the hub's certificate expires %s, and after a restart %s", first[parts[0]], again[parts[0]])
	}
	deadline := time.Now().Add(time.Minute)
	for renewed := first; !renewed[parts[1]].After(first[parts[1]]); renewed = sync(short) {
		if time.Now().After(deadline) {
			t.Fatal("the collector's certificate was not renewed")
		}
	}
	renewed := get("collector")
	if bytes.Equal(renewed["tls.crt"], collector["tls.crt"]) || !bytes.Equal(renewed["signing.key"], collector["signing.key"]) {
		t.Error("a renewal has the old certificate, or another signing key")
	}

	// A part that gets another name gets another certificate.
	west := secrets.Part{Role: pki.Collector, Name: "west", Secret: "collector"}
	sync(keeper(time.Hour, west))
	if c, err := pki.Load(mount(t, get("collector"))); err != nil {
		t.Error(err)
	} else if id, err := c.Identity(); err != nil || id.Name != "west" {
		t.Errorf("the collector's Secret identifies %s, %v", id, err)
	}

	// The parts would not trust a new authority.
	if err := client.Delete(t.Context(), "authority", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := keeper(time.Hour, parts...).Sync(t.Context()); err == nil || !strings.Contains(err.Error(), "restore it from a backup") {
		t.Errorf("without its authority the install gets: %v", err)
	}
	if _, err := client.Get(context.Background(), "authority", metav1.GetOptions{}); err == nil {
		t.Error("it got a new authority")
	}
}

// mount writes the files of a Secret as a pod finds them.
func mount(t *testing.T, data map[string][]byte) string {
	t.Helper()
	dir := t.TempDir()
	for name, b := range data {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o440); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

package audit_test

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/chancery-dev/chancery/collector/audit"
)

// TestCollectorsRegisterTheSame: they would overwrite each other's registration otherwise.
func TestCollectorsRegisterTheSame(t *testing.T) {
	derive := func(seed byte) (token, cert string) {
		r, err := audit.NewRegistration(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize)), "webhook.chancery.svc")
		if err != nil {
			t.Fatal(err)
		}
		return r.Token, string(r.TLS().Certificates[0].Certificate[0])
	}
	token, cert := derive(1)
	if token2, cert2 := derive(1); token2 != token || cert2 != cert {
		t.Error("two collectors of one cluster differ")
	}
	if token2, cert2 := derive(2); token2 == token || cert2 == cert {
		t.Error("another cluster has the same token or certificate")
	}
}

package natsbus_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/chancery-dev/chancery/ledger/natsbus"
)

func TestControl(t *testing.T) {
	for _, c := range []natsbus.Control{
		{Trim: &natsbus.Trim{Epoch: 1, Instance: "a", N: 7}},
		{Resend: &natsbus.Resend{Epoch: 1, Instance: "a", N: 3}},
		{Claim: &natsbus.Claim{Epoch: 2}},
	} {
		b, err := c.Encode()
		if err != nil {
			t.Fatal(err)
		}
		got, err := natsbus.DecodeControl(b)
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(c, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", b, d)
		}
	}
	for _, bad := range []string{"", "{}", "[]", `{"trim":{},"claim":{}}`, `{"claim":{"epoch":-1}}`, `{"claim":{"epoch":1}}` + strings.Repeat(" ", natsbus.MaxControlBytes)} {
		if _, err := natsbus.DecodeControl([]byte(bad)); !errors.Is(err, natsbus.ErrControl) {
			t.Errorf("%.40q: %v, want ErrControl", bad, err)
		}
	}
	if _, err := (natsbus.Control{}).Encode(); err == nil {
		t.Error("an empty control message is encoded")
	}
}

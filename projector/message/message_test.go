package message_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector/message"
)

type shopTeam struct{}

func (shopTeam) MaySee(key string) bool { return strings.Contains(key, "/shop/") }

func (shopTeam) Hostname(name string) string {
	if name == "shop.test" {
		return name
	}
	return "*"
}

func TestRedact(t *testing.T) {
	own := ledger.ObjectKey{Cluster: "east", Kind: "Service", Namespace: "shop", Name: "web"}
	other := ledger.ObjectKey{Cluster: "east", Kind: "Service", Namespace: "secret", Name: "secret"}
	const hidden = message.Elsewhere
	for _, c := range []struct {
		message.Message
		whole, redacted string
	}{
		{message.New(message.OtherRoute, message.Object(other), message.Object(own)), "Service secret/secret → Service shop/web", hidden + " → Service shop/web"},
		{message.New(message.Requests, message.Hostname("secret.test"), message.Value("/a", own)), "secret.test/a", "*/a"},
		{message.New(message.Forwarded, message.Value("secret", ledger.ObjectKey{})), "to secret", "to " + hidden},
		{message.New(message.Example, message.Action("curl secret.test", "secret.test", own)), "curl secret.test", hidden},
		{message.New(message.Example, message.Action("curl shop.test", "shop.test", own)), "curl shop.test", "curl shop.test"},
		{
			message.New(message.RequestsOfMany, message.Hostname("shop.test"), message.Word("/"), message.Count(2, other)),
			"shop.test/ and on 2 other hosts", "shop.test/ and on " + hidden + " other hosts",
		},
		{message.New("newer", message.Count(1)), "newer 1", "newer 1"},
	} {
		redacted := c.Redact(shopTeam{})
		encoded, err := json.Marshal(redacted)
		if err != nil || c.String() != c.whole || redacted.String() != c.redacted || strings.Contains(string(encoded), "secret") {
			t.Errorf("got %q and %q, in JSON %s, %v; want %q and %q", c.Message, redacted, encoded, err, c.whole, c.redacted)
		}
	}
}

package routing_test

import (
	"testing"

	"github.com/chancery-dev/chancery/projector/routing"
)

func TestParseHostname(t *testing.T) {
	for _, c := range []struct{ in, name, port string }{
		{"Shop.Example.COM", "shop.example.com", ""},
		{"shop.example.com.", "shop.example.com", ""},
		{"Shop.example.com.:8080", "shop.example.com", "8080"},
		{"*.Example.com", "*.example.com", ""},
		{"*:8443", "*", "8443"},
		{"*", "*", ""},
		{"my_host", "my_host", ""},
		{"Bücher.example.com", "xn--bcher-kva.example.com", ""},
		{"*.bücher.example.com:80", "*.xn--bcher-kva.example.com", "80"},
		{"10.0.0.1:80", "10.0.0.1", "80"},
		{"[::1]:80", "[::1]", "80"},
		{"[::1]", "[::1]", ""},
	} {
		name, port, err := routing.ParseHostname(c.in)
		if err != nil || name != c.name || port != c.port {
			t.Errorf("%q is %q, port %q, %v; want %q, port %q", c.in, name, port, err, c.name, c.port)
		}
	}
	for _, bad := range []string{"shop:http", "shop:99999", "shop:"} {
		if name, port, err := routing.ParseHostname(bad); err == nil {
			t.Errorf("%q is %q, port %q; want an error", bad, name, port)
		}
	}
}

package e2e_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// module returns the Module ambassador of a namespace.
func module(namespace string, lines ...string) string {
	return fmt.Sprintf("apiVersion: getambassador.io/v3alpha1\nkind: Module\nmetadata: {name: ambassador, namespace: %s}\nspec:\n  config:\n    %s\n",
		namespace, strings.Join(lines, "\n    "))
}

// raw sends a request with these headers in cleartext and returns all that comes back.
func (s *System) raw(r Route, headers string) (string, error) {
	c, err := net.DialTimeout("tcp", s.address(false), Patience)
	if err != nil {
		return "", err
	}
	defer func() { _ = c.Close() }() // all was read
	_ = c.SetDeadline(time.Now().Add(Patience))
	if _, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n%s\r\n", r.Path, r.Host, headers); err != nil {
		return "", err
	}
	b, err := io.ReadAll(c)
	return string(b), err
}

// TestReach: what resources write for Envoy to do beyond requests is refused, is said
// of them, and harms no others, until the operator allows it.
func TestReach(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	logs := filepath.Join(p.dir, "logs")
	must(t, os.Mkdir(logs, 0o700))
	p.Flags = []string{"--log-folder", logs, "--allow-lua", "platform", "--platform-namespace", "default", "--platform-namespace", "platform"}
	p.begin()

	outside := filepath.Join(p.dir, "outside.log")
	lua := `lua_scripts: "function envoy_on_response(h) h:headers():add(\"x-lua\", \"ran\") end"`
	p.Write("east", "module.yaml", module("default", "envoy_log_path: "+outside, `envoy_log_format: "%REQ(x-line)%"`, lua))
	p.Finding("Module", "spec.config.envoy_log_path", "--log-folder")
	p.Finding("Module", "spec.config.lua_scripts", "--allow-lua")
	p.Write("east", "environment.yaml", Mapping("environment", "changed.example.com", "/environment/", "v1:8080", `add_response_headers: {x-path: {value: "%ENVIRONMENT(PATH)%"}}`))
	p.Finding("Mapping", "environment", "spec.add_response_headers[x-path]", "%ENVIRONMENT(PATH)%")
	p.Write("east", "lines.yaml", Mapping("lines", "changed.example.com", "/lines/", "v1:8080", `cors: {origins: ["*"], exposed_headers: ["a\r\nx-evil: 1"]}`))
	p.Finding("Mapping", "lines", "spec.cors.exposed_headers", "control character")

	// What was bad from its first version on is not there.
	p.Gone(Route{Name: "environment", Host: "changed.example.com", Path: "/environment/"})
	p.Gone(Route{Name: "lines", Host: "changed.example.com", Path: "/lines/"})
	answer, err := p.raw(p.changed, "x-line: evil\r\n")
	if err != nil || !strings.Contains(answer, "v1") || strings.Contains(answer, "x-lua") {
		t.Errorf("answered %v %q", err, answer)
	}
	if _, err := os.Stat(outside); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s was written: %v", outside, err)
	}
	environment, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", p.EnvoyPID()))
	if err != nil || len(environment) > 0 {
		t.Errorf("the environment of Envoy has %q: %v", environment, err)
	}

	// A Module of the namespace that the operator trusts, in the folder that it named.
	inside := filepath.Join(logs, "access.log")
	p.Write("east", "module.yaml", module("platform", "envoy_log_path: "+inside, `envoy_log_format: "%REQ(x-line)%"`, lua))
	p.Eventually("the log is written and Lua runs", func() error {
		answer, err := p.raw(p.changed, "x-line: good\r\n")
		if err != nil {
			return err
		}
		if !strings.Contains(answer, "x-lua: ran") {
			return fmt.Errorf("answered %q", answer)
		}
		b, err := os.ReadFile(inside)
		if err == nil && !strings.Contains(string(b), "good\n") {
			err = fmt.Errorf("the log has %q", b)
		}
		return err
	})
	p.Served(p.steady)
}

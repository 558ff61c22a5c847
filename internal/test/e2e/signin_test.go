package e2e_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/oidctest"
)

// TestSigningIn has a developer roll back with a provider's token and sign in to the console, and an operator get a certificate from the running install.
func TestSigningIn(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	address := s.IP(2) + ":7443"
	provider := oidctest.Start(t, map[string][]string{"dev": {"team-default"}, "olga": {"platform"}}, "https://"+address+"/auth/callback")
	secret := filepath.Join(t.TempDir(), "secret")
	must(t, os.WriteFile(secret, []byte(oidctest.Secret), 0o600))
	s.Flags = []string{
		"--oidc-issuer", provider.Issuer, "--oidc-client-id", oidctest.ClientID, "--oidc-client-secret-file", secret, "--api", address,
		"--nats-listen", s.IP(2) + ":4222", // only a serve that others can join issues certificates
		"--oidc-grant", "platform=operator", "--oidc-grant", "team-{namespace}=holder:east/{namespace}",
	}
	backend := s.Backend("web")
	objects := func(prefix string) string {
		other := strings.Replace(Mapping("zebra", "'*'", "/zebra/", "web.default:8080"), "namespace: default", "namespace: other", 1)
		return Documents(Listeners(), Host("any", "'*'", ""), Service("web", backend), Mapping("web", "'*'", prefix, "web:8080"), other)
	}
	s.Write("east", "all.yaml", objects("/good/"))
	s.Start()
	good := Route{Name: "web", Host: "any.example.com", Path: "/good/"}
	s.Served(good)
	s.InSync()
	s.Write("east", "all.yaml", objects("/bad/"))
	s.Gone(good)
	s.InSync()

	local, err := pki.ReadClientConfig(filepath.Join(s.Data, "client.yaml"))
	must(t, err)
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "ca.crt"), local.Credentials.CA, 0o600))
	for _, user := range []string{"dev", "olga"} {
		config := "server: " + local.Server + "\ncaFile: ca.crt\ntokenFile: " + user + ".token\n"
		must(t, os.WriteFile(filepath.Join(dir, user+".yaml"), []byte(config), 0o600))
		must(t, os.WriteFile(filepath.Join(dir, user+".token"), []byte(provider.Token(t, oidctest.ClientID, user)), 0o600))
	}
	run := func(client, args, want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), s.program(), append(strings.Fields(args), "--client", client)...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if !strings.Contains(string(out), want) || client == "dev.yaml" && strings.Contains(string(out), "zebra") {
			t.Errorf("%s with %s: %v; want %q, and nothing of another team, in\n%s", args, client, err, want, out)
		}
	}
	run("dev.yaml", "status", "in sync")
	run("dev.yaml", "get mappings", "/bad/")
	run("dev.yaml", "describe mapping/web", "/bad/")
	run("dev.yaml", "explain http://any.example.com/good/", "404")
	run("dev.yaml", "blame mapping/web", "/bad/")
	run("dev.yaml", "show r1", "r1")
	run("dev.yaml", "diff r1 r2", "/good/")
	run("dev.yaml", "rollback mapping/web --yes --reason typo", "h1")
	s.Served(good)
	run("dev.yaml", "hold show h1", "typo")
	run("dev.yaml", "history", "dev@example.com")
	run("dev.yaml", "pki issue --role operator --name me --out me", "lacks the right to operate")

	config, err := pki.ClientConfig{TokenFile: "none", Credentials: local.Credentials}.TLS()
	must(t, err)
	jar, err := cookiejar.New(nil)
	must(t, err)
	browser := &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	resp := provider.LogIn(t, browser, "https://"+address+"/routes", "dev")
	page, err := io.ReadAll(resp.Body)
	must(t, errors.Join(err, resp.Body.Close()))
	if text := string(page); !strings.Contains(text, "dev@example.com") || !strings.Contains(text, "/good/") || strings.Contains(text, "zebra") {
		t.Errorf("the developer's routes in the console: %s\n%s", resp.Status, text)
	}

	run("olga.yaml", "get mappings", "/zebra/")
	issue := "pki issue --role viewer --name carol --namespaces east/other --out carol --server " + local.Server
	run(filepath.Join(s.Data, "client.yaml"), issue, "viewer/carol")
	provider.Down.Store(true)
	run("carol/client.yaml", "get mappings", "/zebra/")
}

// TestSignInSurvivesTheHub signs a browser in at the hub that decides, and kills that hub. With the same cookie, and without
// the provider, the browser then makes a freeze at each of the other two, of which one has to forward it.
func TestSignInSurvivesTheHub(t *testing.T) {
	t.Parallel()
	s := newParts(t, "east")
	// The hubs have one host, as behind a load balancer, so the browser sends its cookie to each.
	nats, hubs := s.IP(3)+":4222", map[string]string{"a": s.IP(2) + ":7441", "b": s.IP(2) + ":7442", "c": s.IP(2) + ":7443"}
	var callbacks []string
	for _, address := range hubs {
		callbacks = append(callbacks, "https://"+address+"/auth/callback")
	}
	provider := oidctest.Start(t, map[string][]string{"olga": {"platform"}}, callbacks...)
	must(t, os.WriteFile(s.at("secret"), []byte(oidctest.Secret), 0o600))
	s.issue("nats", "main")
	collector := s.issue("collector", "east")
	objects := []string{Listeners(), Host("any", "'*'", "")}
	for name := range hubs { // a namespace to freeze at each
		route := Mapping("web", "'*'", "/"+name+"/", "web.example.com")
		objects = append(objects, strings.Replace(route, "namespace: default", "namespace: team-"+name, 1))
	}
	s.Write("east", "all.yaml", Documents(objects...))
	s.start("nats", "main", "--listen", nats)
	running := map[string]*exec.Cmd{}
	for name, address := range hubs {
		s.issue("hub", name, "--san", s.IP(2))
		args := []string{
			"--nats", "tls://" + nats, "--api", address, "--collector", collector,
			"--oidc-issuer", provider.Issuer, "--oidc-client-id", oidctest.ClientID, "--oidc-client-secret-file", s.at("secret"),
			"--oidc-grant", "platform=operator",
		}
		for peer, address := range hubs {
			if peer != name {
				args = append(args, "--peer", peer+"=https://"+address)
			}
		}
		running[name] = s.start("hub", name, args...)
	}
	s.start("collector", "east", "--nats", "tls://"+nats, "--cluster", "east=dir:"+s.ClusterPath("east", ""))

	s.issue("viewer", "test", "--server", "https://"+hubs["a"])
	viewer, err := pki.ReadClientConfig(filepath.Join(s.at("viewer-test"), "client.yaml"))
	must(t, err)
	client, err := httpapi.NewClient(viewer)
	must(t, err)
	var decider string
	s.Eventually("a hub has compiled the cluster", func() error {
		status, err := client.Status(t.Context(), "")
		if decider = status.Decider; err == nil && (status.Target == nil || running[decider] == nil) {
			return errors.New(status.Sentence)
		}
		return err
	})

	config, err := pki.ClientConfig{TokenFile: "none", Credentials: viewer.Credentials}.TLS()
	must(t, err)
	jar, err := cookiejar.New(nil)
	must(t, err)
	browser := &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	must(t, provider.LogIn(t, browser, "https://"+hubs[decider]+"/", "olga").Body.Close())
	provider.Down.Store(true)
	must(t, running[decider].Process.Kill())
	delete(hubs, decider)

	for name, address := range hubs {
		shows := func(resp *http.Response, err error) error {
			if err != nil {
				return err
			}
			page, err := io.ReadAll(resp.Body)
			_, main, _ := strings.Cut(string(page), "<main")
			if !strings.Contains(main, "freezes team-"+name) || !strings.Contains(main, "olga@example.com") {
				err = fmt.Errorf("%s: %.600s", resp.Status, main)
			}
			return errors.Join(err, resp.Body.Close())
		}
		s.Eventually("a freeze at the hub "+name, func() error {
			if shows(browser.Get("https://"+address+"/holds")) == nil { //nolint:bodyclose // shows does
				return nil // an earlier try was recorded
			}
			form := url.Values{"namespace": {"team-" + name}, "reason": {"a test"}}
			return shows(browser.PostForm("https://"+address+"/holds/freeze", form)) //nolint:bodyclose // likewise
		})
	}
}

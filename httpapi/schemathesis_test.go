//go:build soak

package httpapi_test

import (
	"cmp"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/chancery-dev/chancery/internal/pki"
)

// TestSchemathesis sends requests that schemathesis makes from the OpenAPI document to a hub, and has it compare the answers with
// the document. CHANCERY_EXAMPLES is the number of random requests for each operation.
func TestSchemathesis(t *testing.T) {
	program, err := filepath.Abs("../.cache/schemathesis/bin/schemathesis")
	if err != nil {
		t.Fatal(err)
	}
	config, err := filepath.Abs("testdata/schemathesis.toml")
	if err != nil {
		t.Fatal(err)
	}
	for _, role := range []pki.Role{pki.Operator, pki.Holder} {
		t.Run(string(role), func(t *testing.T) {
			in, _, _ := twoTeams(t)
			hub, err := url.Parse(in.url)
			if err != nil {
				t.Fatal(err)
			}
			proxy := httputil.NewSingleHostReverseProxy(hub) // it adds the certificate
			transport := in.web(role).Transport.(*http.Transport)
			transport.DisableKeepAlives = false
			proxy.Transport = transport
			s := httptest.NewServer(proxy)
			defer s.Close()
			run := exec.CommandContext(t.Context(), program, "--config-file", config, "run", s.URL+"/openapi.json",
				"--max-examples", cmp.Or(os.Getenv("CHANCERY_EXAMPLES"), "50"))
			run.Dir = t.TempDir()
			out, err := run.CombinedOutput()
			t.Logf("%s", out)
			if err != nil {
				t.Errorf("%v; make schemathesis installs it and runs this", err)
			}
		})
	}
}

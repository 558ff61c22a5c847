package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestCertificateFiles serves a certificate in files of the edge, and the next
// one when the files change.
func TestCertificateFiles(t *testing.T) {
	t.Parallel()
	s := newSystem(t, "east")
	dir := filepath.Join(s.dir, "certificates")
	must(t, os.MkdirAll(dir, 0o700))
	issue := func(lifetime time.Duration) int64 {
		cert, key, number := s.roots.Issue(t, "files.example.com", lifetime)
		must(t, os.WriteFile(filepath.Join(dir, "tls.key"), key, 0o600))
		must(t, os.WriteFile(filepath.Join(dir, "tls.crt"), cert, 0o600))
		return number
	}
	first := issue(24 * time.Hour)
	s.Flags = []string{"--allow-certificate-files", "--certificate-files", dir}
	s.Write("east", "all.yaml", Documents(
		Listeners(), Service("plain", s.Backend("plain")), Mapping("plain", "files.example.com", "/plain/", "plain:8080"),
		"apiVersion: getambassador.io/v3alpha1\nkind: Host\nmetadata: {name: files, namespace: default}\nspec: {hostname: files.example.com, tlsContext: {name: files}}\n",
		fmt.Sprintf("apiVersion: getambassador.io/v3alpha1\nkind: TLSContext\nmetadata: {name: files, namespace: default}\nspec: {hosts: [files.example.com], cert_chain_file: %s/tls.crt, private_key_file: %s/tls.key}\n", dir, dir),
	))
	s.Start()
	route := Route{Name: "plain", Host: "files.example.com", Path: "/plain/", TLS: true, Expect: []string{"plain"}}
	s.Served(route)
	shown := func(want int64) {
		t.Helper()
		s.Eventually(fmt.Sprintf("certificate %d", want), func() error {
			got, err := s.Shown("files.example.com")
			if err == nil && got != want {
				err = fmt.Errorf("certificate %d", got)
			}
			return err
		})
	}
	shown(first)
	shown(issue(48 * time.Hour))
	s.Served(route)
}

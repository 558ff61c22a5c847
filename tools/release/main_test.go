package main

import (
	"bytes"
	"encoding/json"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"sigs.k8s.io/yaml"
)

// TestSkaffold checks skaffold.yaml against the schema that skaffold publishes. It stands in for make test-skaffold,
// which takes too long for CI.
func TestSkaffold(t *testing.T) {
	out, err := exec.Command("go", "-C", "../skaffold", "mod", "download", "-json", "github.com/GoogleContainerTools/skaffold/v2").Output()
	if err != nil {
		t.Fatalf("download the schema: %v", err)
	}
	var module struct{ Dir string }
	if err := json.Unmarshal(out, &module); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("../../skaffold.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var config map[string]any
	documents := strings.Split(string(text), "\n---\n")
	if err := yaml.Unmarshal([]byte(documents[0]), &config); err != nil {
		t.Fatal(err)
	}
	version := strings.TrimPrefix(config["apiVersion"].(string), "skaffold/")
	schema, err := jsonschema.NewCompiler().Compile(filepath.Join(module.Dir, "docs-v2", "content", "en", "schemas", version+".json"))
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range documents {
		var one map[string]any
		if err := yaml.Unmarshal([]byte(d), &one); err != nil {
			t.Fatal(err)
		}
		if err := schema.Validate(one); err != nil {
			t.Error(err)
		}
	}
	config["deploy"].(map[string]any)["hlem"] = 1
	if schema.Validate(config) == nil {
		t.Error("the schema takes anything")
	}
}

// TestImage builds a small program twice, in different directories, and reads it back from a registry.
func TestImage(t *testing.T) {
	build := func() (v1.Hash, string) {
		t.Helper()
		source, out := t.TempDir(), filepath.Join(t.TempDir(), "image")
		for name, text := range map[string]string{"go.mod": "module example.com/hello\n\ngo 1.26\n", "main.go": "package main\n\nfunc main() { println(\"hello\") }\n"} {
			if err := os.WriteFile(filepath.Join(source, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		digest, err := image(t.Context(), contents{source: source, pkg: ".", version: "1.2.3", documents: []string{"../../LICENSE"}}, out)
		if err != nil {
			t.Fatal(err)
		}
		return digest, out
	}
	first, out := build()
	if second, _ := build(); second != first {
		t.Errorf("the same source gives %s and %s", first, second)
	}
	server := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer server.Close()
	t.Setenv("DOCKER_CONFIG", t.TempDir())
	pushed, err := push(t.Context(), out, server.Listener.Addr().String()+"/hello:1.2.3")
	if err != nil || pushed.DigestStr() != first.String() {
		t.Fatalf("pushed %s, want %s: %v", pushed, first, err)
	}
	index, err := remote.Index(pushed.Tag("1.2.3"))
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := index.IndexManifest()
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, m := range manifest.Manifests {
		found = append(found, m.Platform.String())
		img, err := index.Image(m.Digest)
		if err != nil {
			t.Fatal(err)
		}
		config, err := img.ConfigFile()
		if err != nil {
			t.Fatal(err)
		}
		if config.Architecture != m.Platform.Architecture || config.Config.User != "65532:65532" || !slices.Equal(config.Config.Entrypoint, []string{"/ko-app/hello"}) {
			t.Errorf("%s: %s runs %q as %q", m.Platform, config.Architecture, config.Config.Entrypoint, config.Config.User)
		}
		if version := config.Config.Labels["org.opencontainers.image.version"]; version != "1.2.3" {
			t.Errorf("%s: the version is %q", m.Platform, version)
		}
		if files, err := io.ReadAll(mutate.Extract(img)); err != nil || !bytes.Contains(files, []byte("usr/share/doc/chancery/LICENSE")) {
			t.Errorf("%s: the licence is missing: %v", m.Platform, err)
		}
		// chancery finds itself, and kubectl exec finds it.
		if !slices.ContainsFunc(config.Config.Env, func(e string) bool { return strings.HasPrefix(e, "PATH=") && strings.Contains(e, "/ko-app") }) {
			t.Errorf("%s: the environment is %q", m.Platform, config.Config.Env)
		}
	}
	if want := []string{"linux/amd64", "linux/arm64"}; !slices.Equal(found, want) {
		t.Errorf("built for %q, want %q", found, want)
	}
	if boms, err := filepath.Glob(filepath.Join(out, "sbom", "*.spdx.json")); err != nil || len(boms) < len(found) {
		t.Errorf("the SBOMs are %q, %v", boms, err)
	}
}

// TestOneVersion checks that the charts, and the image that they run, have the version that make release takes.
func TestOneVersion(t *testing.T) {
	type chart struct {
		Version, AppVersion string
		Dependencies        []struct{ Version string }
	}
	read := func(name string) (c chart) {
		text, err := os.ReadFile(filepath.Join("../../charts", name, "Chart.yaml"))
		if err == nil {
			err = yaml.Unmarshal(text, &c)
		}
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	c := read("chancery")
	versions := []string{c.Version, c.AppVersion, c.Dependencies[0].Version, read("chancery-crds").Version}
	if len(slices.Compact(slices.Clone(versions))) != 1 {
		t.Errorf("the chart, its appVersion, its dependency and chancery-crds have the versions %q", versions)
	}
}

package getambassador_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"sigs.k8s.io/yaml"

	"github.com/chancery-dev/chancery/api/getambassador"
)

// definition is what the tests read of a CustomResourceDefinition.
type definition struct {
	Spec struct {
		Names    struct{ Kind, Plural, Singular, ListKind string }
		Versions []struct {
			Name            string
			Served, Storage bool
			Schema          struct {
				OpenAPIV3Schema struct{ Properties map[string]json.RawMessage }
			}
		}
	}
}

func definitions(t *testing.T, dir string) map[string]definition {
	t.Helper()
	out := map[string]definition{}
	paths, err := filepath.Glob(filepath.Join("..", "..", "charts", "chancery-crds", dir, "getambassador.io_*.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range paths {
		raw, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		var d definition
		if err := yaml.Unmarshal(raw, &d); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		out[d.Spec.Names.Kind] = d
	}
	return out
}

// The published schemas, of which testdata holds the facts, and the definitions
// that are made of the Go types say the same.
func TestDefinitionsAgreeWithThePublishedSchemas(t *testing.T) {
	sets := map[bool]map[string]definition{true: definitions(t, "definitions"), false: definitions(t, "v2")}
	compared := 0
	for _, s := range loadSchemas(t) {
		hub := s.Version == "v3alpha1"
		for _, v := range sets[hub][s.Kind].Spec.Versions {
			if v.Name != s.Version {
				continue
			}
			compared++
			var got any
			if err := json.Unmarshal(v.Schema.OpenAPIV3Schema.Properties["spec"], &got); err != nil {
				t.Fatal(err)
			}
			for _, p := range differences(s.Spec, got, "spec") {
				t.Errorf("%s %s: %s", s.Kind, s.Version, p)
			}
		}
	}
	if compared != 14+13+12 {
		t.Errorf("%d schemas were compared", compared)
	}
}

// differences says where the definition's schema does not ask for what the
// published one does.
func differences(want *node, value any, path string) []string {
	got, _ := value.(map[string]any)
	lenient := got["x-kubernetes-preserve-unknown-fields"] == true
	if want.OneOf != nil || want.Open {
		if !lenient {
			return []string{path + " does not take everything"}
		}
		return nil
	}
	if want.Type == "object" && want.Properties == nil && want.Values == nil || lenient {
		// Decode reads a list of strings of v1 and v2 from a bare string everywhere, the published schema does so almost everywhere.
		if !lenient || want.Type != "object" && want.Type != "array" {
			return []string{fmt.Sprintf("%s: leniency %v, published as %q", path, lenient, want.Type)}
		}
		return nil
	}
	var out []string
	say := func(what string, want, got any) {
		if diff := cmp.Diff(fmt.Sprint(want), fmt.Sprint(got)); diff != "" {
			out = append(out, path+": "+what+":\n"+diff)
		}
	}
	say("type", want.Type, got["type"])
	required, _ := got["required"].([]any)
	names := make([]string, len(required))
	for i, r := range required {
		names[i] = r.(string)
	}
	say("required", slices.Sorted(slices.Values(want.Required)), slices.Sorted(slices.Values(names)))
	enum, _ := got["enum"].([]any)
	say("enum", want.Enum, enum)
	bound := func(what string, want *int) {
		if want == nil {
			say(what, nil, got[what])
			return
		}
		say(what, float64(*want), got[what]) // as JSON decodes it
	}
	bound("minimum", want.Minimum)
	bound("maximum", want.Maximum)
	for what, n := range map[string]int{"minItems": want.MinItems, "maxProperties": want.MaxProperties} {
		if n > 0 {
			say(what, n, got[what])
		}
	}
	properties, _ := got["properties"].(map[string]any)
	say("properties", slices.Sorted(maps.Keys(want.Properties)), slices.Sorted(maps.Keys(properties)))
	for name, child := range want.Properties {
		if properties[name] != nil {
			out = append(out, differences(child, properties[name], path+"."+name)...)
		}
	}
	if want.Items != nil {
		out = append(out, differences(want.Items, got["items"], path+"[]")...)
	}
	if want.Values != nil {
		out = append(out, differences(want.Values, got["additionalProperties"], path+"{}")...)
	}
	return out
}

// A definition that misses a field, or asks for another type, is found.
func TestDifferencesAreFound(t *testing.T) {
	crd := getambassador.CustomResourceDefinition("TCPMapping", getambassador.Hub, func(string) string { return "" })
	var d definition
	raw, err := json.Marshal(crd)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(raw, &d); err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(loadSchemas(t), func(s kindSchema) bool { return s.Kind == "TCPMapping" && s.Version == "v3alpha1" })
	want := loadSchemas(t)[i].Spec
	for name, damage := range map[string]func(map[string]any){
		"":           func(map[string]any) {},
		"properties": func(p map[string]any) { delete(p, "weight") },
		"type":       func(p map[string]any) { p["port"] = map[string]any{"type": "string"} },
		"required": func(p map[string]any) {
			p["circuit_breakers"].(map[string]any)["items"].(map[string]any)["required"] = []any{"priority"}
		},
	} {
		var spec map[string]any
		if err := json.Unmarshal(d.Spec.Versions[0].Schema.OpenAPIV3Schema.Properties["spec"], &spec); err != nil {
			t.Fatal(err)
		}
		damage(spec["properties"].(map[string]any))
		found := differences(want, spec, "spec")
		if (len(found) > 0) != (name != "") || name != "" && !strings.Contains(found[0], name) {
			t.Errorf("damage %q: found %v", name, found)
		}
	}
}

// Names, versions and status are Emissary's; which versions are served is ours.
func TestDefinitionsNameWhatEmissaryNames(t *testing.T) {
	for dir, wantServed := range map[string]string{"definitions": "v3alpha1*", "v2": "v1 v2*"} {
		set := definitions(t, dir)
		if diff := cmp.Diff(getambassador.Kinds(), slices.Sorted(maps.Keys(set))); diff != "" {
			t.Errorf("%s: kinds: %s", dir, diff)
		}
		for kind, d := range set {
			want := wantServed
			switch kind {
			case "Listener":
				want = "v3alpha1*"
			case "Host":
				want = strings.TrimPrefix(want, "v1 ")
			}
			var served []string
			for _, v := range d.Spec.Versions {
				name := v.Name
				if v.Storage {
					name += "*"
				}
				if v.Served {
					served = append(served, name)
				}
				var status struct{ Properties map[string]any }
				if raw := v.Schema.OpenAPIV3Schema.Properties["status"]; raw != nil {
					if err := json.Unmarshal(raw, &status); err != nil {
						t.Fatal(err)
					}
				}
				wantStatus := map[string][]string{
					"Mapping": {"reason", "state"},
					"Host":    {"errorBackoff", "errorReason", "errorTimestamp", "phaseCompleted", "phasePending", "state", "tlsCertificateSource"},
				}[kind]
				if diff := cmp.Diff(wantStatus, slices.Sorted(maps.Keys(status.Properties))); diff != "" {
					t.Errorf("%s %s: status: %s", kind, v.Name, diff)
				}
			}
			if got := strings.Join(served, " "); got != want {
				t.Errorf("%s in %s: serves %s, want %s (* is stored)", kind, dir, got, want)
			}
			if n := d.Spec.Names; n.Plural != strings.ToLower(kind)+"s" || n.Singular != strings.ToLower(kind) || n.ListKind != kind+"List" {
				t.Errorf("%s: names %+v", kind, n)
			}
		}
	}
}

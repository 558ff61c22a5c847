package spell_test

import (
	"reflect"
	"testing"

	"github.com/chancery-dev/chancery/internal/spell"
)

func TestNearest(t *testing.T) {
	words := []string{"mapping", "mappings", "Host", "holds", "httproute"}
	for word, want := range map[string]string{
		"mapings": "mappings", "maping": "mapping", "MAPPING": "mapping", "mappnig": "mapping", "hsot": "Host", "hots": "Host",
		"http-route": "httproute", "deployment": "", "x": "", "": "",
	} {
		if got := spell.Nearest(word, words); got != want {
			t.Errorf("Nearest(%q) = %q, want %q", word, got, want)
		}
	}
	if got := spell.Nearest("web", nil); got != "" {
		t.Errorf("of no words, %q is nearest", got)
	}
}

func TestFieldAside(t *testing.T) {
	type common struct {
		Parents []string `json:"parentRefs,omitempty"`
	}
	type spec struct {
		common `json:",inline"`
		Rules  []*struct {
			Filters []string `json:"filters"`
		} `json:"rules"`
	}
	for path, want := range map[string]string{
		"parentRef": " (did you mean parentRefs?)", "rules[2].filtres": " (did you mean filters?)",
		"filtres": "", "rules[0].colour": "", "parentRefs[0].x": "", "": "",
	} {
		if got := spell.FieldAside(reflect.TypeFor[*spec](), path); got != want {
			t.Errorf("FieldAside(%q) = %q, want %q", path, got, want)
		}
	}
}

package match_test

import (
	"testing"

	"github.com/chancery-dev/chancery/projector/match"
)

func TestGlobsOverlap(t *testing.T) {
	for _, tt := range []struct {
		a, b string
		want bool
	}{
		{"a.com", "a.com", true},
		{"a.com", "b.com", false},
		{"*", "a.com", true},
		{"a.com", "*", true},
		{"*", "*", true},
		{"*", "", true},
		{"a.com", "", false},
		{"*.com", "a.com", true},
		{"*.com", ".com", false}, // a leading dot never matches
		{"*a.com", "a.com", false},
		{"*a.com", "ba.com", true},
		{"a.*", "a.com", true},
		{"a.*", "a.", false}, // the star stands for something
		{"a.*", "b.com", false},
		{"*.com", "a.*", true}, // they might meet
		{"*.a.com", "*.com", true},
		{"*.a.com", "*.b.com", false},
		{"a.b.*", "a.*", true},
		{"a.b.*", "b.*", false},
		{"*a*", "xay", false}, // not a glob
		{"*a*", "*a*", true},  // but equal to itself
		{"a.com:80", "a.com", false},
	} {
		if got := match.GlobsOverlap(tt.a, tt.b); got != tt.want {
			t.Errorf("GlobsOverlap(%q, %q) = %v", tt.a, tt.b, got)
		}
		if got := match.GlobsOverlap(tt.b, tt.a); got != tt.want {
			t.Errorf("GlobsOverlap(%q, %q) = %v, the other way round it is not", tt.b, tt.a, got)
		}
	}
}

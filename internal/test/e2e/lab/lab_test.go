package lab_test

import (
	"slices"
	"testing"
)

// scenario is one thing that is tried. It leaves the world whole.
type scenario struct {
	name string
	run  func(w *world)
}

// TestLab makes the world once and tries one thing after the other.
func TestLab(t *testing.T) {
	w := newWorld(t)
	for _, s := range slices.Concat(journeys(), stories(), faults()) {
		t.Run(s.name, func(t *testing.T) {
			inner := *w
			inner.TB = t
			t.Cleanup(func() {
				if t.Failed() {
					inner.show(t)
				}
			})
			inner.whole()
			s.run(&inner)
		})
	}
}

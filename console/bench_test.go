package console_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/ledger"
)

// filled returns a rig with some Mappings, 50 for each team, and about so many events.
func filled(b *testing.B, routes, events int) *rig {
	b.Helper()
	r := start(b)
	for version := range events / routes {
		var batch []ledger.Incoming
		for i := range routes {
			batch = append(batch, r.mapping(fmt.Sprint("team-", i/50), fmt.Sprint("route-", i), fmt.Sprint("service-", version)))
		}
		r.tell(batch...)
	}
	r.tell(r.mapping("shop", "cart", "cart-v2"))
	return r
}

// BenchmarkPages measures each page, in the present and in the past. The budget is 100 ms for the small install, which is
// larger than the demo's, and 300 ms for the large one. The first page of a moment has 3 s.
func BenchmarkPages(b *testing.B) {
	for _, size := range []struct{ routes, events int }{{50, 200}, {10_000, 100_000}} {
		b.Run(fmt.Sprint("routes=", size.routes), func(b *testing.B) {
			r := filled(b, size.routes, size.events)
			handler, last := r.browser(operator).console, r.store.Size()
			for _, page := range []struct{ name, path string }{
				{"overview", "/"},
				{"timeline", "/timeline"},
				{"routes", "/routes"},
				{"search", "/routes?q=route-42"},
				{"explain", "/explain?url=team-0.example.com/route-1/"},
				{"objects", "/objects"},
				{"object", "/object?key=" + cart},
				{"rollback", "/rollback?object=" + cart},
				{"rollouts", "/rollouts"},
				{"install", "/install"},
				{"past", fmt.Sprint("/routes?at=position:", last-1)},
			} {
				b.Run(page.name, func(b *testing.B) {
					browser{b, handler}.read(page.path)
					for b.Loop() {
						browser{b, handler}.read(page.path)
					}
				})
			}
			b.Run("past-first", func(b *testing.B) {
				for i := ledger.Position(0); b.Loop(); i++ {
					browser{b, handler}.read(fmt.Sprint("/routes?at=position:", last-2-i%8)) // more moments than the API keeps
				}
			})
		})
	}
}

// BenchmarkOpenConsoles compares the time from a change until it is served, with 100 open overviews and with none. The
// budget for the ratio is 1.1. Changes come at random times, and the consoles act as console.js does.
func BenchmarkOpenConsoles(b *testing.B) {
	r := filled(b, 50, 200)
	version := 0
	median := func() float64 {
		var took []float64
		for range 21 {
			time.Sleep(rand.N(time.Second))
			version++
			begin := time.Now()
			r.tell(r.mapping("shop", "cart", fmt.Sprint("cart-", version)))
			took = append(took, time.Since(begin).Seconds())
		}
		slices.Sort(took)
		return took[len(took)/2]
	}
	for b.Loop() {
		alone := median()
		ctx, cancel := context.WithCancel(b.Context())
		var open sync.WaitGroup
		for i := range 100 {
			who := person(fmt.Sprint("viewer-", i), httpapi.RightView, httpapi.Everywhere) // limits are per person
			tab, changed := r.browser(who), make(chan struct{}, 1)
			open.Go(func() {
				defer close(changed)
				err := r.api.As(who).FollowChanges(ctx, func(httpapi.Change) error {
					select {
					case changed <- struct{}{}:
					default:
					}
					return nil
				})
				if ctx.Err() == nil {
					b.Errorf("the stream of changes ended: %v", err)
				}
			})
			open.Go(func() {
				for range changed {
					time.Sleep(2*time.Second + rand.N(time.Second))
					if w := tab.send(http.MethodGet, "/", nil); w.Code != http.StatusOK {
						b.Errorf("status %d", w.Code)
					}
				}
			})
		}
		watched := median()
		cancel()
		open.Wait()
		b.ReportMetric(alone*1000, "ms-alone")
		b.ReportMetric(watched/alone, "ratio")
	}
}

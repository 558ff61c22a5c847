package hub_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/federation/hub"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

var certKey = ledger.ObjectKey{Cluster: "east", Kind: "Secret", Namespace: "default", Name: "cert"}

// clock is a time that a test moves.
type clock struct{ ahead atomic.Int64 }

func (c *clock) now() time.Time     { return time.Now().Add(time.Duration(c.ahead.Load())) }
func (c *clock) to(d time.Duration) { c.ahead.Store(int64(d)) }

func (w *world) secret() { w.secretWith("x") }

func (w *world) secretWith(certificate string) { w.secretNamed(certKey.Name, certificate) }

func (w *world) secretNamed(name, certificate string) {
	k := certKey
	k.Name = name
	data := []byte(`{"apiVersion":"v1","facts":{"keys":{"tls.crt":"` + certificate + `","tls.key":"y"}},"kind":"Secret","metadata":{"name":"` + name + `","namespace":"default"},"type":"kubernetes.io/tls"}`)
	w.putRaw(k, data)
}

func (w *world) putRaw(k ledger.ObjectKey, data []byte) {
	w.event(ledger.Event{Type: ledger.ObjectPut, Subject: k.Subject(), Object: k, ObjectDigest: ledger.DigestOf(data), Data: data})
}

func (w *world) host(name string) {
	w.put("Host", name, `{"hostname":"`+name+`.example.com","tlsSecret":{"name":"cert"}}`)
}

func (w *world) remove(k ledger.ObjectKey) {
	w.event(ledger.Event{Type: ledger.ObjectDelete, Subject: k.Subject(), Object: k})
}

// secured waits for a TLS Host that is served and good.
func (w *world) secured(h *hub.Hub) {
	w.t.Helper()
	w.sync(h)
	w.put("Listener", "https", `{"port":8443,"protocol":"HTTPS","securityModel":"XFP","hostBinding":{"namespace":{"from":"ALL"}}}`)
	w.secret()
	w.host("shop")
	w.wait(h, "the Host to be good", func(i hub.Inside) bool {
		n, o := i.Fleet.Newest(), i.Objects.Get(key("Host", "shop"))
		return n != nil && o != nil && n.Position >= o.Position && n.Promoted
	})
}

// newestGood reports whether the newest revision is promoted.
func newestGood(i hub.Inside) bool {
	n := i.Fleet.Newest()
	return n != nil && n.Promoted
}

// change changes something else, and waits for it to be a revision.
func (w *world) change(h *hub.Hub, prefix string, keeps bool) {
	w.t.Helper()
	w.mapping("web", prefix)
	w.wait(h, "a revision with "+prefix, func(i hub.Inside) bool {
		n, o := i.Fleet.Newest(), i.Objects.Get(key("Mapping", "web"))
		return n.Targeted && n.Position >= o.Position && strings.Contains(string(o.Raw), `"`+prefix+`"`)
	})
	w.wait(h, "what it keeps", func(i hub.Inside) bool {
		_, ok := kept(i, i.Fleet.Newest())[certKey]
		return ok == keeps
	})
}

func says(name string, code projector.Code) func(hub.Inside) bool {
	return func(i hub.Inside) bool {
		r, _ := i.Compiler.Report(key("Host", name))
		return slices.ContainsFunc(r.Findings, func(f projector.Finding) bool { return f.Code == code })
	}
}

func inTerm(term uint64) func(hub.Inside) bool {
	return func(i hub.Inside) bool { return i.Deciding && i.State.Term == term }
}

// TestADeletedSecretOutlivesRestarts: its Host is served until its time is over,
// whoever decides by then, and what is over stays so.
func TestADeletedSecretOutlivesRestarts(t *testing.T) {
	w, c, mute := newWorld(t), &clock{}, &atomic.Bool{}
	start := func(instance string) (*hub.Hub, func()) {
		return w.startWith(instance, func(cfg *hub.Config) {
			cfg.Now = c.now
			cfg.Announce = func(s projector.SignedTarget) {
				if !mute.Load() {
					w.announced(s)
				}
			}
		})
	}
	h, stop := start("a")
	w.secured(h)
	revisions := w.decisions("revision")
	w.remove(certKey)
	w.wait(h, "the finding", says("shop", projector.CodeSecretGone))
	if n := w.decisions("revision"); n != revisions {
		t.Errorf("the deletion made %d revisions", n-revisions)
	}
	stop() // with nothing recorded of what is kept
	h, stop = start("b")
	w.wait(h, "its term", inTerm(2))
	w.wait(h, "the finding", says("shop", projector.CodeSecretGone))
	w.change(h, "/two/", true)
	w.wait(h, "r of /two/ to be good", newestGood)
	stop() // with a good revision that says what is kept
	h, stop = start("c")
	w.wait(h, "its term", inTerm(3))
	w.change(h, "/three/", true)
	w.host("late")
	w.wait(h, "a Host that is too late to be rejected", says("late", projector.CodeNoSecret))
	c.to(projector.KeepDeleted - time.Hour)
	w.change(h, "/four/", true)
	w.wait(h, "r of /four/ to be good", newestGood)

	mute.Store(true) // what ends it is never promoted
	c.to(projector.KeepDeleted)
	w.wait(h, "the end", func(i hub.Inside) bool {
		n := i.Fleet.Newest()
		return len(kept(i, n)) == 0 && n.Targeted && !n.Promoted && i.Fleet.LastGood == n.Revision-1 && len(kept(i, i.Fleet.Revision(n.Revision-1))) == 1
	})
	w.wait(h, "its finding", says("shop", projector.CodeNoSecret))
	stop()
	c.to(0) // by a clock that is behind, it is over all the same
	h, stop = start("d")
	defer stop()
	w.wait(h, "its term", inTerm(4))
	w.wait(h, "the Host to be rejected", says("shop", projector.CodeNoSecret))
	mute.Store(false)
	w.change(h, "/five/", false)
	w.secret()
	w.wait(h, "the Host to be served again", func(i hub.Inside) bool {
		r, _ := i.Compiler.Report(key("Host", "shop"))
		return r.State == projector.Accepted && len(r.Findings) == 0
	})
}

// TestADeletedSecretExpiresWhileNobodyDecides: the first who decides ends it.
func TestADeletedSecretExpiresWhileNobodyDecides(t *testing.T) {
	w, c := newWorld(t), &clock{}
	h, stop := w.start("a", nil)
	w.secured(h)
	w.remove(certKey)
	w.wait(h, "the finding", says("shop", projector.CodeSecretGone))
	revisions := w.decisions("revision")
	stop()
	c.to(projector.KeepDeleted + time.Hour)
	h, stop = w.startWith("b", func(cfg *hub.Config) { cfg.Now = c.now })
	defer stop()
	w.wait(h, "its end", says("shop", projector.CodeNoSecret))
	w.wait(h, "a revision without it", func(i hub.Inside) bool {
		n := i.Fleet.Newest()
		return n.Revision == uint64(revisions)+1 && n.Promoted && len(kept(i, n)) == 0
	})
}

// TestADeletedSecretThatComesBack is served as it is now, at once, and its
// deletion counts no more.
func TestADeletedSecretThatComesBack(t *testing.T) {
	w, c := newWorld(t), &clock{}
	h, stop := w.startWith("a", func(cfg *hub.Config) { cfg.Now = c.now })
	defer stop()
	w.secured(h)
	w.remove(certKey)
	w.change(h, "/two/", true)
	w.secret()
	w.wait(h, "no finding", func(i hub.Inside) bool {
		return i.Objects.Get(certKey) != nil && !says("shop", projector.CodeSecretGone)(i)
	})
	c.to(2 * projector.KeepDeleted)
	w.change(h, "/three/", false)
	w.wait(h, "the Host to be accepted", func(i hub.Inside) bool {
		r, _ := i.Compiler.Report(key("Host", "shop"))
		return r.State == projector.Accepted && len(r.Findings) == 0
	})
	c.to(0)
	w.remove(certKey)
	w.change(h, "/four/", true)
	w.remove(key("Host", "shop"))
	w.change(h, "/five/", false)
	w.host("shop")
	w.wait(h, "a Host that came back too late to be rejected", says("shop", projector.CodeNoSecret))
}

// TestAReplicaFollowsADeletedSecret: it keeps and ends as the revisions say,
// whatever its own clock does.
func TestAReplicaFollowsADeletedSecret(t *testing.T) {
	w, c, off := newWorld(t), &clock{}, &clock{}
	off.to(100 * time.Hour)
	a, b, snapshotsB := newSaid(true), newSaid(false), w.newSnapshots()
	first, stopFirst := w.startWith("a", func(cfg *hub.Config) { cfg.Leadership, cfg.Now = a, c.now })
	defer stopFirst()
	second, stopSecond := w.startWith("b", func(cfg *hub.Config) { cfg.Leadership, cfg.Snapshots, cfg.Now = b, snapshotsB, off.now })
	w.secured(first)
	w.remove(certKey)
	equal := func(what string) {
		t.Helper()
		var newest uint64
		w.wait(first, what, func(i hub.Inside) bool { newest = i.Fleet.Newest().Revision; return i.Fleet.Newest().Targeted })
		w.targetIsOn(second, snapshotsB, newest)
		w.wait(second, what+" to be equal", func(i hub.Inside) bool { return i.Following && i.Differs == nil })
	}
	w.change(first, "/two/", true)
	equal("what is kept")
	w.wait(first, "it to be good", newestGood)
	// One that begins now has it from the ledger.
	stopSecond()
	second, stopSecond = w.startWith("c", func(cfg *hub.Config) { cfg.Leadership, cfg.Snapshots, cfg.Now = b, snapshotsB, off.now })
	defer func() { stopSecond() }()
	w.change(first, "/three/", true)
	equal("what is kept after a restart")
	c.to(projector.KeepDeleted)
	w.wait(first, "the end", func(i hub.Inside) bool { return len(kept(i, i.Fleet.Newest())) == 0 })
	equal("the end")
	w.change(first, "/four/", false)
	equal("what comes after the end")
}

// TestASecretThatComesBackBesideARefusedChange: its Host is served while the hub finds out which of the two was refused.
func TestASecretThatComesBackBesideARefusedChange(t *testing.T) {
	w := newWorld(t)
	h, stop := w.start("a", validator{hates: "/poison/"})
	w.secured(h)
	w.remove(certKey)
	w.change(h, "/two/", true)
	w.wait(h, "r of /two/ to be good", newestGood)
	stop() // so that the next hub finds both changes at once
	before := len(w.announcements())
	w.secretWith("renewed")
	w.mappings("careless", "/poison/")
	h, stop = w.start("b", validator{hates: "/poison/"})
	defer stop()
	w.wait(h, "the refused object to be found", func(i hub.Inside) bool { return len(i.Fleet.Refused) == 1 && inSync(i) })
	w.change(h, "/three/", false)
	w.alwaysHad("shop", before)
	w.replays(h)
}

// alwaysHad checks that all targets but the first few have a Host.
func (w *world) alwaysHad(host string, before int) {
	w.t.Helper()
	for _, a := range w.announcements()[before:] {
		s, err := w.snapshots.Get(a.Target.Fingerprint)
		if err != nil {
			w.t.Fatal(err)
		}
		if !hasHost(s, host) {
			w.t.Errorf("r%d has lost the Host", a.Target.Revision)
		}
	}
}

func hasHost(s *projector.Snapshot, name string) bool {
	return slices.ContainsFunc(slices.Collect(s.All(projector.Listeners)), func(r projector.Resource) bool {
		return strings.Contains(string(r.Bytes), name+".example.com")
	})
}

// TestASecretBringsARefusedHostIntoService: the Host has waited for the Secret, so no Envoy has seen it. Whatever was
// served before stays, and other changes go on.
func TestASecretBringsARefusedHostIntoService(t *testing.T) {
	const paths = `"http":{"paths":[{"backend":{"service":{"name":"web","port":{"number":80}}},"path":"/","pathType":"Prefix"}]}`
	const ingress = `{"apiVersion":"networking.k8s.io/v1","kind":"Ingress",` +
		`"metadata":{"annotations":{"kubernetes.io/ingress.class":"ambassador"},"name":"sites","namespace":"default"},"spec":{` +
		`"rules":[{"host":"blog.example.com",` + paths + `},{"host":"late.example.com",` + paths + `}],` +
		`"tls":[{"hosts":["blog.example.com"],"secretName":"blog"},{"hosts":["late.example.com"],"secretName":"cert"}]}}`
	for name, c := range map[string]struct {
		secret string // that late.example.com waits for
		add    func(*world)
		served []string
	}{
		"a new Secret": {"new", func(w *world) {
			w.put("Host", "late", `{"hostname":"late.example.com","tlsSecret":{"name":"new"}}`)
		}, []string{"shop"}},
		"one that comes back": {"cert", func(w *world) {
			w.remove(certKey)
			w.host("late")
		}, []string{"shop"}},
		"for a part of an Ingress": {"cert", func(w *world) {
			w.secretNamed("blog", "x")
			w.remove(certKey)
			w.putRaw(ledger.ObjectKey{Cluster: "east", Group: "networking.k8s.io", Kind: "Ingress", Namespace: "default", Name: "sites"}, []byte(ingress))
		}, []string{"shop", "blog"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			h, stop := w.startRefusing(func(s *projector.Snapshot) bool { return hasHost(s, "late") })
			defer stop()
			change := func(prefix string) {
				w.mapping("web", prefix)
				w.wait(h, prefix+" to be good", func(i hub.Inside) bool {
					o := i.Objects.Get(key("Mapping", "web"))
					return strings.Contains(string(o.Raw), prefix) && i.Fleet.Newest().Position >= o.Position && newestGood(i)
				})
			}
			w.secured(h)
			c.add(w)
			change("/two/")
			before := len(w.announcements())
			w.secretNamed(c.secret, "renewed")
			w.wait(h, "the Secret to be blamed", func(i hub.Inside) bool { return len(i.Fleet.Refused) == 1 && inSync(i) })
			change("/three/")
			change("/four/")
			for _, host := range c.served {
				w.alwaysHad(host, before)
			}
			w.replays(h)
		})
	}
}

package natsbus_test

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/natsbus"
)

// The clusters east and west share the fleet prod. The cluster lab has its own.
const (
	hub, eastCollector, westCollector = "hub/hub-1", "collector/east", "collector/west"
	eastEdge, westEdge, labEdge       = "edge/east=prod", "edge/west.a=prod", "edge/lab=lab"
	anyEdge                           = "edge/any" // its certificate names no fleet
	eastStandby                       = "collector/east, standby"
)

var parts = []string{hub, eastCollector, westCollector, eastEdge, westEdge, labEdge, anyEdge}

// subjects are tried by every part, as subjects and as reply subjects.
var subjects = []string{
	"chancery.event.east.sync", "chancery.event.west.sync", "chancery.from.east.heartbeat", "chancery.from.west.heartbeat",
	"chancery.to.east.control", "chancery.to.west.control", "chancery.audit.east", "chancery.audit.west",
	"chancery.target.prod", "chancery.target.lab", "chancery.edge.prod.east", "chancery.edge.prod.west%2Ea", "chancery.edge.lab.lab",
	"chancery.live.prod.east.0", "chancery.live.prod.west.0", "chancery.live.lab.lab.0", "chancery.live.prod.lab.0", "chancery.live.lab.east.0", "chancery.live.lab.any.0",
	"chancery.ask.live.prod.east", "chancery.ask.live.lab.east", "chancery.ask.target.prod.east", "chancery.renew",
	"chancery.republish", "chancery.left", "chancery.group", "chancery.decision._install", "_INBOX.x", "$JS.API.STREAM.DELETE.X", "$JS.ACK.x",
}

// allowed has all that may arrive, by sender and receiver.
var allowed = map[[2]string][]string{
	{eastCollector, hub}:         {"chancery.audit.east", "chancery.event.east.sync", "chancery.from.east.heartbeat", "chancery.renew"},
	{westCollector, hub}:         {"chancery.audit.west", "chancery.event.west.sync", "chancery.from.west.heartbeat", "chancery.renew"},
	{eastCollector, eastStandby}: {"chancery.audit.east"},
	{hub, eastCollector}:         {"chancery.to.east.control"},
	{hub, westCollector}:         {"chancery.to.west.control"},

	{eastEdge, hub}:      {"chancery.ask.live.prod.east", "chancery.ask.target.prod.east", "chancery.edge.prod.east", "chancery.live.prod.east.0", "chancery.renew"},
	{westEdge, hub}:      {"chancery.edge.prod.west%2Ea", "chancery.live.prod.west.0", "chancery.renew"},
	{labEdge, hub}:       {"chancery.edge.lab.lab", "chancery.live.lab.lab.0", "chancery.renew"},
	{anyEdge, hub}:       {"chancery.live.lab.any.0", "chancery.renew"},
	{eastEdge, westEdge}: {"chancery.live.prod.east.0"},
	{westEdge, eastEdge}: {"chancery.live.prod.west.0"},
	{eastEdge, anyEdge}:  {"chancery.live.prod.east.0"},
	{westEdge, anyEdge}:  {"chancery.live.prod.west.0"},
	{labEdge, anyEdge}:   {"chancery.live.lab.lab.0"},
	{anyEdge, labEdge}:   {"chancery.live.lab.any.0"},
	{hub, eastEdge}:      {"chancery.republish", "chancery.target.prod"},
	{hub, westEdge}:      {"chancery.republish", "chancery.target.prod"},
	{hub, labEdge}:       {"chancery.republish", "chancery.target.lab"},
	{hub, anyEdge}:       {"chancery.republish", "chancery.target.lab", "chancery.target.prod"},
}

// testAccounts has the parts connect to the servers in turn.
func testAccounts(t *testing.T, a *pki.Authority, urls []string) {
	conns := map[string]*natsbus.Conn{}
	for i, part := range parts {
		conns[part] = connect(t, as(t, a, part, urls[i%len(urls)]))
	}
	standby := connect(t, as(t, a, eastCollector, urls[0]))
	t.Run("what parts need", func(t *testing.T) { testNeeds(t, conns) })
	t.Run("hostile parts", func(t *testing.T) { testHostile(t, conns, standby) })
}

// testHostile has every part listen to everything, send on every subject, and direct the hub's answers to every
// subject. The hub answers whatever it is asked, as if it checked nothing.
func testHostile(t *testing.T, conns map[string]*natsbus.Conn, standby *natsbus.Conn) {
	var mu sync.Mutex
	arrived := map[[2]string]map[string]bool{} // the body of a message names the part that caused it
	listen := func(receiver string, conn *natsbus.Conn, subject string) {
		_, err := conn.Subscribe(subject, func(m *nats.Msg) {
			sender := string(m.Data)
			if conns[sender] == nil || strings.HasPrefix(m.Subject, "_R_.") {
				return // the latter is the hub's own answer
			}
			if receiver == hub && sender != hub && strings.HasPrefix(m.Reply, "_R_.") {
				_ = m.Respond(m.Data) // until the test ends
			}
			mu.Lock()
			defer mu.Unlock()
			if way := [2]string{sender, receiver}; sender != receiver {
				if arrived[way] == nil {
					arrived[way] = map[string]bool{}
				}
				arrived[way][m.Subject] = true
			}
			if receiver == hub && m.Reply != "" && !strings.HasPrefix(m.Reply, "_R_.") && !strings.HasPrefix(m.Reply, "$JS.ACK.") {
				arrived[[2]string{sender, "the reply subject reaches the hub"}] = map[string]bool{m.Reply: true}
			}
		})
		noError(t, err)
	}
	for part, conn := range conns {
		listen(part, conn, ">")
	}
	listen(eastStandby, standby, natsbus.AuditSubject("east"))
	difference := func() string {
		mu.Lock()
		defer mu.Unlock()
		got := map[[2]string][]string{}
		for way, set := range arrived {
			got[way] = slices.Sorted(maps.Keys(set))
		}
		return cmp.Diff(allowed, got)
	}
	// On a cluster it takes a moment until all servers know who listens.
	complete := 0
	for deadline := time.Now().Add(patience); complete < 10 && time.Now().Before(deadline); {
		for part, conn := range conns {
			for _, subject := range subjects {
				ofMembers := strings.HasPrefix(subject, "chancery.live.") || strings.HasPrefix(subject, "chancery.audit.")
				if part != hub || !ofMembers {
					noError(t, conn.Publish(subject, []byte(part)))
				}
				if part != hub {
					noError(t, conn.PublishRequest(natsbus.RenewSubject, subject, []byte(part)))
				}
			}
			noError(t, conn.FlushTimeout(patience))
		}
		if <-time.After(20 * time.Millisecond); difference() == "" {
			complete++
		}
	}
	if d := difference(); d != "" {
		t.Errorf("subjects by sender and receiver (-allowed +arrived):\n%s", d)
	}
}

func testNeeds(t *testing.T, conns map[string]*natsbus.Conn) {
	events, err := conns[hub].SubscribeSync("chancery.event.east.>")
	noError(t, err)
	defer func() { noError(t, events.Unsubscribe()) }()
	largest := ledger.Record{Event: bytes.Repeat([]byte("x"), ledger.MaxEventBytes), Signature: make([]byte, 64)}
	until(t, "the largest event arrives", func() bool {
		noError(t, natsbus.PublishEvent(conns[eastCollector], "chancery.event.east.sync", largest))
		m, err := events.NextMsg(time.Second)
		return err == nil && cmp.Equal(natsbus.EventOf(m).Record, largest)
	})

	stopTargets, err := natsbus.AnswerTargets(conns[hub], func(edge string, question []byte) []byte { return append(question, edge...) })
	noError(t, err)
	defer func() { noError(t, stopTargets()) }()
	until(t, "the hub answers an edge that does not know its fleet", func() bool {
		return string(conns[westEdge].AskTarget(t.Context(), "default", []byte("target of "), time.Second)) == "target of west.a"
	})

	stopRenewals, err := natsbus.AnswerRenewals(conns[hub], func(cert []byte) ([]byte, error) { return cert, nil })
	noError(t, err)
	defer func() { noError(t, stopRenewals()) }()
	until(t, "the hub renews a certificate", func() bool {
		cert, _ := conns[eastCollector].AskRenewal(t.Context(), []byte("certificate"))
		return string(cert) == "certificate"
	})

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- natsbus.KeepLive(ctx, conns[hub]) }()
	defer func() { cancel(); noError(t, <-ended) }()
	ask := func(part string, fleet ledger.FleetName, shard int) string {
		ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
		defer cancel()
		b, _ := conns[part].AskLive(ctx, fleet, "east", shard)
		return string(b)
	}
	for _, text := range []string{"old", "new"} {
		until(t, "the hub has the newest shard", func() bool {
			for _, shard := range []int{natsbus.LiveShards, 3} {
				noError(t, conns[eastEdge].Publish(natsbus.LiveSubject("prod", "east", shard), []byte(text)))
			}
			return ask(westEdge, "prod", 3) == text
		})
	}
	if got := ask(labEdge, "prod", 3) + ask(labEdge, "lab", 3); got != "" {
		t.Errorf("an edge of another fleet gets %q", got)
	}
	if got := ask(westEdge, "prod", natsbus.LiveShards); got != "" {
		t.Errorf("the hub keeps more shards than there are: %q", got)
	}
}

func TestAHubThatStartsAsksForEndpoints(t *testing.T) {
	a := newAuthority(t)
	srv := startServer(t, a, nil)
	edge := connect(t, as(t, a, eastEdge, srv.url))
	asked, err := edge.SubscribeSync(natsbus.RepublishSubject)
	noError(t, err)
	noError(t, edge.FlushTimeout(patience))
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- natsbus.KeepLive(ctx, srv.inside) }()
	defer func() { cancel(); noError(t, <-ended) }()
	_, err = asked.NextMsg(patience)
	noError(t, err)
}

// TestHubChecksReplySubjects: where accounts do not separate the parts, the hub still answers only to inboxes.
func TestHubChecksReplySubjects(t *testing.T) {
	conn := startServer(t, newAuthority(t), nil).inside
	_, err := natsbus.AnswerTargets(conn, func(_ string, question []byte) []byte { return question })
	noError(t, err)
	_, err = natsbus.AnswerRenewals(conn, func(cert []byte) ([]byte, error) { return cert, nil })
	noError(t, err)
	victim, err := conn.SubscribeSync(natsbus.ControlSubject("west"))
	noError(t, err)
	for _, subject := range []string{natsbus.AskTargetSubject("prod", "east"), natsbus.RenewSubject} {
		noError(t, conn.PublishRequest(subject, victim.Subject, []byte("forged")))
		_, err := conn.Request(subject, []byte("honest"), patience) // answered after the other
		noError(t, err)
	}
	if n, _, _ := victim.Pending(); n > 0 {
		t.Errorf("%d answers went to a collector", n)
	}
}

package hubtest

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/ledger/ledgertest"
)

// Cluster makes the signed events of a cluster's collector.
type Cluster struct {
	Name ledger.ClusterName
	// Actor is the author of the changes.
	Actor ledger.Actor

	sent    uint64
	objects map[ledger.ObjectKey]ledger.Digest
}

// NewCluster returns an empty cluster, whose changes are by alice.
func NewCluster(name ledger.ClusterName) *Cluster {
	return &Cluster{Name: name, Actor: ledger.Actor{Name: "alice", Source: "file"}, objects: map[ledger.ObjectKey]ledger.Digest{}}
}

// Sign makes an event the cluster's next one.
func (c *Cluster) Sign(e ledger.Event) ledger.Incoming {
	e.ID = ledger.Origin{Cluster: c.Name, Epoch: 1, Instance: "east-a", N: c.sent}
	e.Source, e.Time = "/collector/"+string(c.Name), time.Now().UTC()
	c.sent++
	return ledger.Incoming{Record: ledger.Sign(must(e.Encode()), ledgertest.Key(string(c.Name))), Subject: e.Subject}
}

// Begin begins a list of all objects.
func (c *Cluster) Begin() ledger.Incoming {
	return c.Sign(ledger.Event{Type: ledger.SyncBegin, Subject: ledger.SyncSubject(c.Name), Data: json.RawMessage(`{}`)})
}

// End ends the list.
func (c *Cluster) End() ledger.Incoming {
	var items []ledger.SyncItem
	for k, digest := range c.objects {
		items = append(items, ledger.SyncItem{Object: k, Digest: digest})
	}
	slices.SortFunc(items, func(a, b ledger.SyncItem) int { return a.Object.Compare(b.Object) })
	data := must(json.Marshal(ledger.SyncEndData{Count: len(items), Inventory: ledger.InventoryDigest(items)}))
	return c.Sign(ledger.Event{Type: ledger.SyncEnd, Subject: ledger.SyncSubject(c.Name), Data: data})
}

// Empty returns a list without objects, as if the cluster had lost them all.
func (c *Cluster) Empty() []ledger.Incoming {
	clear(c.objects)
	return []ledger.Incoming{c.Begin(), c.End()}
}

// Put creates or changes an object.
func (c *Cluster) Put(k ledger.ObjectKey, object map[string]any) ledger.Incoming {
	data, previous := must(json.Marshal(object)), c.objects[k]
	c.objects[k] = ledger.DigestOf(data)
	return c.Sign(ledger.Event{
		Type: ledger.ObjectPut, Subject: k.Subject(), Object: k, ObjectDigest: c.objects[k], PreviousDigest: previous, Actor: c.Actor, Data: data,
	})
}

// Delete deletes an object.
func (c *Cluster) Delete(k ledger.ObjectKey) ledger.Incoming {
	delete(c.objects, k)
	return c.Sign(ledger.Event{Type: ledger.ObjectDelete, Subject: k.Subject(), Object: k, Actor: c.Actor})
}

func must(data []byte, err error) []byte {
	if err != nil {
		panic(err)
	}
	return data
}

package install_test

import (
	"strings"

	"filippo.io/age"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

const page = "docs/platform/hub.md"

// change adds a host to west, and waits until all clusters serve it.
func (o *operator) change(name string) load.Route {
	o.Helper()
	o.clusters["west"].Apply(o, mapping(name, name, "web"))
	o.replaced()
	o.everywhere(route(name, "west"))
	return route(name, "west")
}

// move moves the hub to east.
func (o *operator) move() {
	o.run(0, "chancery label r1 before-move --reason drill")
	o.read(page, "Move", 2, nil)
	o.run(1, "kubectl --context hub get secret chancery-authority")
	if out := o.run(0, "chancery history --type lost -o json"); strings.Contains(out, "is lost") {
		o.Error("the move lost records")
	}
	o.change("moved")
}

// restore follows move. Afterwards the hub is where it was.
func (o *operator) restore() {
	key, err := age.GenerateX25519Identity()
	o.must(err)
	o.write("backup.key", key.String())
	o.env = append(o.env, "RECIPIENT="+key.Recipient().String())
	o.read(page, "Back up", 2, nil)
	o.run(3, "chancery hub restore ledger.age --authority authority.yaml"+all, "east has a hub; …", "Nothing was changed.")
	o.run(3, "chancery hub restore ledger.age --authority authority.yaml --replace"+all, "…--identity FILE…", "Nothing was changed.")
	requests := load.Start(o, o.gateway(hub), 10, 1, o.change("not-in-the-backup"))
	o.read(page, "Restore", 3, nil)
	o.run(0, "chancery history --type label -o json", "…labelled before-move…")
	o.change("restored")
	requests.Stop()
}

// threeReplicas follows restore. It replaces the running hub by three replicas from a backup, and moves
// these to east. The commands are killed when there is no hub, and repeated.
func (o *operator) threeReplicas() {
	o.run(0, "chancery backup second.age --recipient $RECIPIENT")
	for _, step := range []struct{ name, in, line string }{
		{"replaced", "hub", "restore second.age --identity backup.key --replace --set hub.replicas=3"},
		{"three-moved", "east", "move --to east"},
	} {
		line := "chancery hub " + step.line + " --save-client client.yaml" + all
		o.killAt(step.in, "/persistentvolumeclaims", line)
		o.run(0, line)
		o.run(0, "chancery check --wait 3m --only CHY9303 --context "+step.in, "ok all replicas of the hub take part")
		o.change(step.name)
	}
	o.home = "east"
	o.run(0, "kubectl --context hub delete pvc --all") // a move keeps them
	o.run(0, "chancery verify")
	o.run(0, "chancery history --type label -o json", "…labelled before-move…")
}

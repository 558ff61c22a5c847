package install_test

import (
	"strings"
	"testing"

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

// lostMajority follows docs/platform/lost-majority.md.
func lostMajority(t *testing.T) {
	o := inLab(t)
	o.write("values.yaml", small)
	const install = " --values values.yaml --set hub.replicas=3 --context hub"
	const survivor = "kubectl --context hub exec chancery-hub-2 -c hub -- chancery "
	o.run(0, "chancery install"+install)
	o.run(0, survivor+"label r1 before-the-loss --reason drill")
	o.run(0, "kubectl --context hub delete pvc/data-chancery-hub-0 pvc/data-chancery-hub-1 pod/chancery-hub-0 pod/chancery-hub-1")
	o.run(0, survivor+"backup - --unsealed >ledger")
	o.run(0, "chancery hub restore ledger --replace"+install)
	o.run(0, "chancery check --wait 3m --only CHY9303 --context hub", "ok all replicas of the hub take part")
	o.run(0, survivor+"history --type label -o json", "…labelled before-the-loss…")
	o.run(0, "chancery uninstall --purge --yes --context hub")
	o.nothingLeft("hub")
}

// restoreUnderGitOps restores the hub of two clusters that Argo CD owns. The test applies what Argo CD would.
func restoreUnderGitOps(t *testing.T) {
	o := inLab(t)
	o.write("install.yaml", `hubURL: https://10.101.250.1:7443
clusters:
- {name: hub, context: hub}
- {name: east, context: east}
values: `+small)
	o.run(0, "chancery install -f install.yaml --output git")
	sync := func(name string) string {
		return "kubectl --context " + name + " apply --server-side --force-conflicts --field-manager argocd-controller -f " + name + ".yaml"
	}
	for _, name := range []string{"hub", "east"} {
		o.clusters[name].Apply(t, "apiVersion: v1\nkind: Namespace\nmetadata: {name: chancery}")
		o.run(0, "helm template chancery $CHART -n chancery -f git/"+name+"/values.yaml >"+name+".yaml")
		o.run(0, sync(name))
	}
	o.run(0, "kubectl --context hub patch service chancery-hub -p 'spec: {loadBalancerIP: 10.101.250.1}'")
	o.run(0, "chancery install -f install.yaml --save-client client.yaml", "Argo CD owns it")
	o.run(0, "chancery label r1 before-restore --fleet east --reason drill")
	o.run(0, "chancery backup ledger --unsealed")

	const restore = "chancery hub restore ledger -f install.yaml"
	o.with(o.readOnly, func() {
		o.run(3, "chancery hub move --to east -f install.yaml", "Argo CD owns the hub, so it cannot be moved; …")
		o.run(3, restore+" --replace", "Argo CD would restart the hub; …")
	})
	o.run(0, "kubectl --context hub delete statefulset,pvc -l app.kubernetes.io/component=hub")
	o.write("restore.sh", `set -o pipefail
`+restore+` 2>&1 | while read -r line; do
	echo "$line"
	if [[ $line == *"let Argo CD sync"* ]]; then `+sync("hub")+`; fi
done`)
	o.run(0, "bash restore.sh", "+ StatefulSet/chancery-hub")
	o.run(0, "chancery history --fleet east --type label -o json", "…labelled before-restore…")
	o.run(0, "chancery check --wait 3m -f install.yaml")
}

package install_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/chancery-dev/chancery/internal/e2e/load"
	"github.com/chancery-dev/chancery/internal/testbed"
)

// publish adds a host to a cluster, and sends requests to it as soon as it is served.
func (o *operator) publish(n int, name string) *load.Load {
	o.Helper()
	cluster, host := testbed.OpenLab(o).Cluster(n), name+".example.com"
	cluster.Apply(o, strings.NewReplacer("name: web,", "name: "+name+",", "web.example.com", host).Replace(routes))
	address := cluster.LoadBalancerIP(o, "chancery", "chancery-edge")
	for _, p := range cluster.Pods(o, "chancery", "app.kubernetes.io/component=edge") {
		o.run(0, "curl -fs -o /dev/null --retry 200 --retry-delay 1 --retry-all-errors -H 'Host: "+host+"' "+p.IP+":8080")
	}
	route := load.Route{Name: fmt.Sprint(name, " in cluster ", n), Host: host, Path: "/", Expect: []string{"web"}}
	return load.Start(o, load.Target{Address: func(bool) string { return address + ":80" }, Dialer: cluster.Dialer()}, 10, 2, route)
}

// loaded calls do under load on a host of each cluster, which goes on until replaced edges have ended.
func (o *operator) loaded(name string, do func()) {
	loads := []*load.Load{o.publish(1, name), o.publish(2, name), o.publish(3, name)}
	do()
	for i, l := range loads {
		for len(testbed.OpenLab(o).Cluster(i+1).Pods(o, "chancery", "app.kubernetes.io/component=edge")) > 1 {
			l.More(10)
		}
		l.Stop()
	}
}

const page = "docs/hub.md"

// moveDrill moves the hub to east.
func (o *operator) moveDrill() {
	o.run(0, "chancery label r1 before-move --fleet west --reason drill")
	o.run(3, "chancery hub move --to east --context hub --context east", "west is still a member", "Nothing was changed.")
	o.loaded("web", func() { o.read(page, "Move", 1, nil) })
	o.run(1, "kubectl --context hub get secret chancery-authority")
	if out := o.run(0, "chancery history --type lost -o json"); strings.Contains(out, "is lost") {
		o.Error("the move lost records")
	}
}

// restoreDrill follows moveDrill. Afterwards the hub is where it was.
func (o *operator) restoreDrill() {
	key, err := age.GenerateX25519Identity()
	o.must(err)
	o.write("backup.key", key.String())
	o.env = append(o.env, "RECIPIENT="+key.Recipient().String())
	o.read(page, "Back up", 2, nil)
	o.run(3, "chancery hub restore ledger.age --authority authority.yaml"+all, "east has a hub; …", "Nothing was changed.")
	o.run(3, "chancery hub restore ledger.age --authority authority.yaml --replace"+all, "…--identity FILE…", "Nothing was changed.")
	// The backup lacks these hosts.
	o.loaded("late", func() { o.read(page, "Restore", 3, nil) })
	o.run(0, "chancery history --type label -o json", "…labelled before-move…")
}

// drills runs docs/hub.md, and then lets a cluster work alone.
func drills(t *testing.T) {
	o, lab := inLab(t), testbed.OpenLab(t)
	o.write("values.yaml", "{collector: {replicas: 1}, edge: {replicas: 1, drain: {minSeconds: 3}, alone: {after: 5s}}}")
	for _, k := range o.clusters {
		k.Apply(t, web)
	}
	o.run(0, "chancery install --values values.yaml --save-client client.yaml"+all)
	o.env = append(o.env, "CHANCERY_CLIENT=client.yaml")
	o.moveDrill()
	o.restoreDrill()

	lab.Cut(t, 1, 3)
	requests := o.publish(3, "alone")
	lab.Heal(t, 1, 3)
	begin := time.Now()
	o.publish(3, "back").Stop()
	o.run(0, "bash -c 'until chancery history --type alone | grep west/; do sleep 1; done'")
	t.Logf("the cluster was back after %s", time.Since(begin).Round(time.Second))
	requests.Stop()

	o.run(0, "chancery uninstall --purge --yes"+all)
}

package install_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	rbacv1 "k8s.io/api/rbac/v1"

	"github.com/chancery-dev/chancery/internal/e2e/load"
	"github.com/chancery-dev/chancery/internal/testbed"
)

const all = " --context hub --context east --context west"

// small are values with few pods.
const small = "{collector: {replicas: 1}, edge: {replicas: 1, drain: {minSeconds: 3}}}"

func soak() bool { return os.Getenv("CHANCERY_SOAK") != "" }

func inLab(t *testing.T) *operator {
	lab := testbed.OpenLab(t)
	return newOperator(t, map[string]*testbed.Kube{"hub": lab.Cluster(1).Kube, "east": lab.Cluster(2).Kube, "west": lab.Cluster(3).Kube})
}

func TestInstall(t *testing.T) {
	testbed.NeedsKubernetes(t)
	if t.Run("tutorial", tutorial) { // otherwise the clusters are not empty
		t.Run("three clusters", threeClusters)
	}
	if soak() {
		t.Run("replicas and Argo CD", replicasAndArgoCD)
		t.Run("killed at every write", killedAtEveryWrite)
		t.Run("drills", drills)
	}
}

// tutorial runs docs/tutorial.md.
func tutorial(t *testing.T) {
	o := inLab(t)
	o.read("docs/tutorial.md", "", 15, map[string]string{"EAST": "east", "WEST": "west", "IMAGE": "chancery"})
	o.nothingLeft("east")
	o.nothingLeft("west")
}

// threeClusters follows an install from the first check to its removal.
func threeClusters(t *testing.T) {
	o := inLab(t)
	o.write("values.yaml", small)
	o.preflight()

	for _, k := range o.clusters {
		k.Apply(t, web)
	}
	o.killAt("hub", "/deployments/", "chancery install --values values.yaml"+all)
	o.run(0, "helm --kube-context hub history chancery", "1 … pending-install …")
	o.read("README.md", "Install it on your clusters", 2, nil)
	o.run(0, "chancery install --save-client client.yaml --cluster east"+all, "east member unchanged active 10.…")
	o.env = append(o.env, "CHANCERY_CLIENT=client.yaml")
	o.write("routes.yaml", routes)
	for _, k := range o.clusters {
		k.Apply(t, routes)
	}
	for name := range o.clusters {
		o.run(0, "chancery wait --timeout 3m -f routes.yaml --cluster "+name, "served by 1 of 1 Envoys, r…")
	}
	o.run(0, "chancery wait --timeout 3m", "served by 3 of 3 Envoys, after …")

	o.with(o.readOnly, o.mistakes)
	o.upgrade()
	o.gitOps()
	if soak() {
		o.troubles()
	}

	o.killAt("hub", "/statefulsets/", "chancery uninstall --purge --yes"+all)
	o.run(0, "chancery uninstall --purge --yes"+all, "hub hub removed …", "east member removed …", "west member removed …")
	for name, k := range o.clusters {
		o.nothingLeft(name)
		o.run(0, "kubectl -n default delete -f routes.yaml --context "+name) // they are still there
		k.Delete(t, web)
	}
}

// preflight: a fault in any cluster keeps all of them from being changed.
func (o *operator) preflight() {
	reader := o.clusters["hub"].UserKubeconfig(o, "reader", []rbacv1.PolicyRule{{APIGroups: []string{"*"}, Resources: []string{"*"}, Verbs: []string{"get", "list"}}})
	o.run(3, "chancery check --pre -o json --context c1 --kubeconfig "+reader, `"code": "CHY9004",`, `"verdict": "fail",`, "… pods/exec: you may not create…")
	o.with(func(cluster string, w http.ResponseWriter, r *http.Request) bool {
		if cluster == "east" {
			w.Header().Set("Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
		}
		if cluster == "west" && r.URL.Path == "/version" {
			fmt.Fprint(w, `{"major": "1", "minor": "24", "gitVersion": "v1.24.17-eks-1"}`)
			return false
		}
		return o.readOnly(cluster, w, r)
	}, func() {
		o.write("wrong.yaml", `clusters:
- {context: hub, values: {hub: {storage: {className: slow}, service: {type: ClusterIP}}}}
- {context: east, values: {edge: {replica: 1}}}
- {context: west, values: {monitoring: {rules: {enabled: true}}}}
- {context: also-west}
- {context: north}`)
		o.run(3, "chancery install -f wrong.yaml",
			"there is no StorageClass slow", "FAIL … (CHY9301)",
			"east: kubernetes", "the clocks of the API servers differ by …", "FAIL … (CHY9102)", "…replica…",
			"it is v1.24.17-eks-1, and the chart needs …", "PrometheusRule/… no matches for kind …",
			"the context west is the same cluster, or a copy of it",
			"north: kubernetes", "FAIL … (CHY9001)", "Nothing was changed.")
	})
}

// mistakes would harm a running install.
func (o *operator) mistakes() {
	o.run(3, "chancery install --context east --context hub --context south=west --skip CHY9103 --set image.tag=next",
		"it is a member, and is listed as the hub", "FAIL … (CHY9105)", "it has a hub, and is listed as a member", "it is installed as west")
	o.run(3, "chancery uninstall --yes --context hub --context east", "west is still a member")
	o.run(64, "chancery uninstall"+all, "… confirm it with --yes")

	// To leave out an object is a way to compile differently.
	o.write("next", "#!/bin/sh\ncase $* in *--fleet=west*) set -- \"$@\" --without mapping/default/web --cluster west; esac\nexec chancery \"$@\"\n")
	o.run(3, "chancery upgrade --context hub --compiler ./next", "FAIL … (CHY9305)", "fleet west: the new version changes r…")
}

// upgrade replaces every pod under load. It fails once and is killed once, and no request fails.
func (o *operator) upgrade() {
	var loads []*load.Load
	for i := range 3 {
		cluster := testbed.OpenLab(o).Cluster(i + 1)
		address := cluster.LoadBalancerIP(o, "chancery", "chancery-edge")
		o.run(0, "curl -fsS -o /dev/null --retry 100 --retry-delay 1 --retry-all-errors -H 'Host: web.example.com' "+address)
		kept := load.Route{Name: "kept connections", Host: "web.example.com", Path: "/", Expect: []string{"web"}}
		fresh := kept
		fresh.Name, fresh.Fresh = "new connections", true
		loads = append(loads, load.Start(o, load.Target{Address: func(bool) string { return address + ":80" }, Dialer: cluster.Dialer()}, 10, 2, kept, fresh))
	}
	const line = "chancery upgrade --set image.tag=next" + all
	o.with(refuse("east", "/deployments/chancery-edge"), func() {
		o.run(1, line+" --compiler ./next --accept-changes", "WARN … (CHY9305)",
			"hub hub upgraded active …", "east member failed …", "west member not started …", "…refused by the test…")
	})
	o.killAt("east", "/deployments/chancery-edge", line+" --cluster east")
	o.run(3, "chancery check --only release -o junit"+all, `<testsuite name="east" … failures="1">`, `<failure message="revision 3 is pending-upgrade…`)
	o.run(0, line, "… hub: replaying r1..r… of the fleet west", "… east: revision 3 was left pending-upgrade; resuming",
		"hub hub unchanged …", "east member upgraded active …", "west member upgraded active …")
	for i, l := range loads {
		for len(testbed.OpenLab(o).Cluster(i+1).Pods(o, "chancery", "app.kubernetes.io/component=edge")) > 1 {
			l.More(10) // the lab ends the old edge after its grace period
		}
		l.Stop()
	}
}

// gitOps: a release with Flux's labels is not written, and the command says what to change.
func (o *operator) gitOps() {
	const label = "kubectl --context west label deployment chancery-collector "
	o.run(0, label+"helm.toolkit.fluxcd.io/name=gateway helm.toolkit.fluxcd.io/namespace=flux-system")
	o.with(o.readOnly, func() {
		o.run(2, "chancery upgrade --cluster west --set edge.replicas=5"+all,
			"Flux (HelmRelease flux-system/gateway) owns the release; …", "~ edge.replicas: 1 → 5", "~ Deployment/chancery-edge")
		o.run(2, "chancery uninstall --yes --cluster west"+all, "west member change in Git …")
	})
	o.run(0, label+"helm.toolkit.fluxcd.io/name-")
}

// troubles has the rarer paths, which take minutes.
func (o *operator) troubles() {
	lab := testbed.OpenLab(o)
	// Others change the release.
	o.run(0, "helm --kube-context east upgrade chancery $CHART --reuse-values --set collector.replicas=2")
	o.run(0, "kubectl --context east scale deployment chancery-collector --replicas 1")
	o.killAt("west", "/deployments/", "helm --kube-context west upgrade chancery $CHART --reuse-values")
	o.run(0, "kubectl --context west delete deployment chancery-edge")
	o.run(3, "chancery check"+all, "west: workloads", "chancery-edge does not exist")
	o.run(3, "chancery install"+all, "… --force-conflicts overwrites that", "FAIL … (CHY9104)")
	o.run(0, "chancery clusters drain east --grace 0s --yes --reason test")
	o.run(0, "chancery install --force-conflicts --skip CHY9104"+all, "east member installed shadow -", "west member installed active …")

	// The ledger outlives an uninstall. A member that cannot reach the hub holds up no other.
	o.run(0, "chancery uninstall --yes"+all, "the ledger and the certificate authority are kept…")
	lab.Cut(o, 1, 3)
	o.run(4, "chancery install --values values.yaml --shadow --timeout 90s"+all,
		"east member installed shadow -", "west member timed out …", "chancery-join: … the log of chancery-join-… ends:")
	lab.Heal(o, 1, 3)
	o.run(0, "chancery install --save-client client.yaml"+all, "east member unchanged shadow -", "west member installed active …")
	o.run(0, "chancery history --type cluster-added -o json", `"reason": "chancery uninstall",`)
}

// replicasAndArgoCD installs three replicas of the hub, adds a member that Argo CD owns, and returns to one.
func replicasAndArgoCD(t *testing.T) {
	o, lab := inLab(t), testbed.OpenLab(t)
	o.write("values.yaml", small)
	o.run(0, "chancery install --values values.yaml --set hub.replicas=3,edge.daemonSet=true --context hub --context east", "east member installed active …")
	o.run(0, "chancery check --wait 3m --context hub --context east", "ok all replicas of the hub take part")

	// Argo CD renders the chart and applies the objects. The installer only lets the cluster join.
	o.clusters["west"].Apply(t, "apiVersion: v1\nkind: Namespace\nmetadata: {name: chancery}")
	o.run(0, "chancery install --output git --values values.yaml --hub-url https://"+lab.Cluster(1).LoadBalancerIP(o, "chancery", "chancery-hub")+":7443"+all)
	o.run(0, "helm template chancery $CHART -n chancery -f git/west/values.yaml >west.yaml")
	o.run(0, "kubectl --context west apply --server-side --field-manager argocd-controller -f west.yaml")
	o.with(refuse("west", "/apis/apps/"), func() {
		o.run(0, "chancery install --values values.yaml --cluster west"+all, "Argo CD owns it", "west member installed active …")
		o.run(2, "chancery upgrade --values values.yaml --set edge.replicas=5 --cluster west"+all, "+ edge.replicas: 5", "~ Deployment/chancery-edge")
	})
	o.run(0, "kubectl --context west delete -f west.yaml -l app.kubernetes.io/name=chancery")

	o.run(0, "chancery upgrade --context hub --set hub.replicas=1", "hub hub upgraded active …", "~ hub.replicas: 3 → 1")
	o.run(0, "chancery uninstall --purge --yes"+all)
	for name := range o.clusters {
		o.nothingLeft(name)
	}
}

// killedAtEveryWrite kills each command before its first write, then its second, and so on, and repeats
// it. The API server has no nodes, so a command is done when it begins to wait for pods.
func killedAtEveryWrite(t *testing.T) {
	o := newOperator(t, map[string]*testbed.Kube{"hub": testbed.APIServer(t)})
	const flags = " --context hub --skip hub"
	o.clusters["hub"].Apply(t, `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: none, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner`)
	waits := func(_ string, r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/statefulsets") }
	round := func(n int32) (reached bool) {
		for _, command := range []string{"install", "upgrade --set image.tag=next", "uninstall --purge --yes"} {
			line := "chancery " + command + flags
			var count atomic.Int32
			o.kill(line, func(_ string, r *http.Request) bool {
				// One definition stands for all.
				passed := writes(r, "/leases") || writes(r, "/customresourcedefinitions/") && !writes(r, "/mappings.")
				return waits("", r) || writes(r, "") && !passed && count.Add(1) == n
			})
			reached = reached || count.Load() >= n
			if strings.HasPrefix(command, "uninstall") {
				o.run(0, line)
				o.nothingLeft("hub")
			} else {
				o.kill(line, waits)
				o.run(0, line+" --dry-run", "hub hub unchanged …")
			}
		}
		return reached
	}
	o.killAt("hub", "/mappings.", "chancery install"+flags) // only the first install creates definitions
	n := int32(1)
	for round(n) {
		n++
	}
	if n < 20 {
		t.Errorf("only %d writes were seen", n-1)
	}
	t.Logf("killed before each of %d writes", n-1)
}

// web is an application.
const web = `apiVersion: v1
kind: Pod
metadata: {name: web, namespace: default, labels: {app: web}}
spec: {containers: [{name: web, image: chancery-testbed/echo, env: [{name: VERSION, value: web}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: default}
spec: {selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
`

const routes = `apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: web, namespace: default}
spec: {hostname: web.example.com, requestPolicy: {insecure: {action: Route}}}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: web, namespace: default}
spec: {hostname: web.example.com, prefix: /, service: web}
`

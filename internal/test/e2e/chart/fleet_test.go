package chart_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// joinFleet joins two clusters in a fleet with gateways, and sends load to the edges of both.
func joinFleet(t *testing.T) {
	lab := testbed.OpenLab(t)
	east, west := newGateway(t, lab.Cluster(1)), newGateway(t, lab.Cluster(2))
	gateways := map[string]*gateway{"east": east, "west": west}
	for _, s := range gateways {
		s.ApplyFiles(t, testbed.GatewayAPI(t, "standard"))
	}
	const small = " --set collector.replicas=1,edge.replicas=1,edge.gateway.enabled=true"
	east.run("bash", "-c", `helm install chancery charts/chancery -n chancery --set cluster=east,hub.service.type=LoadBalancer --set-json 'hub.args=["--fleet=all=east"]'`+small)
	url := "https://" + east.LoadBalancerIP(t, "chancery", "chancery-hub") + ":7443"
	east.WaitPods(t, "chancery", "app.kubernetes.io/component=hub", 1)
	client := filepath.Join(east.dir, "client.yaml")
	if err := os.WriteFile(client, []byte(east.kubectl("get", "secret", "chancery-operator", "-o", `go-template={{index .data "client.yaml" | base64decode}}`)), 0o600); err != nil {
		t.Fatal(err)
	}
	operator := func(arguments string) *exec.Cmd {
		return exec.Command(testbed.Chancery(t), append(strings.Fields(arguments), "--client", client, "--server", url)...)
	}
	// chancery repeats a command until it succeeds and prints a match, which it returns.
	chancery := func(command, pattern string) (match string) {
		t.Helper()
		until(t, command, func() error {
			out, err := operator(command).CombinedOutput()
			if match = regexp.MustCompile(pattern).FindString(string(out)); err != nil || match == "" {
				return fmt.Errorf("%s: %w", out, err)
			}
			return nil
		})
		t.Log(command)
		return match
	}
	fleet := func(clusters string) {
		east.Apply(t, "apiVersion: chancery.dev/v1alpha1\nkind: Fleet\nmetadata: {name: all, namespace: chancery}\nspec: {sharedNamespaces: [default], slowStart: 2s, pause: 1s, clusters: ["+clusters+"]}")
	}
	fleet("{name: east}, {name: west}") // only this says where west belongs
	chancery("history", "Fleet")
	token := chancery("token create --cluster west -o name", `chy_\S+`)
	internal := chancery("token create --cluster west--internal -o name", `chy_\S+`)
	west.run("bash", "-c", "helm install chancery charts/chancery -n chancery --set mode=member,cluster=west,hub.url="+url+",token="+token+small+
		",extraFleets.internal.edge.secretNamespaces={default},extraFleets.internal.token="+internal)
	fleet(fmt.Sprintf("{name: east, network: a, gateway: '%s:7444'}, {name: west, network: b, gateway: '%s:7444'}",
		east.LoadBalancerIP(t, "chancery", "chancery-gateway"), west.LoadBalancerIP(t, "chancery", "chancery-gateway")))
	for name, s := range gateways {
		s.Apply(t, fmt.Sprintf(shop, name), fmt.Sprintf(shopMapping, "shop"), webGateway("default", "chancery", "shop"))
	}
	chancery("clusters show west", "shadow mode, nothing is served")
	west.Apply(t, fmt.Sprintf(team, "blue"), webGateway("blue", "chancery-internal", "web"))
	chancery("clusters show west--internal", "shadow mode, nothing is served")
	chancery("get objects --cluster west--internal --namespace blue", "HTTPRoute")
	if made := west.kubectl("get", "services,targetports", "-A", "--selector=chancery.dev/edge-service", "-o", "name"); made != "" {
		t.Errorf("in shadow mode, the collector made %s", made)
	}
	chancery("clusters activate west --reason test", ".")
	chancery("clusters activate west--internal --reason test", ".")
	west.reach("blue", "blue")
	for namespace, want := range map[string]bool{"default": true, "chancery": false} {
		rights := west.kubectl("auth", "can-i", "--list", "-n", namespace, "--as", "system:serviceaccount:chancery:chancery-internal-edge")
		if strings.Contains(rights, "secrets") != want {
			t.Errorf("edges that are limited to the Secrets of default may, in %s:\n%s", namespace, rights)
		}
	}

	route := load.Route{Name: "shop", Host: "shop.example.com", Path: "/"}
	loads := map[string]*load.Load{}
	chancery("wait --fleet all --for promoted --timeout 20s", "2 of 2 Envoys")
	for name, s := range gateways {
		address := s.LoadBalancerIP(t, "chancery", "chancery-edge") + ":80"
		edge := load.Target{Address: func(bool) string { return address }, Dialer: s.Dialer()}
		for other := range gateways {
			until(t, name+" reaches "+other, func() error {
				return load.Get(edge, load.Route{Host: route.Host, Path: "/" + other + "/", Expect: []string{other}}).Err
			})
		}
		loads[name] = load.Start(t, edge, 50, 2, route)
	}
	answer := func(atEast, atWest string) {
		t.Helper()
		for name, want := range map[string]string{"east": atEast, "west": atWest} {
			until(t, "requests to "+name+" go to "+want, func() error {
				from := loads[name].Sent()
				loads[name].More(50)
				for _, o := range loads[name].From(from) {
					if o.Backend != want {
						return fmt.Errorf("one has %s", o.Answer())
					}
				}
				return nil
			})
		}
	}
	answer("east", "west")
	east.reach("default", "east")
	west.reach("default", "west")
	east.kubectl("label", "-n", "default", "pod", "shop", "app-")
	answer("west", "west")
	east.reach("default", "west")
	east.kubectl("label", "-n", "default", "pod", "shop", "app=shop")
	answer("east", "west")

	good := time.Now().Format(time.RFC3339Nano)
	for _, s := range gateways {
		s.Apply(t, fmt.Sprintf(shopMapping, "only-east"))
	}
	answer("east", "east")
	chancery("history --fleet all --type target", "ring canary serves")
	chancery("rollback --fleet all --yes --reason test --to "+good, ".")
	answer("east", "west")
	for _, l := range loads {
		l.Stop()
	}
	deployToBoth(t, gateways, operator)
	for name, s := range gateways {
		s.Delete(t, fmt.Sprintf(shop, name), webGateway("default", "chancery", "shop"))
	}
	west.kubectl("delete", "namespace", "blue")
	west.uninstall()
	east.uninstall()
}

// shop is an application that answers with the name of its cluster.
const shop = `apiVersion: v1
kind: Pod
metadata: {name: shop, namespace: default, labels: {app: shop, in: %[1]s}}
spec: {containers: [{name: shop, image: chancery-testbed/echo, env: [{name: VERSION, value: %[1]s}]}]}
---
apiVersion: v1
kind: Service
metadata: {name: shop, namespace: default}
spec: {selector: {app: shop}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: only-%[1]s, namespace: default}
spec: {selector: {in: %[1]s}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: %[1]s, namespace: default}
spec: {hostname: shop.example.com, prefix: /%[1]s/, service: only-%[1]s}
---
apiVersion: getambassador.io/v3alpha1
kind: Host
metadata: {name: shop, namespace: default}
spec: {hostname: shop.example.com, requestPolicy: {insecure: {action: Route}}}
`

const shopMapping = `apiVersion: getambassador.io/v3alpha1
kind: Mapping
metadata: {name: shop, namespace: default}
spec: {hostname: shop.example.com, prefix: /, service: %s, timeout_ms: 60000}
`

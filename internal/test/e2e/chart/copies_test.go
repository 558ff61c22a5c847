package chart_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/e2e/load"
)

// deployToBoth applies good, bad and reverted changes of an HTTPRoute to two clusters, in either order, while their Gateway
// changes too. The second cluster gets each change when the first has its verdict. The edge of east is the canary. operator
// returns the command line of an operator.
func deployToBoth(t *testing.T, clusters map[string]*gateway, operator func(arguments string) *exec.Cmd) {
	output := func(arguments string, wantCode int) string {
		t.Helper()
		out, err := operator(arguments).CombinedOutput()
		code := 0
		if exit := new(exec.ExitError); errors.As(err, &exit) {
			code = exit.ExitCode()
		} else if err != nil {
			t.Fatal(err)
		}
		if code != wantCode {
			t.Fatalf("chancery %s ends with %d, want %d: %s", arguments, code, wantCode, out)
		}
		return string(out)
	}
	const served, held = 0, 5
	deploy := func(cluster, document string, wantCode int) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "web.yaml")
		if err := os.WriteFile(file, []byte(document), 0o600); err != nil {
			t.Fatal(err)
		}
		clusters[cluster].Apply(t, document)
		output("wait -f "+file+" --cluster "+cluster+" --timeout "+Patience.String(), wantCode)
	}
	rollouts := func() int {
		return strings.Count(output("history --fleet all --type rollout --limit 500", 0), " begins ")
	}
	expectRollouts := func(before, want int) {
		t.Helper()
		if got := rollouts() - before; got != want {
			t.Errorf("the change took %d rollouts, want %d", got, want)
		}
	}

	for _, s := range clusters {
		s.Apply(t, fmt.Sprintf(podsIn, "east"), fmt.Sprintf(podsIn, "west"), fmt.Sprintf(podsIn, "nowhere"))
	}
	targets := map[string]load.Target{"east": clusters["east"].reach("default", "east"), "west": clusters["west"].reach("default", "west")}
	web := load.Route{Name: "web", Host: "web.example.com", Path: "/"}
	canary, last := load.Start(t, targets["east"], 30, 2, web), load.Start(t, targets["west"], 10, 1, web)
	defer canary.Halt()
	answeredBy := func(backend string) {
		t.Helper()
		for _, target := range targets {
			if err := load.Get(target, load.Route{Host: web.Host, Path: web.Path, Expect: []string{backend}}).Err; err != nil {
				t.Error(err)
			}
		}
	}
	const secondHost = "www.example.com"
	secondHostAnswers := func(want int) {
		t.Helper()
		for name, target := range targets {
			if o := load.Get(target, load.Route{Host: secondHost, Path: web.Path}); o.Status != want {
				t.Errorf("%s in %s has %s, want status %d", secondHost, name, o.Answer(), want)
			}
		}
	}

	for round, order := range [][2]string{{"west", "east"}, {"east", "west"}} {
		good, before := fmt.Sprintf(webRoute, web.Host, order[0]), rollouts()
		for _, cluster := range order {
			deploy(cluster, good, served)
			answeredBy(order[0])
		}
		expectRollouts(before, []int{2, 1}[round]) // the route had no hostnames at first, so it drops requests

		before = rollouts()
		bad := fmt.Sprintf(webRoute, web.Host, "nowhere")
		deploy(order[0], bad, held)
		output("wait --fleet all --namespace default --timeout "+Patience.String(), held) // until the canary has the good version again
		sent := canary.Sent()
		deploy(order[1], bad, held)
		for _, cluster := range order {
			deploy(cluster, fmt.Sprintf(allowingGateway, "All"), served)
			canary.More(30)
		}
		for _, cluster := range order {
			deploy(cluster, good, served)
			answeredBy(order[0])
		}
		expectRollouts(before, 1)
		for _, o := range canary.From(sent) {
			if o.Err != nil {
				t.Fatalf("the held version has answered: %s", o.Answer())
			}
		}

		before = rollouts()
		for _, cluster := range order {
			deploy(cluster, fmt.Sprintf(webRoute, web.Host+", "+secondHost, order[1]), served)
			answeredBy(order[1])
			secondHostAnswers(http.StatusOK)
		}
		expectRollouts(before, 1)

		// The revert drops a hostname. That ends in a second rollout, when the last copy has dropped it.
		before = rollouts()
		for i, cluster := range order {
			deploy(cluster, fmt.Sprintf(allowingGateway, "Same"), served)
			deploy(cluster, good, served)
			answeredBy(order[0])
			secondHostAnswers([]int{http.StatusOK, http.StatusNotFound}[i])
		}
		expectRollouts(before, 2)
	}
	last.Stop()
}

// podsIn is a Service with the pods of the application shop in one cluster.
const podsIn = `apiVersion: v1
kind: Service
metadata: {name: in-%[1]s, namespace: default}
spec: {selector: {in: %[1]s}, ports: [{port: 80, targetPort: 8080}]}
`

const webRoute = `apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: default}
spec: {parentRefs: [{name: web}], hostnames: [%s], rules: [{backendRefs: [{name: in-%s, port: 80}]}]}
`

const allowingGateway = `apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: web, namespace: default}
spec: {gatewayClassName: chancery, listeners: [{name: http, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: %s}}}]}
`

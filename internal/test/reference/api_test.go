package reference_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/internal/test/repo"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// answers is what a running install says about itself.
type answers struct{ openAPI, metrics []byte }

// ask starts an install without objects, and asks it.
func ask(t *testing.T) answers {
	t.Helper()
	data, err := os.MkdirTemp("", "ref") //nolint:usetesting // t.TempDir is too long for the path of a socket
	must(t, err)
	metrics := fmt.Sprint("127.0.0.1:", testbed.FreePort(t, "127.0.0.1"))
	cmd := exec.Command(testbed.Chancery(t), "serve", "--data", data, "--cluster", "home=dir:"+t.TempDir(),
		"--api", "127.0.0.1:0", "--metrics", metrics, "--xds", "", "--probes", "")
	cmd.Stderr = t.Output()
	must(t, cmd.Start())
	defer func() {
		must(t, errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait(), os.RemoveAll(data)))
	}()
	deadline := time.Now().Add(2 * time.Minute)
	for now := range time.Tick(100 * time.Millisecond) {
		var a answers
		if a, err = tryAsk(filepath.Join(data, "client.yaml"), metrics); err == nil {
			return a
		}
		if now.After(deadline) {
			break
		}
	}
	t.Fatal(err)
	return answers{}
}

func tryAsk(clientFile, metrics string) (a answers, err error) {
	config, err := pki.ReadClientConfig(clientFile)
	if err != nil {
		return a, err
	}
	tlsConfig, err := config.TLS()
	if err != nil {
		return a, err
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}, Timeout: time.Minute}
	get := func(url string) ([]byte, error) {
		response, err := client.Get(url)
		if err != nil {
			return nil, err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return nil, fmt.Errorf("%s: %s", url, response.Status)
		}
		return io.ReadAll(response.Body)
	}
	if a.openAPI, err = get(config.Server + "/openapi.json"); err != nil {
		return a, err
	}
	a.metrics, err = get("http://" + metrics + "/metrics")
	return a, err
}

type operation struct {
	Summary, Description string
	Parameters           []struct {
		Name, In, Description string
		Required              bool
		Schema                *schema
	}
	RequestBody *content
	Responses   map[string]content
}

type content struct {
	Content map[string]struct{ Schema *schema }
}

// describe names the type of a body, or its media type if it has no schema of its own.
func (c content) describe() string {
	var names []string
	for _, media := range slices.Sorted(maps.Keys(c.Content)) {
		if s := c.Content[media].Schema; s != nil && media == "application/json" {
			names = append(names, s.typeName())
		} else {
			names = append(names, code(media))
		}
	}
	return strings.Join(names, " or ")
}

// usualParameters describes the parameters whose name says it all, and which the document does not describe.
var usualParameters = map[string]string{
	"cluster": "name of the cluster", "fleet": "name of the fleet", "namespace": "namespace of the objects",
	"kind": "kind of the object", "name": "name of the object", "state": "state of the objects",
	"id": "its id, as in the list", "revision": "number of the revision", "type": "type of the resources", "of": "what to list",
	"older": "size of the older ledger", "newer": "size of the newer ledger",
}

func writeOperation(t *testing.T, p *page, name string, op operation) {
	t.Helper()
	if op.Summary == "" {
		t.Errorf("%s has no summary", name)
	}
	p.textf("### %s", name)
	p.textf("%s %s", prose(sentence(op.Summary)), prose(op.Description))
	var rows [][]string
	for _, parameter := range op.Parameters {
		meaning, typeName := cmp.Or(parameter.Description, usualParameters[parameter.Name]), parameter.Schema.typeName()
		if meaning == "" {
			t.Errorf("the parameter %s of %s has no description", parameter.Name, name)
		}
		if parameter.Required {
			typeName += " (required)"
		}
		rows = append(rows, []string{code(parameter.Name), parameter.In, typeName, prose(meaning)})
	}
	p.table(rows, "Parameter", "In", "Type", "Meaning")
	var bodies []string
	if op.RequestBody != nil {
		bodies = append(bodies, "Request: "+op.RequestBody.describe()+".")
	}
	if answer := op.Responses["200"].describe(); answer != "" {
		bodies = append(bodies, "Response: "+answer+".")
	}
	p.textf("%s", strings.Join(bodies, " "))
}

func TestHTTPAPI(t *testing.T) {
	t.Parallel()
	var document struct {
		Paths      map[string]map[string]operation
		Components struct{ Schemas map[string]*schema }
	}
	must(t, json.Unmarshal(ask(t).openAPI, &document))
	p := newPage("HTTP API", `
Look up the [operations](#operations) of the hub's API and the [types](#types) of their bodies. [The API](api.md) has
examples, and the rules that all operations share. A request that fails is answered with an [ErrorModel](#errormodel).`,
		"the OpenAPI document that the hub serves at `/openapi.json`")

	var index [][]string
	var operations page
	for _, path := range slices.Sorted(maps.Keys(document.Paths)) {
		for _, method := range slices.Sorted(maps.Keys(document.Paths[path])) {
			name, op := strings.ToUpper(method)+" "+path, document.Paths[path][method]
			index = append(index, []string{fmt.Sprintf("[%s](#%s)", code(name), repo.Anchor(name)), prose(op.Summary)})
			writeOperation(t, &operations, name, op)
		}
	}
	p.textf("## Operations")
	p.table(index, "Operation", "Purpose")
	p.WriteString(operations.String())

	descriptions := readLines(t, "internal/test/reference/testdata/fields.txt")
	p.textf("## Types")
	for _, name := range slices.Sorted(maps.Keys(document.Components.Schemas)) {
		s := document.Components.Schemas[name]
		var rows [][]string
		for _, field := range slices.Sorted(maps.Keys(s.Properties)) {
			f := s.Properties[field]
			f.Description = cmp.Or(f.Description, descriptions[name+"."+field], descriptions[field])
			if f.Description == "" {
				t.Errorf("%s.%s has no description; give it a doc tag", name, field)
			}
			rows = append(rows, s.row("", field))
		}
		p.textf("### %s", name)
		p.table(rows, "Field", "Type", "Meaning")
	}
	p.check(t, "http-api.md")
}

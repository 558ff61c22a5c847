// Package standalone compiles Kubernetes YAML to an Envoy bootstrap without a running install.
// `chancery compile` uses it.
//
// Objects take the same path as in an install: they are read and normalised by package collector,
// compiled by package projector, completed with live data, and written by projector/write/envoy. An
// invalid object in the input affects no other. The caller writes the output and the reports.
package standalone

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/collector"
	"github.com/chancery-dev/chancery/collector/dir"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/apis"
	"github.com/chancery-dev/chancery/projector/compile"
	"github.com/chancery-dev/chancery/projector/write/envoy"
	"github.com/chancery-dev/chancery/projector/write/ir"
	"github.com/chancery-dev/chancery/xds/live"
)

// Input has the objects of a cluster. It may have private keys.
type Input struct {
	Cluster ledger.ClusterName
	// Findings lists what could not be read.
	Findings []ledger.ClusterFinding

	objects []*projector.Object
	live    []live.Object
	others  []ledger.ObjectKey // of kinds that nothing reads
	// onlyLive counts the objects that only live data reads, such as EndpointSlices.
	onlyLive int
	places   map[ledger.ObjectKey]place
	unread   []unread // the same as Findings
	stdin    []byte
	handover *Handover // nil unless the objects were read as handed over
}

// Empty reports whether the input has nothing at all, not even something that cannot be read.
func (in *Input) Empty() bool {
	return len(in.objects)+len(in.others)+in.onlyLive+len(in.unread) == 0
}

// Where returns the file of an object, or "" if it is in none.
func (in *Input) Where(k ledger.ObjectKey) string { return in.places[k].file }

// At returns the place at which an object begins. It reads the object's file again.
func (in *Input) At(k ledger.ObjectKey) Location { return newLocator(in).find(k, "") }

// digestKey digests the values of Secrets: nothing offline compares them with
// those of an install.
var digestKey = bytes.Repeat([]byte{1}, 32)

// Read reads files, directories, and standard input for "-". If an object occurs twice, the first
// one counts, and there is a finding. The error is for a path that cannot be read at all.
func Read(paths []string, stdin io.Reader, cluster ledger.ClusterName) (*Input, error) {
	in, objects, err := parse(paths, stdin, cluster)
	if err != nil {
		return nil, err
	}
	return in, in.normalise(objects)
}

// ReadHandedOver is Read for the files and for further objects, as they are after HandOver.
func ReadHandedOver(paths []string, stdin io.Reader, further []map[string]any, cluster ledger.ClusterName) (*Input, error) {
	in, objects, err := parse(paths, stdin, cluster)
	if err != nil {
		return nil, err
	}
	var all []map[string]any
	for _, o := range objects {
		all = append(all, o.Raw)
	}
	all, handover := HandOver(append(all, further...))
	for _, o := range all[len(objects):] {
		raw, err := json.Marshal(o)
		if err != nil {
			return nil, err
		}
		objects = append(objects, dir.Parse("", raw).Objects...)
	}
	in.handover = &handover
	return in, in.normalise(objects)
}

// parse returns an input that has only the problems of the files, and their objects.
func parse(paths []string, stdin io.Reader, cluster ledger.ClusterName) (in *Input, objects []*dir.Object, err error) {
	if err := cluster.Validate(); err != nil {
		return nil, nil, err
	}
	in = &Input{Cluster: cluster, places: map[ledger.ObjectKey]place{}}
	for _, path := range paths {
		contents, prefix, err := in.read(path, stdin)
		if err != nil {
			return nil, nil, err
		}
		for _, p := range contents.Problems {
			code := projector.CodeMalformed
			if p.Duplicate {
				code = projector.CodeDuplicate
			}
			p.File = join(prefix, p.File)
			in.refuse(p, code)
		}
		for _, o := range contents.Objects {
			o.Where = join(prefix, o.Where)
		}
		objects = append(objects, contents.Objects...)
	}
	return in, objects, nil
}

// normalise adds objects to the input.
func (in *Input) normalise(objects []*dir.Object) error {
	seen := map[dir.ID]string{}
	n := collector.Normaliser{Cluster: in.Cluster, DigestKey: digestKey}
	var keys []ledger.ObjectKey
	var raws [][]byte
	var configMaps []*collector.Object // that count only if something refers to them
	referenced := map[ledger.ObjectKey]bool{}
	for _, o := range objects {
		where, key := o.Where, in.keyOf(o.ID)
		if first, twice := seen[o.ID]; twice {
			in.refuse(dir.Duplicate(o, first), projector.CodeDuplicate)
			continue
		}
		seen[o.ID] = where
		raw, err := json.Marshal(o.Raw)
		if err != nil {
			return fmt.Errorf("%s: %w", where, err)
		}
		in.live = append(in.live, live.NewObject(o.ID.Kind, o.ID.Namespace, o.ID.Name, raw))
		normal, err := n.Normalise(o.Raw, where, o.Owner)
		switch {
		case err != nil:
			code := projector.CodeMalformed
			if errors.As(err, new(collector.KindError)) {
				code = projector.CodeKind
			}
			in.refuse(dir.Problem{File: o.Where, Document: o.Document, Object: o.ID, Message: err.Error()}, code)
		case normal == nil && live.Reads(o.ID.Kind):
			in.onlyLive++
		case normal == nil:
			in.others = append(in.others, key)
			in.places[key] = place{where, o.Document}
		case key.Kind == collector.ConfigMapKind.Kind:
			configMaps = append(configMaps, normal)
			in.places[key] = place{where, o.Document}
		default:
			for _, k := range normal.SecretRefs {
				referenced[k] = true
			}
			keys, raws = append(keys, normal.Key), append(raws, normal.Data)
			in.places[normal.Key] = place{where, o.Document}
			for _, e := range normal.Embedded {
				keys, raws = append(keys, e.Key), append(raws, e.Data)
				in.places[e.Key] = place{where, o.Document}
			}
		}
	}
	for _, o := range configMaps {
		// One with certificates may be referred to from the cluster, to which plan compares these files.
		if referenced[o.Key] || bytes.Contains(o.Data, []byte("BEGIN CERTIFICATE")) {
			keys, raws = append(keys, o.Key), append(raws, o.Data)
		} else {
			in.others = append(in.others, o.Key)
		}
	}
	in.objects = compile.Objects(keys, raws)
	return nil
}

func (in *Input) keyOf(id dir.ID) ledger.ObjectKey {
	return ledger.ObjectKey{Cluster: in.Cluster, Group: id.Group, Kind: id.Kind, Namespace: id.Namespace, Name: id.Name}
}

// refuse records a problem with a file.
func (in *Input) refuse(p dir.Problem, code projector.Code) {
	u := unread{Problem: p, code: code}
	if p.Object != (dir.ID{}) {
		u.key = in.keyOf(p.Object)
	}
	in.unread = append(in.unread, u)
	in.Findings = append(in.Findings, p.Finding())
}

func join(prefix, where string) string {
	if prefix == "" {
		return where
	}
	return filepath.ToSlash(filepath.Join(prefix, filepath.FromSlash(where)))
}

func (in *Input) read(path string, stdin io.Reader) (dir.Contents, string, error) {
	if path == "-" {
		b, err := io.ReadAll(io.LimitReader(stdin, dir.MaxFileBytes+1))
		if err != nil {
			return dir.Contents{}, "", fmt.Errorf("read standard input: %w", err)
		}
		in.stdin = b
		return dir.Parse("-", b), "", nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return dir.Contents{}, "", fmt.Errorf("%w; name a file, a directory, or - for standard input", err)
	}
	if info.IsDir() {
		c, err := dir.Read(path)
		return c, path, err
	}
	f, err := os.Open(path)
	if err != nil {
		return dir.Contents{}, "", err
	}
	b, err := io.ReadAll(io.LimitReader(f, dir.MaxFileBytes+1))
	if err = errors.Join(err, f.Close()); err != nil {
		return dir.Contents{}, "", fmt.Errorf("read %s: %w", path, err)
	}
	return dir.Parse(filepath.ToSlash(path), b), "", nil
}

// Compiled is the result of compiling an input.
type Compiled struct {
	Result   projector.Result
	Reports  []projector.ObjectReport // reports on all objects, in order
	Problems []envoy.Problem          // from our own reference check
	// Live lists problems with endpoints and certificates.
	Live []live.Problem

	compiler  Compiler
	settings  projector.Settings
	endpoints map[string]ir.Endpoints
	secrets   map[string]ir.Secret
}

// Compile compiles an input. now is the time at which certificates must be valid. Files may be for a cluster that
// is a directory, or for a Kubernetes cluster: upstreams that only a directory may have are accepted with a
// warning.
func Compile(in *Input, settings projector.Settings, now time.Time) (*Compiled, error) {
	out := full(in, settings)
	if local := out.localUpstreams(); len(local) > 0 && !slices.Contains(settings.Directories, in.Cluster) {
		settings.Directories = append(slices.Clone(settings.Directories), in.Cluster)
		out = full(in, settings)
		out.warnOfLocal(local)
	}
	out.settings = settings
	out.endpoints, out.secrets = map[string]ir.Endpoints{}, map[string]ir.Secret{}
	needs, err := live.NeedsOf(out.Result.Snapshot)
	if err != nil {
		return nil, err
	}
	data := live.NewData()
	data.SetNeeds(needs)
	data.SetObjects(in.Cluster, in.live, false)
	for _, s := range data.WantedConsul() {
		data.ApplyConsul(live.ConsulChange{Service: s, Why: "Consul is not queried without an edge", Remedy: "serve it with an edge"})
	}
	answers := data.Answers(now)
	out.Live = answers.Problems
	for name, e := range answers.Endpoints {
		out.endpoints[name] = e.Endpoints
	}
	for name, s := range answers.Secrets {
		out.secrets[name] = s.Reveal()
	}
	return out, nil
}

func full(in *Input, settings projector.Settings) *Compiled {
	return Of(compile.Full(apis.All, settings, slices.Values(in.objects), projector.Overlay{}))
}

// localUpstreams returns the errors about addresses that are local to Envoys.
func (c *Compiled) localUpstreams() map[ledger.ObjectKey][]projector.Finding {
	out := map[ledger.ObjectKey][]projector.Finding{}
	for _, r := range c.Reports {
		for _, f := range r.Findings {
			if f.Code == projector.CodeAddress && f.Severity == projector.Error {
				out[r.Object] = append(out[r.Object], f)
			}
		}
	}
	return out
}

// warnOfLocal makes warnings of errors that are none any more.
func (c *Compiled) warnOfLocal(errors map[ledger.ObjectKey][]projector.Finding) {
	for i, r := range c.Reports {
		for _, f := range errors[r.Object] {
			if slices.ContainsFunc(r.Findings, func(g projector.Finding) bool { return g.Path == f.Path && g.Message == f.Message }) {
				continue
			}
			f.Severity, f.Message = projector.Warning, "this upstream is allowed only in clusters that are directories: "+f.Message
			c.Reports[i].Findings = append(slices.Clip(c.Reports[i].Findings), f)
		}
	}
}

// Compiler provides reports on objects.
type Compiler interface {
	Reports() iter.Seq[projector.ObjectReport]
	Sources(t projector.ResourceType, name string) []ledger.ObjectKey
}

// Of returns the result of a compiler for objects that are not in files, such as those of a past
// moment. Endpoints and certificates are unknown.
func Of(result projector.Result, compiler Compiler) *Compiled {
	return &Compiled{
		Result: result, Reports: slices.Collect(compiler.Reports()), Problems: envoy.Check(result.Snapshot), compiler: compiler,
	}
}

// Static returns a complete bootstrap that needs no control plane. It has private keys. A missing
// certificate is an error.
func (c *Compiled) Static(o envoy.StaticOptions) ([]byte, error) {
	b, err := envoy.BootstrapStatic(c.Result.Snapshot, c.endpoints, c.secrets, o)
	if err != nil && len(c.Live) > 0 {
		var all []string
		for _, p := range c.Live {
			all = append(all, p.String())
		}
		err = fmt.Errorf("%w; %s", err, strings.Join(all, "; "))
	}
	return b, err
}

// Errors returns the number of errors: findings of severity error, unreadable documents, and
// problems found by the reference check.
func (c *Compiled) Errors(in *Input) int {
	n := len(in.Findings) + len(c.Problems)
	return n + errorsIn(c.Reports)
}

func errorsIn(reports []projector.ObjectReport) (n int) {
	for _, r := range reports {
		for _, f := range r.Findings {
			if f.Severity == projector.Error {
				n++
			}
		}
	}
	return n
}

// Resource is one resource of a snapshot, for display.
type Resource struct {
	Name    string             `json:"name"`
	Version ledger.Digest      `json:"version"`
	Sources []ledger.ObjectKey `json:"sources,omitempty"`
	Body    json.RawMessage    `json:"body"`
}

// Document is the result of a compile for people and programs. It has no secrets.
type Document struct {
	Fingerprint projector.Fingerprint    `json:"fingerprint"`
	Routes      int                      `json:"routes"`
	Resources   map[string][]Resource    `json:"resources"`
	Reports     []projector.ObjectReport `json:"reports"`
	Findings    []ledger.ClusterFinding  `json:"findings,omitempty"`
	Problems    []string                 `json:"problems,omitempty"`
}

// Errors returns the number of errors: findings of severity error, unreadable documents, and other
// problems.
func (d Document) Errors() int { return len(d.Findings) + len(d.Problems) + errorsIn(d.Reports) }

// Document returns the result as a document: resources by type, with the objects that they come
// from, and the reports.
func (c *Compiled) Document(in *Input) (Document, error) {
	d := Document{
		Fingerprint: c.Result.Snapshot.Fingerprint(), Routes: c.Result.Routes, Resources: map[string][]Resource{},
		Reports: c.Reports, Findings: in.Findings,
	}
	for _, p := range c.Problems {
		d.Problems = append(d.Problems, p.String())
	}
	for _, p := range c.Live {
		d.Problems = append(d.Problems, p.String())
	}
	for _, t := range projector.ResourceTypes {
		list := []Resource{}
		for r := range c.Result.Snapshot.All(t) {
			b, err := envoy.ToJSON(r, t)
			if err != nil {
				return d, fmt.Errorf("%s %s: %w", t, r.Name, err)
			}
			list = append(list, Resource{Name: r.Name, Version: r.Version, Sources: c.compiler.Sources(t, r.Name), Body: b})
		}
		slices.SortFunc(list, func(a, b Resource) int { return strings.Compare(a.Name, b.Name) })
		d.Resources[t.String()] = list
	}
	return d, nil
}

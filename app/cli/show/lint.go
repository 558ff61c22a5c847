package show

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/projector"
)

// SARIF is the exchange format of code scanners. It is only for findings in files.
const SARIF Format = "sarif"

// LintReport has the findings about files.
type LintReport struct {
	standalone.Tally
	Errors   int           `json:"errors"`
	Warnings int           `json:"warnings"`
	Infos    int           `json:"infos"`
	Findings []LintFinding `json:"findings"`
	// NotServed are the ignored objects by reason.
	NotServed []LintIgnored `json:"notServed"`
	// Verdict is set for a move from ingress-nginx.
	Verdict *standalone.Verdict `json:"verdict,omitempty"`
}

// LintIgnored lists objects that are not served, all for the same reason.
type LintIgnored struct {
	Why     string   `json:"why"`
	Objects []string `json:"objects"` // with their places
}

// IgnoredOf returns ignored objects as they are shown.
func IgnoredOf(groups []standalone.Ignored) []LintIgnored {
	out := make([]LintIgnored, len(groups))
	for i, g := range groups {
		out[i].Why = g.Why
		for _, o := range g.Objects {
			out[i].Objects = append(out[i].Objects, o.String()+" "+o.Object.String())
		}
	}
	return out
}

// maxIgnored is how many ignored objects are named for one reason.
const maxIgnored = 10

// IgnoredText writes which objects are ignored, and why.
func IgnoredText(b *strings.Builder, groups []LintIgnored) {
	for _, g := range groups {
		fmt.Fprintf(b, "%s ignored: %s\n", count(len(g.Objects), "object"), Clean(g.Why))
		for _, o := range g.Objects[:min(len(g.Objects), maxIgnored)] {
			b.WriteString("    " + Clean(o) + "\n")
		}
		if more := len(g.Objects) - maxIgnored; more > 0 {
			fmt.Fprintf(b, "    and %d more\n", more)
		}
	}
}

// TallyText summarises the states of objects in one line.
func TallyText(t standalone.Tally) string {
	s := fmt.Sprintf("%s: %d served", count(t.Served+t.Unreached+t.Ignored+t.Wrong, "object"), t.Served)
	if t.Unreached > 0 {
		s += fmt.Sprintf(", %d that no request reaches", t.Unreached)
	}
	return s + fmt.Sprintf(", %d ignored, %d wrong", t.Ignored, t.Wrong)
}

// LintFinding is a finding about a place in a file.
type LintFinding struct {
	File     string `json:"file,omitempty"`
	Line     int    `json:"line,omitempty"`   // from 1
	Column   int    `json:"column,omitempty"` // in characters, from 1
	Code     string `json:"code"`
	Severity string `json:"severity"` // error, warning or info
	Object   string `json:"object,omitempty"`
	Path     string `json:"path,omitempty"`
	Message  string `json:"message"`
	Title    string `json:"title"`  // title of the code
	Remedy   string `json:"remedy"` // what to do about it
	// Other is the other object concerned, if any, with its place if it is in a file.
	Other       string `json:"other,omitempty"`
	OtherFile   string `json:"otherFile,omitempty"`
	OtherLine   int    `json:"otherLine,omitempty"`
	OtherColumn int    `json:"otherColumn,omitempty"`
}

// Add appends a finding and counts it.
func (r *LintReport) Add(f LintFinding) {
	r.Findings = append(r.Findings, f)
	switch f.Severity {
	case "error":
		r.Errors++
	case "warning":
		r.Warnings++
	default:
		r.Infos++
	}
}

// Lint writes a report in any format, SARIF included. build is the version of
// the program, for SARIF.
func Lint(w io.Writer, r LintReport, build string, o Options) error {
	if r.Findings == nil {
		r.Findings = []LintFinding{}
	}
	if r.NotServed == nil {
		r.NotServed = []LintIgnored{}
	}
	if o.Format == SARIF {
		return sarif(w, r, build)
	}
	var names []string
	for _, f := range r.Findings {
		names = append(names, position(f.File, f.Line, f.Column)+" "+f.Code)
	}
	err := view{kind: "LintReport", data: r, names: names, text: func(b *strings.Builder) {
		for _, f := range r.Findings {
			lintText(b, f, o)
		}
		IgnoredText(b, r.NotServed)
		if r.Verdict != nil {
			verdictText(b, r.Verdict)
		}
	}}.write(w, o)
	if err == nil && o.Talk != nil && o.Format.ForPeople() {
		_, err = fmt.Fprintf(o.Talk, "%s; %s, %s, %s\n", TallyText(r.Tally), count(r.Errors, "error"), count(r.Warnings, "warning"), count(r.Infos, "note"))
	}
	return err
}

func lintText(b *strings.Builder, f LintFinding, o Options) {
	if f.File != "" {
		b.WriteString(Clean(position(f.File, f.Line, f.Column)) + ": ")
	}
	b.WriteString(o.colour(f.Severity) + " " + f.Code)
	for _, part := range []string{f.Object, f.Path} {
		if part != "" {
			b.WriteString(" " + Clean(part))
		}
	}
	b.WriteString("\n    " + Clean(f.Message) + "\n")
	if f.Other != "" {
		b.WriteString("    other: " + Clean(f.Other))
		if f.OtherFile != "" {
			b.WriteString(" (" + Clean(position(f.OtherFile, f.OtherLine, 0)) + ")")
		}
		b.WriteByte('\n')
	}
	remedyText(b, "    ", projector.Code(f.Code), f.Remedy)
}

// position writes file:line:column as far as it is known.
func position(file string, line, column int) string {
	s := cmp.Or(file, "-")
	if line > 0 {
		s += fmt.Sprintf(":%d", line)
		if column > 0 {
			s += fmt.Sprintf(":%d", column)
		}
	}
	return s
}

// What follows is SARIF 2.1.0 (OASIS), as far as it is written.
type sarifLog struct {
	Schema  string     `json:"$schema"`
	Version string     `json:"version"`
	Runs    []sarifRun `json:"runs"`
}

type sarifRun struct {
	Tool       sarifTool     `json:"tool"`
	ColumnKind string        `json:"columnKind"`
	Results    []sarifResult `json:"results"`
}

type sarifTool struct {
	Driver sarifDriver `json:"driver"`
}

type sarifDriver struct {
	Name    string      `json:"name"`
	Version string      `json:"version,omitempty"`
	Rules   []sarifRule `json:"rules"`
}

type sarifRule struct {
	ID               string    `json:"id"`
	ShortDescription sarifText `json:"shortDescription"`
	Help             sarifText `json:"help"`
}

type sarifText struct {
	Text string `json:"text"`
}

type sarifResult struct {
	RuleID           string          `json:"ruleId"`
	RuleIndex        int             `json:"ruleIndex"`
	Level            string          `json:"level"`
	Message          sarifText       `json:"message"`
	Locations        []sarifLocation `json:"locations,omitempty"`
	RelatedLocations []sarifLocation `json:"relatedLocations,omitempty"`
}

type sarifLocation struct {
	ID               *int           `json:"id,omitempty"`
	PhysicalLocation *sarifPhysical `json:"physicalLocation,omitempty"`
	LogicalLocations []sarifLogical `json:"logicalLocations,omitempty"`
	Message          *sarifText     `json:"message,omitempty"`
}

type sarifPhysical struct {
	ArtifactLocation sarifArtifact `json:"artifactLocation"`
	Region           *sarifRegion  `json:"region,omitempty"`
}

type sarifArtifact struct {
	URI string `json:"uri"`
}

type sarifRegion struct {
	StartLine   int `json:"startLine"`
	StartColumn int `json:"startColumn,omitempty"`
}

type sarifLogical struct {
	FullyQualifiedName string `json:"fullyQualifiedName"`
}

func sarif(w io.Writer, r LintReport, build string) error {
	rules := []sarifRule{}
	for _, f := range r.Findings {
		rules = append(rules, sarifRule{f.Code, sarifText{f.Title}, sarifText{f.Remedy}})
	}
	slices.SortFunc(rules, func(a, b sarifRule) int { return strings.Compare(a.ID, b.ID) })
	rules = slices.CompactFunc(rules, func(a, b sarifRule) bool { return a.ID == b.ID })
	run := sarifRun{
		Tool: sarifTool{sarifDriver{Name: "chancery", Version: build, Rules: rules}}, ColumnKind: "unicodeCodePoints", Results: []sarifResult{},
	}
	for _, f := range r.Findings {
		result := sarifResult{
			RuleID: f.Code, RuleIndex: slices.IndexFunc(rules, func(r sarifRule) bool { return r.ID == f.Code }),
			Level: f.Severity, Message: sarifText{f.Message},
		}
		if f.Severity == "info" {
			result.Level = "note"
		}
		object := f.Object
		if object != "" && f.Path != "" {
			object += " " + f.Path
		}
		if at, ok := location(f.File, f.Line, f.Column, object); ok {
			result.Locations = []sarifLocation{at}
		}
		if f.Other != "" {
			if at, ok := location(f.OtherFile, f.OtherLine, f.OtherColumn, f.Other); ok {
				id := 0
				at.ID, at.Message = &id, &sarifText{f.Other}
				result.RelatedLocations = []sarifLocation{at}
			}
		}
		run.Results = append(run.Results, result)
	}
	b, err := json.MarshalIndent(sarifLog{Schema: "https://json.schemastore.org/sarif-2.1.0.json", Version: "2.1.0", Runs: []sarifRun{run}}, "", "  ")
	if err != nil {
		return err
	}
	_, err = w.Write(append(escapeControls(b), '\n'))
	return err
}

// location is not ok if nothing is known. Standard input has no address.
func location(file string, line, column int, object string) (sarifLocation, bool) {
	var at sarifLocation
	if file != "" && file != "-" {
		u := url.URL{Path: path.Clean(file)}
		if path.IsAbs(file) {
			u.Scheme = "file"
		}
		at.PhysicalLocation = &sarifPhysical{ArtifactLocation: sarifArtifact{URI: u.String()}}
		if line > 0 {
			at.PhysicalLocation.Region = &sarifRegion{StartLine: line, StartColumn: column}
		}
	}
	if object != "" {
		at.LogicalLocations = []sarifLogical{{object}}
	}
	return at, at.PhysicalLocation != nil || len(at.LogicalLocations) > 0
}

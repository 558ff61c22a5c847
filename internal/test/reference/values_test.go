package reference_test

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// usualValues describes the values that mean the same in every chart, and need no comment in values.yaml.
var usualValues = map[string]string{
	"affinity":                  "Affinity of the pods.",
	"annotations":               "Annotations of the Service.",
	"env":                       "Further environment variables of the container.",
	"imagePullSecrets":          "Secrets with which all pods pull their images.",
	"initContainers":            "Further init containers.",
	"nodeSelector":              "Node selector of the pods.",
	"podAnnotations":            "Further annotations of the pods.",
	"podLabels":                 "Further labels of the pods.",
	"priorityClassName":         "Priority class of the pods.",
	"pullPolicy":                "When the image is pulled.",
	"repository":                "Repository of the image.",
	"resources":                 "Requests and limits of the container.",
	"sidecars":                  "Further containers.",
	"tolerations":               "Tolerations of the pods.",
	"topologySpreadConstraints": "How the pods are spread.",
	"volumes":                   "Further volumes of the pods.",

	"type":                     "Type of the Service.",
	"externalIPs":              "As in a Service.",
	"loadBalancerClass":        "As in a Service.",
	"loadBalancerIP":           "As in a Service.",
	"loadBalancerSourceRanges": "As in a Service.",
	"sessionAffinity":          "As in a Service.",
}

// valuesWriter writes the rows of values.
type valuesWriter struct {
	t    *testing.T
	root *schema
}

// resolve follows the references of a schema and of its items.
func (w valuesWriter) resolve(s *schema) *schema {
	if name, ok := strings.CutPrefix(s.Ref, "#/definitions/"); ok {
		s = w.root.Definitions[name]
	}
	if name, ok := strings.CutPrefix(s.Ref, "#/properties/"); ok {
		s = w.root.Properties[name]
	}
	if s.Items != nil {
		s.Items = w.resolve(s.Items)
	}
	return s
}

// comment returns the paragraph above a key and the comment beside it.
func comment(key, value *yaml.Node) string {
	paragraphs := strings.Split(key.HeadComment, "\n\n")
	var sentences []string
	for _, c := range []string{paragraphs[len(paragraphs)-1], key.LineComment, value.LineComment} {
		sentences = append(sentences, sentence(oneLine(strings.ReplaceAll("\n"+c, "\n#", " "))))
	}
	return prose(oneLine(strings.Join(sentences, " ")))
}

func isGroup(value *yaml.Node) bool {
	return value.Kind == yaml.MappingNode && value.Style != yaml.FlowStyle
}

// rows returns the rows of a value. A group, which is a mapping in block style, has one for each value in it,
// and for those that only the schema has.
func (w valuesWriter) rows(path string, parent *schema, key, value *yaml.Node) [][]string {
	if parent.Properties[key.Value] == nil {
		w.t.Fatalf("values.schema.json lacks %s", path)
	}
	s := w.resolve(parent.Properties[key.Value])
	if !isGroup(value) {
		meaning := cmp.Or(comment(key, value), usualValues[key.Value])
		if key.Value == "enabled" && meaning == "" {
			meaning = "Turns this on."
		}
		if meaning == "" {
			w.t.Errorf("%s has no comment in values.yaml", path)
		}
		return [][]string{{code(path), s.typeName(), w.defaultOf(value), meaning}}
	}
	var rows [][]string
	if meaning := comment(key, value); meaning != "" && path != key.Value {
		rows = append(rows, []string{code(path), "", "", meaning})
	}
	rest := maps.Clone(s.Properties)
	for pair := range slices.Chunk(value.Content, 2) {
		rows = append(rows, w.rows(path+"."+pair[0].Value, s, pair[0], pair[1])...)
		delete(rest, pair[0].Value)
	}
	for _, name := range slices.Sorted(maps.Keys(rest)) {
		rows = append(rows, w.rows(path+"."+name, s, &yaml.Node{Value: name}, &yaml.Node{})...)
	}
	return rows
}

func (w valuesWriter) defaultOf(value *yaml.Node) string {
	if value.Kind == 0 {
		return ""
	}
	flow := *value
	flow.HeadComment, flow.LineComment, flow.FootComment = "", "", ""
	if flow.Kind == yaml.SequenceNode {
		flow.Style = yaml.FlowStyle
	}
	b, err := yaml.Marshal(&flow)
	must(w.t, err)
	return code(oneLine(string(b)))
}

func TestValues(t *testing.T) {
	p := newPage("Values of the chart", `
Look up what you can set with ´--set´ or ´--values´, in ´chancery install´ or in Helm. Only the image is required, and a
misspelt value is an error. [The chart's README](../../charts/chancery/README.md) maps the values of Emissary's chart to these.`,
		"`values.yaml` and `values.schema.json` in `charts/chancery`")
	w := valuesWriter{t: t}
	must(t, json.Unmarshal(read(t, "charts/chancery/values.schema.json"), &w.root))
	var document yaml.Node
	must(t, yaml.Unmarshal(read(t, "charts/chancery/values.yaml"), &document))

	var general [][]string
	var groups page
	rest := maps.Clone(w.root.Properties)
	for pair := range slices.Chunk(document.Content[0].Content, 2) {
		key, value := pair[0], pair[1]
		delete(rest, key.Value)
		rows := w.rows(key.Value, w.root, key, value)
		if !isGroup(value) {
			general = append(general, rows...)
			continue
		}
		if comment(key, value) == "" {
			t.Errorf("%s has no comment in values.yaml", key.Value)
		}
		groups.textf("## %s", key.Value)
		groups.textf("%s", comment(key, value))
		groups.table(rows, "Value", "Type", "Default", "Meaning")
	}
	for name := range rest {
		if name != "global" && name != "chancery-crds" { // Helm adds these
			t.Errorf("values.yaml lacks %s", name)
		}
	}
	p.textf("## General")
	p.table(general, "Value", "Type", "Default", "Meaning")
	p.WriteString(groups.String())
	p.check(t, "values.md")
}

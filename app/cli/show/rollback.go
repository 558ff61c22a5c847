package show

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/federation/decision"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/projector/analyse/explain"
)

// The bounds on what a plan lists for people; -o json lists everything.
const (
	maxPlanObjects = 40
	maxPlanFields  = 12 // of one object
	maxValue       = 60 // columns of a field's value
)

// RollbackPlan writes the predicted effect of a rollback: the objects with their changes, the
// effect on what is served, and the problems.
func RollbackPlan(w io.Writer, p httpapi.RollbackPreview, o Options) error {
	var names []string
	for _, x := range p.Objects {
		names = append(names, x.Object.String())
	}
	return view{kind: "RollbackPlan", data: p, names: names, text: func(b *strings.Builder) { planText(b, p, o) }}.write(w, o)
}

func planText(b *strings.Builder, p httpapi.RollbackPreview, o Options) {
	switch {
	case p.Pin:
		fmt.Fprintf(b, "Pin fleet %s from %s to %s. This changes:\n", Clean(string(p.Fleet)), revision(p.From), point(p))
		if len(p.Objects) == 0 {
			b.WriteString("  no object that is served\n")
		}
		planned(b, p, o)
	case len(p.Objects) == 0:
		fmt.Fprintf(b, "Nothing to roll back to %s.\n", point(p))
		rollbackObjections(b, p)
		heldBack(b, p)
	default:
		fmt.Fprintf(b, "Roll back to %s. This changes:\n", point(p))
		planned(b, p, o)
	}
	if p.Pin || len(p.Objects) > 0 {
		b.WriteString("\nYour objects, endpoints and certificates stay as they are. " + rollbackEnds(p) + "\n")
	}
	for _, n := range p.Notes {
		b.WriteString("note: " + cleanMessage(n) + "\n")
	}
}

func planned(b *strings.Builder, p httpapi.RollbackPreview, o Options) {
	plannedObjects(b, p, o)
	rollbackEffect(b, p, o)
	rollbackObjections(b, p)
	heldBack(b, p)
}

// heldBack lists what is left to holds.
func heldBack(b *strings.Builder, p httpapi.RollbackPreview) {
	if len(p.Held) == 0 {
		return
	}
	b.WriteString("\nSTAYS as an existing hold serves it, from before a bad change:\n")
	for _, h := range p.Held {
		b.WriteString("  " + Clean(h.Object.String()) + "   " + Clean(h.Hold) + "\n")
	}
}

// rollbackEnds says how the hold would end.
func rollbackEnds(p httpapi.RollbackPreview) string {
	ends := "when it is released"
	if !p.Until.IsZero() {
		ends = "at " + clock(p.Until) + " UTC, or " + ends
	}
	if p.Pin {
		return "Nothing newer is served meanwhile. The hold ends " + ends + "."
	}
	return "The hold ends by itself when the source is fixed, or " + ends + "."
}

// point names the restore point of a plan.
func point(p httpapi.RollbackPreview) string {
	s := revision(p.To)
	if s == "" {
		s = fmt.Sprintf("position %d", p.Position)
	}
	if !p.ToAt.IsZero() {
		s += " (" + clock(p.ToAt) + " UTC)"
	}
	return s
}

var undoing = map[decision.What]struct{ sign, word string }{
	"changed": {"~", "changed"}, "created": {"-", "created"}, "deleted": {"+", "deleted"},
}

func plannedObjects(b *strings.Builder, p httpapi.RollbackPreview, o Options) {
	b.WriteByte('\n')
	requestsText(b, p.Requests, o)
	for i, x := range p.Objects {
		if i == maxPlanObjects {
			fmt.Fprintf(b, "and %s more; -o json --dry-run lists them\n", count(len(p.Objects)-i, "object"))
			return
		}
		how := undoing[x.What]
		fmt.Fprintf(b, "%s %s   %s", how.sign, Clean(x.Object.String()), how.word)
		if x.Position > 0 {
			if x.What == decision.WhatCreated {
				b.WriteString(", last written")
			}
			fmt.Fprintf(b, " at position %d, %s UTC", x.Position, clock(x.At))
		}
		if by := who(x.By, x.BySource); by != "" {
			b.WriteString(", by " + Clean(by))
		}
		if x.GitRevision != "" {
			b.WriteString(", Git " + Clean(gitShort(x.GitRevision)))
		}
		if x.What == "created" {
			b.WriteString("; it will no longer be served")
		}
		b.WriteByte('\n')
		if x.ServingPosition > 0 && o.Format == Wide {
			fmt.Fprintf(b, "    is served as recorded at position %d\n", x.ServingPosition)
		}
		if x.What == "changed" {
			var fields []httpapi.FieldChange
			for _, f := range x.Fields {
				fields = append(fields, httpapi.FieldChange{Path: f.Path, Bad: f.Bad, Good: f.Good})
			}
			fieldChanges(b, fields, x.More)
		}
	}
}

// fieldChanges writes the bad and the good value of each field.
func fieldChanges(b *strings.Builder, fields []httpapi.FieldChange, more int) {
	for i, f := range fields {
		if i == maxPlanFields {
			more += len(fields) - i
			break
		}
		f.Bad, f.Good = fromDifference(f.Bad, f.Good)
		fmt.Fprintf(b, "      %s   %s → %s\n", Clean(f.Path), badValue(f), value(f.Good))
	}
	if more > 0 {
		fmt.Fprintf(b, "      and %s more\n", count(more, "field"))
	}
}

// badValue writes the bad value of a field, its digest where that is all that is
// known.
func badValue(f httpapi.FieldChange) string {
	if len(f.Bad) == 0 && f.BadDigest != "" {
		return "(a long value, " + Clean(short(f.BadDigest)) + ")"
	}
	return value(f.Bad)
}

// fromDifference replaces the common beginning of two values by "…", if value would cut them before they differ.
// What is left begins with the field or the element in which they differ.
func fromDifference(a, b json.RawMessage) (json.RawMessage, json.RawMessage) {
	common := 0
	for common < min(len(a), len(b)) && a[common] == b[common] {
		common++
	}
	start := bytes.LastIndexAny(a[:common], ",{[") + 1
	if common < maxValue-1 || start == 0 {
		return a, b
	}
	return slices.Concat([]byte("…"), a[start:]), slices.Concat([]byte("…"), b[start:])
}

// value writes a field's value on one line.
func value(raw json.RawMessage) string {
	if len(raw) == 0 {
		return "(none)"
	}
	s := Clean(string(raw))
	if columnsOf(s) > maxValue {
		s = cut(s, maxValue-1) + "…"
	}
	return s
}

// rollbackEffect says what changes of what is served: in detail only where other objects are concerned, or in
// the wide format.
func rollbackEffect(b *strings.Builder, p httpapi.RollbackPreview, o Options) {
	on := fmt.Sprintf("%s with %s", count(p.Edges, "edge"), count(p.Envoys, "Envoy"))
	switch {
	case !p.Compared:
		fmt.Fprintf(b, "\nThe effect on what is served is not known; it is sent to %s.\n", on)
		return
	case p.Before == p.After:
		b.WriteString("\nWhat is served does not change.\n")
		return
	case len(p.Effect) == 0:
		fmt.Fprintf(b, "\nIt is sent to %s: %s.\n", on, withoutParts(p.Requests))
		return
	}
	effect := slices.DeleteFunc(slices.Clone(p.Effect), func(e explain.ObjectDifference) bool {
		return o.Format != Wide && (e.Object == "" || slices.ContainsFunc(p.Objects, func(x command.PlannedObject) bool { return x.Object.String() == e.Object }))
	})
	end := "."
	switch {
	case o.Format == Wide:
		end = ":"
	case len(effect) > 0:
		end = ". Effects on other objects:"
	}
	fmt.Fprintf(b, "\nIt is sent to %s%s\n", on, end)
	for i, x := range effect {
		if i == maxPlanObjects {
			fmt.Fprintf(b, "  and parts of %s more\n", count(len(effect)-i, "object"))
			return
		}
		name := x.Object
		if name == "" {
			name = "(no single object)"
		}
		b.WriteString("  " + Clean(name) + "\n")
		partsText(b, x.Parts, x.More, o)
	}
}

// rollbackObjections says what speaks against it.
func rollbackObjections(b *strings.Builder, p httpapi.RollbackPreview) {
	if len(p.Missing) > 0 {
		b.WriteString("\nMISSING: the old versions refer to something that no longer exists. That needs --force; or name only the other objects.\n")
		for _, m := range p.Missing {
			b.WriteString("  " + cleanMessage(m) + "\n")
		}
	}
	if len(p.Failed) > 0 {
		b.WriteString("\nFAILED: a gate has stopped what this would serve, and no gate judges a rollback's requests. That needs --consent.\n")
		for _, f := range p.Failed {
			b.WriteString("  " + Clean(f.String()) + "\n")
		}
	}
	if len(p.Exposes) > 0 {
		b.WriteString("\nEXPOSED: more would be reachable than now. That needs --consent.\n")
		for _, e := range p.Exposes {
			b.WriteString("  " + Clean(e.String()) + "\n")
		}
	}
	if p.Loses != "" {
		b.WriteString("\nLOST: " + cleanMessage(p.Loses) + ". That needs --consent.\n")
	}
	if len(p.Problems) > 0 {
		b.WriteString("\nNEW PROBLEMS:\n")
		for _, f := range p.Problems {
			findingText(b, f, f.Object)
		}
	}
	if p.More > 0 {
		fmt.Fprintf(b, "\nand %s more of these\n", count(p.More, "line"))
	}
	for _, x := range p.Objects {
		if x.What == "deleted" {
			b.WriteString("\nDeleted objects are served again, but still missing for others who read the source, such as external-dns.\n")
			return
		}
	}
}

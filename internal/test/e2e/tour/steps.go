package tour

import (
	"bufio"
	"bytes"
	"fmt"
	"regexp"
	"strings"
)

// A Step is one thing that the reader does.
type Step struct {
	// Line is where it begins in the document, from 1.
	Line int
	// Commands are what is run; empty for a mark.
	Commands string
	// Promise is what they show, a line each; nil for nothing.
	Promise []string
	// Each has the variables of each time that the commands are run, as the shell takes them; nil for once, without.
	Each []string
	// Yours are the variables that the commands export with the reader's own values.
	Yours []string
	// Mark is the name of a mark.
	Mark string
}

var (
	directive = regexp.MustCompile(`^<!-- tour: (\w+) ?(.*?) ?-->$`)
	export    = regexp.MustCompile(`^export ([A-Z][A-Z0-9_]*)=\S+$`)
)

// Steps returns the steps of a section of a Markdown document: from the heading with this text up to the next one of
// the same or a higher level. An empty section means all of the document. It is an error when there are none.
func Steps(document []byte, section string) ([]Step, error) {
	p := parser{inside: section == ""}
	lines := bufio.NewScanner(bytes.NewReader(document))
	for n := 1; lines.Scan(); n++ {
		if err := p.line(n, lines.Text(), section); err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
	}
	switch {
	case lines.Err() != nil:
		return nil, lines.Err()
	case p.language != nil:
		return nil, fmt.Errorf("line %d: the block has no end", p.began)
	case p.pending():
		return nil, fmt.Errorf("line %d: no block of the language sh follows", p.next.Line)
	case len(p.steps) == 0:
		return nil, fmt.Errorf("no block of the language sh in section %q", section)
	}
	return p.steps, nil
}

// parser reads line by line.
type parser struct {
	inside   bool // the section
	level    int  // of its heading
	language *string
	began    int // the block
	block    []string
	next     Step // what directives said of it
	yours    bool
	steps    []Step
}

func (p *parser) pending() bool { return p.yours || p.next.Each != nil }

func (p *parser) line(n int, text, section string) error {
	if p.language != nil {
		if text != "```" {
			p.block = append(p.block, text)
			return nil
		}
		err := p.endBlock()
		p.language, p.block = nil, nil
		return err
	}
	if language, ok := strings.CutPrefix(text, "```"); ok {
		p.language, p.began = &language, n
		return nil
	}
	if title := strings.TrimLeft(text, "#"); len(title) < len(text) && strings.HasPrefix(title, " ") && section != "" {
		level := len(text) - len(title)
		switch {
		case strings.TrimSpace(title) == section:
			p.inside, p.level = true, level
		case level <= p.level:
			p.inside = false
		}
		return nil
	}
	if m := directive.FindStringSubmatch(text); m != nil && p.inside {
		return p.direct(n, m[1], m[2])
	}
	if p.inside && strings.Contains(text, "tour:") && strings.Contains(text, "<!--") {
		return fmt.Errorf("%q is no directive: want <!-- tour: WORD -->", text)
	}
	return nil
}

func (p *parser) direct(n int, word, rest string) error {
	p.next.Line = n
	switch {
	case word == "each" && strings.Contains(rest, "|"):
		for _, variables := range strings.Split(rest, "|") {
			p.next.Each = append(p.next.Each, strings.TrimSpace(variables))
		}
	case word == "yours" && rest == "":
		p.yours = true
	case word == "here" && rest != "":
		p.steps = append(p.steps, Step{Line: n, Mark: rest})
	default:
		return fmt.Errorf("want yours, here NAME or each VARIABLES | VARIABLES, not %q", word+" "+rest)
	}
	return nil
}

func (p *parser) endBlock() error {
	if !p.inside {
		return nil
	}
	switch *p.language {
	case "sh":
		s := p.next
		s.Line, s.Commands = p.began, strings.Join(p.block, "\n")+"\n"
		if p.yours {
			for _, line := range p.block {
				m := export.FindStringSubmatch(line)
				if m == nil {
					return fmt.Errorf("%q: the reader's own values are lines of export NAME=VALUE", line)
				}
				s.Yours = append(s.Yours, m[1])
			}
		}
		p.steps, p.next, p.yours = append(p.steps, s), Step{}, false
	case "text":
		if len(p.steps) == 0 || p.steps[len(p.steps)-1].Commands == "" || p.pending() {
			return fmt.Errorf("no step stands before this promise")
		}
		last := &p.steps[len(p.steps)-1]
		if last.Promise != nil {
			return fmt.Errorf("the step in line %d promises something already", last.Line)
		}
		last.Promise = p.block
		if err := Kept("", last.Promise); err == nil {
			return fmt.Errorf("this promise holds whatever is shown")
		}
	}
	return nil
}

// Kept returns an error that says which line of a promise is not in the output.
func Kept(output string, promise []string) error {
	lines := strings.Split(output, "\n")
	for _, want := range promise {
		if strings.TrimSpace(strings.ReplaceAll(want, "…", "")) == "" {
			continue
		}
		at := 0
		for at < len(lines) && !matches(want, lines[at]) {
			at++
		}
		if at == len(lines) {
			return fmt.Errorf("%q is not shown", want)
		}
		lines = lines[at+1:]
	}
	return nil
}

func matches(want, line string) bool {
	var parts []string
	for _, p := range strings.Split(want, "…") {
		var words []string
		for _, w := range strings.Fields(p) {
			words = append(words, regexp.QuoteMeta(w))
		}
		text := strings.Join(words, `\s+`)
		if strings.TrimLeft(p, " ") != p && len(words) > 0 {
			text = `\s*` + text
		}
		if strings.TrimRight(p, " ") != p && len(words) > 0 {
			text += `\s*`
		}
		parts = append(parts, text)
	}
	return regexp.MustCompile(`^\s*` + strings.Join(parts, `.*`) + `\s*$`).MatchString(line)
}

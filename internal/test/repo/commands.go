package repo

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// commandsPage is generated from the program's help. Reading it spares this package from building the program.
const commandsPage = "docs/reference/commands.md"

// A command is what commandsPage says about one command.
type command struct {
	flags       map[string]bool // as written, such as --output and -o; true if it takes a value
	subcommands map[string]*command
}

var (
	commandHeading = regexp.MustCompile(`^#+ chancery ([a-z -]+)$`)
	flagRow        = regexp.MustCompile("^\\| `(?:(-\\w), )?(--[\\w.-]+)( [^`]+)?` \\|")
	flagsLink      = regexp.MustCompile(`takes the \[[^\]]+\]\(#([\w-]+)\)`)
)

// readCommands returns the program's own command, which has the global flags.
func readCommands(p page) *command {
	newCommand := func() *command { return &command{flags: map[string]bool{}, subcommands: map[string]*command{}} }
	root := newCommand()
	root.flags["-h"], root.flags["--help"] = false, false
	shared := map[string]*command{"global-flags": root} // by anchor; they come before the commands
	current := newCommand()
	for _, l := range p.prose {
		if m := commandHeading.FindStringSubmatch(l.text); m != nil {
			current = root
			for name := range strings.FieldsSeq(m[1]) {
				if current.subcommands[name] == nil {
					current.subcommands[name] = newCommand()
				}
				current = current.subcommands[name]
			}
		} else if m := headingPattern.FindStringSubmatch(l.text); m != nil {
			if shared[Anchor(m[1])] == nil {
				shared[Anchor(m[1])] = newCommand()
			}
			current = shared[Anchor(m[1])]
		}
		if m := flagRow.FindStringSubmatch(l.text); m != nil {
			current.flags[m[1]], current.flags[m[2]] = m[3] != "", m[3] != ""
		}
		for _, m := range flagsLink.FindAllStringSubmatch(l.text, -1) {
			if set := shared[m[1]]; set != nil {
				maps.Copy(current.flags, set.flags)
			}
		}
	}
	return root
}

// Commands returns a problem for each command line of chancery, in the code of a page, that has a command or
// a flag which docs/reference/commands.md lacks. Decision records are left out: they describe their own time.
func Commands(files []File) []Problem {
	pages := pagesOf(files)
	i := slices.IndexFunc(pages, func(p page) bool { return p.path == commandsPage })
	if i < 0 {
		return []Problem{{Path: commandsPage, Text: "is missing; run make golden"}}
	}
	root := readCommands(pages[i])
	var problems []Problem
	for _, p := range pages {
		if p.path == commandsPage || strings.HasPrefix(p.path, "docs/adr/") || strings.HasPrefix(p.path, "docs/format/") {
			continue
		}
		for _, l := range p.shellLines() {
			text := quotedPattern.ReplaceAllString(l.text, "X")
			for _, m := range callPattern.FindAllStringSubmatch(text, -1) {
				if err := root.check(strings.Fields(m[1])); err != nil {
					problems = append(problems, Problem{Path: p.path, Line: l.number, Text: err.Error()})
				}
			}
		}
	}
	return problems
}

var (
	quotedPattern = regexp.MustCompile(`'[^']*'|"[^"$]*"|<[\w -]+>`)
	// callPattern matches the program where a shell expects a command, and its arguments.
	callPattern = regexp.MustCompile(`(?:^|[|;&(]|\s--|\b(?:run:|do|then|if|until|kubectl|sudo))\s*(?:\$ |\w+=\S* )*(?:\S*bin/)?chancery ([^|;&()#<>]*)`)
	namePattern = regexp.MustCompile(`^[a-z][a-z-]*$`)
	flagPattern = regexp.MustCompile(`^\[?(--[a-z][\w.-]*|-[a-zA-Z])`)
)

// shellLines returns the code spans and the lines of blocks that may be commands, with continuation lines joined.
func (p page) shellLines() []line {
	var lines []line
	for _, l := range p.paragraphs() {
		for _, span := range spanPattern.FindAllString(l.text, -1) {
			lines = append(lines, line{number: l.number, text: strings.Trim(span, "`")})
		}
	}
	code := slices.Clone(p.code)
	for _, l := range p.prose {
		if strings.HasPrefix(l.text, "    ") && !strings.Contains(l.text, "`") {
			code = append(code, l)
		}
	}
	continued := false
	for _, l := range code {
		isOutput := l.block == "text" || l.block == "console" || l.block == "mermaid"
		switch {
		case continued:
			lines[len(lines)-1].text += l.text
		case isOutput && !strings.HasPrefix(l.text, "$ "):
			continue
		default:
			lines = append(lines, l)
		}
		last := &lines[len(lines)-1]
		last.text, continued = strings.CutSuffix(last.text, `\`)
	}
	return lines
}

// check returns an error if the words after the program's name have an unknown command or flag.
func (c *command) check(words []string) error {
	current, name := c, "chancery"
	for i := 0; i < len(words); i++ {
		word := words[i]
		if m := flagPattern.FindStringSubmatch(word); m != nil {
			takesValue, known := current.flags[m[1]]
			if !known {
				takesValue, known = c.flags[m[1]]
			}
			if !known {
				return fmt.Errorf("%s has no flag %s; if it is new, run make golden", name, m[1])
			}
			if takesValue && word == m[0] {
				i++
			}
			continue
		}
		switch {
		case word == "--", word == "help", word == "curl": // what follows is not ours to parse
			return nil
		case current.subcommands[word] != nil:
			current, name = current.subcommands[word], name+" "+word
		case len(current.subcommands) > 0 && namePattern.MatchString(word):
			return fmt.Errorf("%s has no command %s; if it is new, run make golden", name, word)
		case len(current.subcommands) > 0:
			return nil // a placeholder for a command
		}
	}
	return nil
}

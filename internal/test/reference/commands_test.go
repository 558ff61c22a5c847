package reference_test

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-dev/chancery/internal/test/repo"
	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// help is the output of a command's --help.
type help struct {
	description string
	headings    []string            // of the sections after it, without the colon
	sections    map[string][]string // lines, by heading
}

func parseHelp(text string) help {
	description, rest, _ := strings.Cut(text, "\nUsage:\n")
	h := help{description: strings.TrimSpace(description), sections: map[string][]string{}}
	heading := "Usage"
	for line := range strings.SplitSeq(rest, "\n") {
		if text, indented := strings.CutPrefix(line, "  "); indented {
			h.sections[heading] = append(h.sections[heading], text)
		} else if name, isHeading := strings.CutSuffix(line, ":"); isHeading {
			heading = name
			h.headings = append(h.headings, name)
		}
	}
	return h
}

var flagLine = regexp.MustCompile(`^ *((?:-\w, )?--\S+(?: \S+)?)  +(.*?)(?: \(default (.*)\))?$`)

// flagRows returns the name, the default and the meaning of each flag in lines of help.
func flagRows(t *testing.T, lines []string) (rows [][]string) {
	t.Helper()
	for _, line := range lines {
		m := flagLine.FindStringSubmatch(line)
		switch {
		case m == nil || m[2] == "":
			t.Errorf("not a flag with a description: %q", line)
		case m[1] != "-h, --help":
			rows = append(rows, []string{code(m[1]), code(strings.Trim(m[3], `"[]`)), prose(m[2])})
		}
	}
	return rows
}

// commandsWriter writes the sections of the commands.
type commandsWriter struct {
	*page
	t         *testing.T
	installer installerReference
	settings  [][]string // the rows of the compiler's flags
}

func (w commandsWriter) help(command string) string {
	if lines, ok := w.installer.Help[command]; ok {
		return strings.Join(lines, "\n")
	}
	out, err := exec.Command(testbed.Chancery(w.t), append(strings.Fields(command)[1:], "--help")...).Output()
	must(w.t, err)
	return string(out)
}

// list writes a table of the commands in lines of help, and returns their full names.
func (w commandsWriter) list(parent string, lines []string) (commands []string) {
	var rows [][]string
	for _, line := range lines {
		name, summary, _ := strings.Cut(line, " ")
		if name != "help" {
			command := parent + " " + name
			commands = append(commands, command)
			rows = append(rows, []string{fmt.Sprintf("[%s](#%s)", code(name), repo.Anchor(command)), prose(summary)})
		}
	}
	w.table(rows, "Command", "Purpose")
	return commands
}

// command writes the section of a command, and those of its subcommands.
func (w commandsWriter) command(name string) {
	h := parseHelp(w.help(name))
	if h.description == "" {
		w.t.Errorf("%s has no description", name)
	}
	w.textf("%s %s", strings.Repeat("#", 1+len(strings.Fields(name))), name)
	w.block("text", strings.Join(h.sections["Usage"], "\n"))
	if name == "chancery completion" { // its subcommands have cobra's own instructions
		w.textf("Print the script that completes commands in a shell. `chancery completion SHELL --help` says how to load it.")
		return
	}
	for paragraph := range strings.SplitSeq(h.description, "\n\n") {
		isLaidOut := strings.Contains(paragraph, "  ")
		if isLaidOut {
			w.block("text", paragraph)
		} else {
			w.textf("%s", prose(paragraph))
		}
	}
	w.block("sh", strings.Join(h.sections["Examples"], "\n"))

	flags := flagRows(w.t, h.sections["Flags"])
	own := slices.DeleteFunc(slices.Clone(flags), func(row []string) bool {
		return slices.ContainsFunc(w.settings, func(setting []string) bool { return slices.Equal(row, setting) })
	})
	hasSettings := len(flags)-len(own) > len(w.settings)/2 || strings.Contains(h.description, "chancery help settings")
	if hasSettings {
		flags = own
	}
	w.table(flags, "Flag", "Default", "Meaning")
	if hasSettings {
		w.textf("It also takes the [compiler's settings](#settings-of-the-compiler).")
	}
	if _, ok := w.installer.Help[name]; ok {
		w.textf("It needs the program `chancery-install`, beside `chancery` or in `PATH`. The global flags do not apply.")
	}
	for _, sub := range w.list(name, h.sections["Available Commands"]) {
		w.command(sub)
	}
}

func TestCommands(t *testing.T) {
	t.Parallel()
	w := commandsWriter{t: t, installer: readInstaller(t), page: newPage("Commands",
		"Look up any command of ´chancery´ and its flags. [The command line](cli.md) explains what they have in common.",
		"the output of `chancery COMMAND --help`")}
	top := parseHelp(w.help("chancery"))
	w.textf("%s", prose(top.description[strings.Index(top.description, "Exit codes"):]))

	var commands []string
	for _, heading := range top.headings {
		if heading != "Flags" && heading != "Additional help topics" {
			w.textf("**%s**", strings.Replace(heading, "Additional Commands", "Other commands", 1))
			commands = append(commands, w.list("chancery", top.sections[heading])...)
		}
	}

	w.textf("## Global flags")
	w.table(flagRows(t, top.sections["Flags"]), "Flag", "Default", "Meaning")

	introduction, flags, _ := strings.Cut(strings.TrimSpace(w.help("chancery settings")), "\n\n")
	w.settings = flagRows(t, strings.Split(flags, "\n"))
	w.textf("## Settings of the compiler")
	w.textf("%s", prose(introduction))
	w.table(w.settings, "Flag", "Default", "Meaning")

	w.textf("## All commands")
	for _, command := range commands {
		w.command(command)
	}
	w.check(t, "commands.md")
}

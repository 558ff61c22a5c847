package repo

import (
	"bytes"
	"path"
	"regexp"
	"strings"
)

// index is the page from which all others below docs must be reachable.
const index = "docs/README.md"

var (
	// linkPattern matches an inline link, the definition of a reference, and a link or image in HTML.
	linkPattern = regexp.MustCompile(`\]\(([^)\s]+)(?: "[^"]*")?\)|^\[[^\]^]+\]: +(\S+)|\b(?:href|src|srcset)="([^"]+)"`)
	urlPattern  = regexp.MustCompile(`^[a-z]+:`)
	// mentionPattern matches the path of a page from the root of the repository.
	mentionPattern = regexp.MustCompile(`(?:^|[^\w/.-])(docs/[\w/.-]+\.md)(?:#([\w-]+))?`)
)

// A link leads to a file or directory of the repository.
type link struct {
	line     int
	target   string // relative to the root
	fragment string
}

// links returns the links of a page, except those to other sites.
func (p page) links() []link {
	var links []link
	for _, l := range p.paragraphs() {
		for _, m := range linkPattern.FindAllStringSubmatch(spanPattern.ReplaceAllString(l.text, ""), -1) {
			written := m[1] + m[2] + m[3]
			if urlPattern.MatchString(written) {
				continue
			}
			file, fragment, _ := strings.Cut(written, "#")
			target := path.Join(path.Dir(p.path), file)
			if file == "" {
				target = p.path
			}
			links = append(links, link{line: l.number, target: target, fragment: fragment})
		}
	}
	return links
}

// Links returns a problem for each relative link in a page, and for each mention of a page below docs in any
// text file, whose file or heading does not exist. Links to other sites are not followed.
func Links(files []File) []Problem {
	exists := map[string]bool{".": true}
	for _, f := range files {
		for name := f.Path; !exists[name]; name = path.Dir(name) {
			exists[name] = true
		}
	}
	pages := pagesOf(files)
	anchors := map[string]map[string]bool{}
	for _, p := range pages {
		anchors[p.path] = p.anchors()
	}
	var problems []Problem
	check := func(from string, l link) {
		headings, isPage := anchors[l.target]
		switch {
		case !exists[l.target]:
			problems = append(problems, Problem{Path: from, Line: l.line, Text: l.target + " does not exist"})
		case isPage && l.fragment != "" && !headings[l.fragment]:
			problems = append(problems, Problem{Path: from, Line: l.line, Text: l.target + " has no heading #" + l.fragment})
		}
	}
	for _, p := range pages {
		for _, l := range p.links() {
			check(p.path, l)
		}
	}
	for _, f := range files {
		for _, l := range mentions(f) {
			check(f.Path, l)
		}
	}
	return problems
}

// mentions returns the pages that a text file names by their path from the root. The targets of links are
// left to the page that has them.
func mentions(f File) []link {
	if !bytes.Contains(f.Source, []byte("docs/")) || bytes.IndexByte(f.Source, 0) >= 0 {
		return nil
	}
	var links []link
	for i, text := range strings.Split(string(f.Source), "\n") {
		if !strings.Contains(text, "docs/") {
			continue
		}
		for _, m := range mentionPattern.FindAllStringSubmatch(targetPattern.ReplaceAllString(text, ""), -1) {
			links = append(links, link{line: i + 1, target: m[1], fragment: m[2]})
		}
	}
	return links
}

// Reachable returns a problem for each page below docs to which no chain of links leads from the index.
// A link to a directory leads to the pages that are directly in it.
func Reachable(files []File) []Problem {
	pages := pagesOf(files)
	reached := map[string]bool{}
	var visit func(target string)
	visit = func(target string) {
		for _, p := range pages {
			isTarget := p.path == target || path.Dir(p.path) == target
			if !isTarget || reached[p.path] || !strings.HasPrefix(p.path, "docs/") {
				continue
			}
			reached[p.path] = true
			for _, l := range p.links() {
				visit(l.target)
			}
		}
	}
	visit(index)
	var problems []Problem
	for _, p := range pages {
		if strings.HasPrefix(p.path, "docs/") && !reached[p.path] {
			problems = append(problems, Problem{Path: p.path, Text: "no link leads here from " + index})
		}
	}
	return problems
}

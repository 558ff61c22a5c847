package repo

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// A page is a Markdown file, divided into prose and code.
type page struct {
	path  string
	prose []line // outside fenced blocks
	code  []line // inside them
}

// A line is one line of a page.
type line struct {
	number int
	text   string
	block  string // the language of its fenced block, if any
}

// pagesOf returns the Markdown files. Notes in test data are left out, but not a README there.
func pagesOf(files []File) []page {
	var pages []page
	for _, f := range files {
		isData := strings.Contains(f.Path, "/testdata/") && !strings.HasSuffix(f.Path, "/README.md")
		if strings.HasSuffix(f.Path, ".md") && !isData {
			pages = append(pages, readPage(f))
		}
	}
	return pages
}

var fencePattern = regexp.MustCompile("^[ >]*(```+|~~~+) *(\\S*)")

func readPage(f File) page {
	p := page{path: f.Path}
	var fence, language string
	for i, text := range strings.Split(string(f.Source), "\n") {
		m := fencePattern.FindStringSubmatch(text)
		switch {
		case m != nil && fence == "":
			fence, language = m[1], m[2]
		case m != nil && m[2] == "" && strings.HasPrefix(m[1], fence):
			fence = ""
		case fence != "":
			p.code = append(p.code, line{number: i + 1, text: text, block: language})
		default:
			p.prose = append(p.prose, line{number: i + 1, text: text})
		}
	}
	return p
}

var (
	headingPattern = regexp.MustCompile(`^#{1,6} +(.*?) *$`)
	idPattern      = regexp.MustCompile(`<a (?:id|name)="([^"]+)"`)
	targetPattern  = regexp.MustCompile(`\]\([^)]*\)`)
	spanPattern    = regexp.MustCompile("`[^`]+`")
)

// anchors returns the fragments that lead into a page, as GitHub derives them from headings.
func (p page) anchors() map[string]bool {
	anchors := map[string]bool{}
	for _, l := range p.prose {
		for _, m := range idPattern.FindAllStringSubmatch(l.text, -1) {
			anchors[m[1]] = true
		}
		m := headingPattern.FindStringSubmatch(l.text)
		if m == nil {
			continue
		}
		first := Anchor(m[1])
		anchor := first
		for n := 1; anchors[anchor]; n++ {
			anchor = fmt.Sprint(first, "-", n)
		}
		anchors[anchor] = true
	}
	return anchors
}

// Anchor returns the fragment, without "#", that leads to the first heading with this text.
func Anchor(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, targetPattern.ReplaceAllString(heading, ""))
}

// paragraphs returns the prose with each paragraph joined into one line, because a code span may be wrapped.
// A row of a table is a paragraph.
func (p page) paragraphs() []line {
	var out []line
	last := -1 // the number of the line that the last paragraph ends with
	for _, l := range p.prose {
		switch {
		case strings.TrimSpace(l.text) == "":
			continue
		case l.number == last+1 && !strings.HasPrefix(l.text, "|"):
			out[len(out)-1].text += " " + l.text
		default:
			out = append(out, l)
		}
		last = l.number
	}
	return out
}

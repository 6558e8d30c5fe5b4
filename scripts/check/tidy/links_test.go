package tidy

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

var (
	linkRE    = regexp.MustCompile(`\]\(([^()\s]+)\)`)
	pageRE    = regexp.MustCompile(`\bdocs/[a-z/-]+\.md\b(?:,? '([^']+)')?`)
	headingRE = regexp.MustCompile(`^#{1,6} +(.+)$`)
)

// checkLinks verifies that links in the docs point to existing files and headings. It also checks
// references in the code, such as: docs/troubleshooting.md, 'Lost quorum'.
func checkLinks(t *sourceTree) (found []finding) {
	anchors := map[string][]string{}
	for _, f := range t.texts {
		if path.Ext(f.path) == ".md" {
			anchors[f.path] = anchorsOf(f.data)
		}
	}
	for _, f := range t.texts {
		if path.Ext(f.path) == ".go" && !strings.HasSuffix(f.path, "_test.go") {
			for n, line := range numberedLines(f.data) {
				for _, m := range pageRE.FindAllStringSubmatch(line, -1) {
					page, _, _ := strings.Cut(m[0], ".md")
					found = append(found, t.checkLink(f.path, n, page+".md", anchor(m[1]), anchors)...)
				}
			}
		}
		if path.Ext(f.path) != ".md" {
			continue
		}
		for n, line := range numberedLines(f.data) {
			if strings.HasPrefix(line, "    ") {
				continue // a code block
			}
			for _, m := range linkRE.FindAllStringSubmatch(line, -1) {
				if strings.Contains(m[1], "://") {
					continue
				}
				name, to, _ := strings.Cut(m[1], "#")
				page := f.path
				if name != "" {
					page = path.Join(path.Dir(f.path), name)
				}
				found = append(found, t.checkLink(f.path, n, page, to, anchors)...)
			}
		}
	}
	return found
}

// checkLink checks one link in line n of a file.
func (t *sourceTree) checkLink(from string, n int, page, to string, anchors map[string][]string) []finding {
	exists := slices.ContainsFunc(t.paths, func(p string) bool { return isUnder(p, page) })
	switch {
	case !exists:
		return []finding{{from, n, fmt.Sprintf("there is no %s; update the link", page)}}
	case to != "" && !slices.Contains(anchors[page], to):
		return []finding{{from, n, fmt.Sprintf("%s has no heading for #%s; update the link", page, to)}}
	}
	return nil
}

// anchorsOf returns the anchors that GitHub gives the headings of a page.
func anchorsOf(page []byte) (all []string) {
	times := map[string]int{}
	for _, line := range numberedLines(page) {
		m := headingRE.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		a := anchor(m[1])
		times[a]++
		if n := times[a]; n > 1 {
			a = fmt.Sprintf("%s-%d", a, n-1)
		}
		all = append(all, a)
	}
	return all
}

func anchor(heading string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == ' ':
			return '-'
		case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
			return unicode.ToLower(r)
		}
		return -1
	}, heading)
}

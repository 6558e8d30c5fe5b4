package tidy

import (
	"bytes"
	"fmt"
	"go/format"
	"iter"
	"path"
	"regexp"
	"slices"
	"strings"
)

// maxLines is the limit for a Go file. Blank lines do not count.
const maxLines = 600

// numberedLines yields each line with its number, from 1.
func numberedLines(b []byte) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		n := 0
		for line := range strings.Lines(string(b)) {
			n++
			if !yield(n, strings.TrimRight(line, "\r\n")) {
				return
			}
		}
	}
}

func checkGofmt(t *sourceTree) (found []finding) {
	for _, f := range t.texts {
		if !strings.HasSuffix(f.path, ".go") {
			continue
		}
		want, err := format.Source(f.data)
		switch {
		case err != nil:
			found = append(found, finding{f.path, 0, fmt.Sprintf("it does not parse: %v", err)})
		case !bytes.Equal(want, f.data):
			found = append(found, finding{f.path, firstDifference(f.data, want), "run gofmt -w on it"})
		}
	}
	return found
}

// firstDifference returns the first line in which a and b differ.
func firstDifference(a, b []byte) int {
	x, y := bytes.Split(a, []byte("\n")), bytes.Split(b, []byte("\n"))
	for i := range x {
		if i >= len(y) || !bytes.Equal(x[i], y[i]) {
			return i + 1
		}
	}
	return len(x)
}

func checkFileLength(t *sourceTree) (found []finding) {
	for _, f := range t.texts {
		if !strings.HasSuffix(f.path, ".go") {
			continue
		}
		if lines := nonBlankLines(f.data); len(lines) > maxLines {
			advice := fmt.Sprintf("%d non-blank lines; split it by job, the limit is %d", len(lines), maxLines)
			found = append(found, finding{f.path, lines[maxLines], advice})
		}
	}
	return found
}

// nonBlankLines returns the numbers of the lines that are not blank.
func nonBlankLines(b []byte) (numbers []int) {
	for n, line := range numberedLines(b) {
		if strings.TrimSpace(line) != "" {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

// unfinishedWords mark unfinished work. They are built from parts so that this file does not match.
var unfinishedWords = []string{"TO" + "DO", "FIX" + "ME", "X" + "XX", "HA" + "CK"}

// conflictMarkers begin the lines that git adds in a merge conflict.
var conflictMarkers = []string{"<<<<<<<", "=======", ">>>>>>>"}

var unfinishedMarker = regexp.MustCompile(`\b(` + strings.Join(unfinishedWords, "|") + `)\b|` +
	`^(` + strings.Join(conflictMarkers, "|") + `)( |$)`)

func checkMarkers(t *sourceTree) []finding {
	return grep(t, unfinishedMarker, slices.Concat(unfinishedWords, conflictMarkers),
		"unfinished work; finish it, or describe the limit in the docs")
}

// localRoots begin the absolute paths on a developer's machine.
var localRoots = func() (roots []string) {
	for _, name := range []string{"home", "root", "Users", "work", "workspace", "builds"} {
		roots = append(roots, "/"+name+"/")
	}
	return roots
}()

var localPath = regexp.MustCompile(`(^|[^A-Za-z0-9_.~/-])(` + strings.Join(localRoots, "|") + `)[A-Za-z0-9_.]`)

func checkLocalPaths(t *sourceTree) []finding {
	return grep(t, localPath, localRoots, "a local path; write it relative to the repository, or take it as a flag")
}

// grep reports the lines that match re. Every match must contain one of the literals, because a search for those is
// much faster, and rules out most files.
func grep(t *sourceTree, re *regexp.Regexp, literals []string, advice string) (found []finding) {
	for _, f := range t.texts {
		hasLiteral := slices.ContainsFunc(literals, func(s string) bool { return bytes.Contains(f.data, []byte(s)) })
		if !hasLiteral || path.Base(f.path) == "go.sum" {
			continue
		}
		for n, line := range numberedLines(f.data) {
			if m := re.FindString(line); m != "" {
				found = append(found, finding{f.path, n, fmt.Sprintf("%q: %s", strings.TrimSpace(m), advice)})
			}
		}
	}
	return found
}

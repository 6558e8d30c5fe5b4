package e2e

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// differencesPage has the only list of allowed differences.
const differencesPage = "docs/reference/move-from-compose.md"

// observation is what one request or one log has shown.
type observation struct {
	step   string
	status int
	facts  map[fact]string // an empty value is the same as none
}

// fact identifies a value, such as a header or one of the errors in a log.
type fact struct{ subject, line string }

// difference is a fact whose values differ, or a row of the manual that allows such facts.
type difference struct {
	application   string
	subject       string
	compose, orch string
	step          string // where it was first seen
	sometimes     bool   // of a row whose difference depends on timing
}

// findDifferences compares two runs of the same visit, and returns each difference once.
func findDifferences(application string, underCompose, underOrch []observation) (found []difference) {
	seen := map[difference]bool{}
	add := func(step, subject, compose, orch string) {
		d := difference{application: application, subject: subject, compose: compose, orch: orch}
		if compose != orch && !seen[d] {
			seen[d] = true
			d.step = step
			found = append(found, d)
		}
	}

	for i, want := range underCompose {
		got := underOrch[i]
		if got.status != want.status {
			add(want.step, "status", strconv.Itoa(want.status), strconv.Itoa(got.status))
			continue // the other differences follow from this one
		}

		either := maps.Clone(want.facts)
		maps.Copy(either, got.facts)
		for f := range either {
			add(want.step, f.subject, want.facts[f], got.facts[f])
		}
	}

	slices.SortStableFunc(found, func(a, b difference) int { return cmp.Compare(a.subject, b.subject) })
	return found
}

// allows reports whether a row of the manual covers a difference. In its values, … stands for any text.
func (row difference) allows(d difference) bool {
	matches := func(pattern, value string) bool {
		expression := strings.ReplaceAll(regexp.QuoteMeta(pattern), "…", ".*")
		return regexp.MustCompile("^" + expression + "$").MatchString(value)
	}

	if row.application != d.application || row.subject != d.subject {
		return false
	}
	return matches(row.compose, d.compose) && matches(row.orch, d.orch)
}

func (d difference) String() string {
	return fmt.Sprintf("%s: %s is %q under Compose and %q under orch", d.application, d.subject, d.compose, d.orch)
}

// checkDifferences describes the differences that no row allows, and the rows that allow none.
func checkDifferences(found, allowed []difference) (problems []string) {
	for _, d := range found {
		if !slices.ContainsFunc(allowed, func(row difference) bool { return row.allows(d) }) {
			problems = append(problems, fmt.Sprintf("%s (%s)", d, d.step))
		}
	}

	for _, row := range allowed {
		if !row.sometimes && !slices.ContainsFunc(found, row.allows) {
			problems = append(problems, fmt.Sprintf("%s lists what did not happen: %s", differencesPage, row))
		}
	}
	return problems
}

// readAllowedDifferences returns the rows of the tables in the manual, once for each application.
func readAllowedDifferences(t *testing.T) (rows []difference) {
	t.Helper()
	manual, err := os.ReadFile("../../../" + differencesPage)
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(strings.ReplaceAll(string(manual), "`", "")) {
		isHeading := strings.HasPrefix(line, "| application |")
		if !strings.HasPrefix(line, "| ") || isHeading {
			continue
		}

		cells := strings.Split(strings.Trim(line, "|\n"), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if len(cells) != 5 || cells[4] == "" {
			t.Fatalf("%s: want an application, a subject, two values and a reason in %s", differencesPage, line)
		}

		compose, sometimesUnderCompose := strings.CutPrefix(cells[2], "sometimes ")
		orch, sometimesUnderOrch := strings.CutPrefix(cells[3], "sometimes ")
		row := difference{subject: cells[1], compose: compose, orch: orch}
		row.sometimes = sometimesUnderCompose || sometimesUnderOrch
		for row.application = range strings.SplitSeq(cells[0], ", ") {
			rows = append(rows, row)
		}
	}
	return rows
}

func TestOnlyListedDifferencesFromComposeAreAllowed(t *testing.T) {
	if len(readAllowedDifferences(t)) == 0 {
		t.Errorf("%s has no rows", differencesPage)
	}

	response := func(status int, subject, value string) []observation {
		return []observation{{step: "GET /", status: status, facts: map[fact]string{{subject: subject}: value}}}
	}
	const unused = "did not happen"
	underCompose := response(200, "Vary", "Cookie")
	allowed := []difference{{application: "Django", subject: "Vary", compose: "Cookie", orch: "Cookie, …"}}

	for name, test := range map[string]struct {
		application string
		underOrch   []observation
		want        []string // a part of each problem
	}{
		"listed":            {"Django", response(200, "Vary", "Cookie, Origin"), nil},
		"no difference":     {"Django", underCompose, []string{unused}},
		"other value":       {"Django", response(200, "Vary", "Origin"), []string{`"Origin" under orch`, unused}},
		"other status":      {"Django", response(502, "Vary", "Cookie, Origin"), []string{`"502"`, unused}},
		"other header":      {"Django", response(200, "Via", "orch"), []string{"Vary is", "Via is", unused}},
		"other application": {"Redmine", response(200, "Vary", "Cookie, Origin"), []string{"Redmine", unused}},
	} {
		got := checkDifferences(findDifferences(test.application, underCompose, test.underOrch), allowed)
		if !slices.EqualFunc(got, test.want, strings.Contains) {
			t.Errorf("%s: problems = %q, want %q", name, got, test.want)
		}
	}
}

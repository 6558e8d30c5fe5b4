package api

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm"
)

func TestDiffShowsShellOperatorsAsWritten(t *testing.T) {
	got := Diff(fsm.Spec{}, fsm.Spec{Before: []string{`a && b <in >out \u0026`}})
	if want := []Change{{"before", "", `["a && b <in >out \\u0026"]`}}; !slices.Equal(got, want) {
		t.Errorf("changes = %v, want %v", got, want)
	}
}

func TestDiffSpellsOutUnlimited(t *testing.T) {
	got := Diff(fsm.Spec{MaxBody: 1}, fsm.Spec{MaxBody: fsm.Unlimited})
	if want := []Change{{"max_body", "1", "unlimited"}}; !slices.Equal(got, want) {
		t.Errorf("changes = %v, want %v", got, want)
	}
}

// A diff shows that files differ, but not their content.
func TestFilesAreNotShownInADiff(t *testing.T) {
	a := fsm.Spec{Files: []fsm.File{{Target: "/a", Content: "hunter2"}, {Target: "/b"}}}
	b := fsm.Spec{Files: []fsm.File{{Target: "/a", Content: "hunter3"}, {Target: "/c", Content: "hunter4"}}}
	want := []Change{{"files./a", "(old value)", "(new value)"}, {"files./b", "(old value)", ""}, {"files./c", "", "(new value)"}}
	for i, c := range Diff(a, b) {
		if i >= len(want) || c.Key != want[i].Key || strings.Contains(c.From+c.To, "hunter") {
			t.Errorf("change = %+v, want the expected key without content", c)
		}
	}
}

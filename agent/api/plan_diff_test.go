package api

import (
	"slices"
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
	if got := Diff(a, b); !slices.Equal(got, want) {
		t.Errorf("changes = %v, want %v", got, want)
	}
}

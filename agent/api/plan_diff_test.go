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

package plan

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestPlanWithWorkersSuggestsMaxInFlight(t *testing.T) {
	const level = fsm.ExplicitSettingsLevel
	workers := appspec.Scale{Workers: 4}
	for name, x := range map[string]struct {
		spec  appspec.Spec
		base  uint64 // the plan creates revision 2
		level int
		want  bool
	}{
		"HTTP":            {appspec.Spec{Scale: workers}, 1, level, true},
		"private HTTP/2":  {appspec.Spec{Scale: workers, Protocol: appspec.HTTP2, Private: true}, 1, level, true},
		"unchanged":       {appspec.Spec{Scale: workers}, 2, level, false},
		"below the level": {appspec.Spec{Scale: workers}, 1, level - 1, false},
		"with a limit":    {appspec.Spec{Scale: workers, MaxInFlight: 5}, 1, level, false},
		"TCP":             {appspec.Spec{Scale: workers, Protocol: appspec.TCP}, 1, level, false},
		"without workers": {appspec.Spec{Scale: appspec.Scale{InFlight: 4}}, 1, level, false},
	} {
		notes := Notes(&fsm.State{Level: x.level}, x.spec, Plan{Base: x.base, Revision: 2}, nil)

		i := slices.IndexFunc(notes, func(n fsm.CodedNote) bool { return n.Code == "max-in-flight" })
		if (i >= 0) != x.want {
			t.Errorf("%s: notes = %v, want a suggestion: %v", name, notes, x.want)
		} else if x.want && !strings.Contains(notes[i].Message, "write 'max_in_flight: 8'") {
			t.Errorf("%s: note = %q, want twice the workers", name, notes[i].Message)
		}
	}
}

package await

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

func TestHintOfAFirstStartIsShownOnceInFull(t *testing.T) {
	const hint = "a reason that is wider than the terminal, and ends with what to do"
	outputs := map[string]func() (int, int){"log": nil, "terminal": func() (int, int) { return 40, 24 }}

	for _, row := range []api.Row{
		{State: api.StateStarting, Code: fsm.CauseLoopback, Reason: hint},
		{State: api.StateStarting, Code: "https-redirect", Reason: hint},
		{State: api.StateCrashing, LastRestart: api.Restart{Reason: hint}}, // after health.start_timeout
	} {
		row.Node, row.Phase = "n1", fsm.Running
		s := watchedService{rows: []api.Row{{Node: "n2", State: api.StatePending}, row}}
		text, state := s.progressWithState()

		for name, size := range outputs {
			var out strings.Builder
			p := Progress{out: &out, size: size, logged: map[progressLine]bool{}, loggedAt: map[string]time.Time{}}
			p.update([]progressLine{{"service web", text, state}})
			p.update([]progressLine{{"service web", text, state}})

			if strings.Count(out.String(), hint) != 1 {
				t.Errorf("%s = %q, want the hint of %+v once", name, out.String(), row)
			}
		}
	}
}

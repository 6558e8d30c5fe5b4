package runner_test

import (
	"strings"
	"testing"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

// For any other path, the row's reason names the missing flag.
func TestOnlyAllowedHostPathsAreMounted(t *testing.T) {
	for source, allowed := range map[string]bool{"/srv/pictures": true, "/srv/pictures/private": false, "/srv": false} {
		withTestNode(t, func(h *testNode) {
			h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
			s := appspec.Spec{Name: "acts", Image: "acts:1", Mounts: []appspec.Mount{{Source: source, Target: "/a"}}}.WithDefaults()
			h.apply(fsm.PutService{Spec: s})
			h.place(1, "n1", 8000)
			spy := &spyEngine{fakeEngine: h.engine}
			h.startWith(spy)
			h.advance(soon)
			row := h.row(1)
			if !allowed {
				if !strings.HasPrefix(row.Reason, fsm.ReasonCannotRun+"n1: ") || !strings.Contains(row.Reason, "--allow-mount "+source) {
					t.Errorf("%s: reason = %q, want it to name --allow-mount", source, row.Reason)
				}
				return
			}
			if got := spy.last().Mounts; len(got) != 1 ||
				got[0] != (runner.Mount{Source: source, Target: "/a", MustExist: true, ReadOnly: true}) {
				t.Errorf("%s: mounts = %+v, reason = %q; want one read-only mount", source, got, row.Reason)
			}
		})
	}
}

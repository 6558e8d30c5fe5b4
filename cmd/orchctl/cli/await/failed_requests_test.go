package await

import (
	"testing"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

func TestOldUpdateIsJudgedOnlyWhileItHasFailedEverSince(t *testing.T) {
	applied := time.Now().Add(-time.Hour)
	for name, c := range map[string]struct {
		failing *api.RequestAlert
		want    bool
	}{
		"it is well":        {nil, false},
		"an earlier outage": {&api.RequestAlert{Since: applied.Add(-time.Minute)}, false},
		"a later outage":    {&api.RequestAlert{Since: applied.Add(30 * time.Minute)}, false},
		"since the update":  {&api.RequestAlert{Since: applied.Add(time.Minute)}, true},
	} {
		w := &Rollout{Service: "web", Revision: 2, Earlier: true, history: []api.RevisionInfo{
			{Revision: 2, Build: 2, Outcome: fsm.Good, At: applied}, {Revision: 1, Build: 1, Outcome: fsm.Good},
		}}
		s := watchedService{name: "web", status: api.ServiceStatus{Failing: c.failing}}
		if _, err := checkRollout(t.Context(), &cli.Session{}, nil, w, s); err != nil {
			t.Fatal(err)
		}
		if _, judged := w.recentUpdate(); judged != c.want {
			t.Errorf("%s: judged = %t, want %t", name, judged, c.want)
		}
	}
}

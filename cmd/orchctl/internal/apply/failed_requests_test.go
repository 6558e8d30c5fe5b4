package apply_test

import (
	"strings"
	"sync"
	"testing"

	"orch/cmd/orchctl/internal/clitest"
	"orch/fsm"
)

func TestWaitWarnsOfAVersionThatFailsMostRequests(t *testing.T) {
	failed := func(failures, requests int64) fsm.ResponseCounts {
		return fsm.ResponseCounts{Requests: requests, Failures: failures}
	}

	for name, c := range map[string]struct {
		updated, old fsm.ResponseCounts
		warns        bool
	}{
		"most fail":         {failed(3, 5), failed(1, 6), true},
		"half fail":         {failed(5, 10), failed(0, 6), false},
		"an outage of both": {failed(5, 5), failed(4, 6), false},
		"a stray error":     {failed(1, 1), failed(0, 1), false},
	} {
		t.Run(name, func(t *testing.T) {
			l := clitest.ServeActs(t)
			propose := func(c fsm.Command) {
				if _, err := l.ProposeHere(t.Context(), c); err != nil {
					t.Error(err)
				}
			}
			propose(fsm.SetLevel{Level: fsm.TrafficLevel, Seen: 1 << 20})

			changes, unsubscribe := l.Subscribe()
			defer unsubscribe()

			var leader sync.WaitGroup
			leader.Go(func() {
				for l.View().Services[0].Newest().Number != 2 {
					<-changes
				}
				total := fsm.CompareWindow(c.updated, c.old)
				propose(fsm.ReportResponses{Node: "n1", Service: "acts", Revision: 2, Total: total})
				propose(fsm.EndRollout{Service: "acts", Revision: 2, Outcome: fsm.Good})
			})
			stderr := clitest.WarningsOf(t, "apply -f two.yaml --yes --wait 30s")
			leader.Wait()

			if strings.HasSuffix(stderr, "run 'orchctl rollback acts'\n") != c.warns {
				t.Errorf("standard error = %q, want it to end with the rollback command: %t", stderr, c.warns)
			}
		})
	}
}

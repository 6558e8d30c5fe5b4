package main

import (
	"strings"
	"sync"
	"testing"

	"orch/fsm"
)

func TestWaitAndHistoryShowResponses(t *testing.T) {
	l := serveActs(t)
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
		propose(fsm.ReportResponses{Node: "n1", Service: "acts", Revision: 2, Total: fsm.CompareWindow(
			fsm.ResponseCounts{Requests: 8, Failures: 1, LatencyUS: 36_000}, fsm.ResponseCounts{Requests: 10, LatencyUS: 20_000})})
		propose(fsm.EndRollout{Service: "acts", Revision: 2, Outcome: fsm.Good, Reason: "healthy" + fsm.ReasonTooFewRequests})
	})
	applied := mustRun(t, "apply", "-f", "two.yaml", "--yes", "--wait", "30s")
	leader.Wait()
	for _, out := range []string{applied, mustRun(t, "history", "acts")} {
		for _, want := range []string{"1 of 8 failed (12.5%), mean latency 4.5 ms", "0 of 10 failed (0.0%), mean latency 2.0 ms", "too few requests"} {
			if !strings.Contains(out, want) {
				t.Errorf("output lacks %q:\n%s", want, out)
			}
		}
	}
	writeTestFile(t, "three.yaml", "name: acts\nimage: acts:3\nrollout: {max_errors: 5%, order: "+fsm.StopFirst+"}\n")
	if out := mustRun(t, "apply", "-f", "three.yaml", "--dry-run"); !strings.Contains(out, "rollout.max_errors cannot be checked") {
		t.Errorf("the plan of a stop-first update lacks a note:\n%s", out)
	}
}

package network

import (
	"context"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/host/handover"
	"orch/agent/lib/backoff"
)

// After a handover, the old process goes on relaying calls but no longer has the state. So it reports
// them, and the new process lists them and decides which must end.

// predecessorCallsInterval is how often the calls of older processes are checked.
const predecessorCallsInterval = time.Second

// OpenCalls returns the calls of containers that this process relays.
func (n *Network) OpenCalls() (calls []handover.Call) {
	for key, open := range n.calls.log.countOpen() {
		if key.from != (caller{}) {
			calls = append(calls, handover.Call{Caller: key.from.service, Project: key.from.project,
				Callee: key.callee, Open: open})
		}
	}
	return calls
}

// EndCalls closes the connections of some of the OpenCalls.
func (n *Network) EndCalls(calls []handover.Call) {
	n.calls.log.endForbidden(func(from caller, callee string) bool {
		matches := func(c handover.Call) bool { return callerOf(c) == from && c.Callee == callee }
		return !slices.ContainsFunc(calls, matches)
	})
}

// RunPredecessorCalls is like RunCalls, for the connections of older processes.
func (n *Network) RunPredecessorCalls(ctx context.Context) error {
	for backoff.Sleep(ctx, predecessorCallsInterval) {
		v := n.views.View()
		if !v.HasIsolatedProject() {
			continue
		}

		var forbidden []handover.Call
		for _, call := range n.cfg.Predecessor.Calls() {
			if !mayContinue(v, callerOf(call), call.Callee) {
				forbidden = append(forbidden, call)
			}
		}
		n.cfg.Predecessor.EndCalls(forbidden)
	}
	return nil
}

// predecessorCalls returns the calls of older processes, for a listing.
func (n *Network) predecessorCalls() (calls []api.Call) {
	for _, c := range n.cfg.Predecessor.Calls() {
		calls = append(calls, api.Call{Caller: c.Caller, CallerProject: c.Project, Callee: c.Callee,
			Last: time.Now(), Open: c.Open})
	}
	return calls
}

func callerOf(c handover.Call) caller { return caller{c.Caller, c.Project} }

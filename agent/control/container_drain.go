package control

import (
	"context"
	"slices"
	"sync"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// drainLoop stops draining containers once no node sends them requests.
func (t *leaderTerm) drainLoop(ctx context.Context) error {
	var newestDrain uint64
	var passes int // since that drain began
	return t.runPasses(ctx, noKick, func(ctx context.Context) (time.Duration, error) {
		v := t.views.View()
		if !anyRowStopping(v) {
			return t.cfg.Interval, nil
		}

		err := t.proposeAll(ctx, planDrain(v, t.collectReports(ctx, v), t.cfg.Now()))
		if onlySlowDrains(v, t.cfg.Now()) {
			return t.cfg.Interval, err
		}

		passes++
		if index := newestDrainIndex(v); index > newestDrain {
			newestDrain, passes = index, 0
		}
		return backoff.Doubled(firstDrainInterval, passes, drainInterval), err
	})
}

// newestDrainIndex returns the highest index of a draining row, or 0.
func newestDrainIndex(v *fsm.State) (index uint64) {
	for _, row := range v.Containers {
		if row.Desired == fsm.Draining {
			index = max(index, row.Index)
		}
	}
	return index
}

// onlySlowDrains reports whether all rows that should stop are in the extension of drainDeadline, or wait for an
// impaired node.
func onlySlowDrains(v *fsm.State, now int64) bool {
	return !slices.ContainsFunc(v.Containers, func(row fsm.Container) bool {
		if n, _ := v.Node(row.Node); n.Impaired && row.Desired == fsm.Stopped {
			return false
		}
		return row.Desired != fsm.Running && (now < row.DrainDeadline || now >= drainDeadline(v, row))
	})
}

func anyRowStopping(v *fsm.State) bool {
	return slices.ContainsFunc(v.Containers, func(row fsm.Container) bool {
		return row.Desired != fsm.Running && !(row.Paused && row.Observed == fsm.Stopped)
	})
}

// collectReports concurrently queries every node that may still be serving.
func (t *leaderTerm) collectReports(ctx context.Context, v *fsm.State) map[string]Report {
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := map[string]Report{}
	for _, n := range v.Nodes {
		if isDown(n.Status) {
			continue
		}

		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, reportTimeout+t.cfg.PeerDelay)
			defer cancel()
			r, err := t.peers.Report(ctx, n.ID)
			if err != nil {
				return // without a report, the node is assumed to still use its rows
			}

			mu.Lock()
			defer mu.Unlock()
			out[n.ID] = r
		})
	}
	wg.Wait()

	return out
}

func isDown(s fsm.NodeStatus) bool { return s == fsm.NodeDead || s == fsm.NodeLeft }

// routingGrace is how long after its deadline a drain waits for nodes that have not seen it yet. A
// drain that does not wait for connections is past its deadline before any follower can know of it.
const routingGrace = time.Second

// routesToRow reports whether some node's routing table is older than the drain of a row.
func routesToRow(reports map[string]Report, row fsm.Container) bool {
	for _, r := range reports {
		if r.Serving < row.Index {
			return true
		}
	}
	return false
}

// planDrain stops each draining row that every live node has released, whose deadline has passed,
// or whose container has exited. It removes the rows whose node is down and cannot confirm the
// stop.
//
// The deadline applies even if a live node has not released the row, or one unhealthy node would
// block every rollout, drain and scale-down. If that node still sends a request to the container,
// the connection is refused and the request goes to the next container.
func planDrain(v *fsm.State, reports map[string]Report, now int64) []Action {
	var plan []Action
	busy := rowsWithRequests(v, reports)
	for _, row := range v.Containers {
		if row.Desired == fsm.Running {
			continue
		}

		n, _ := v.Node(row.Node)
		blocker := drainBlocker(v, row, reports, busy)
		free, expired := blocker == "", now >= drainDeadline(v, row)
		stop := func(stopReason, reason string) {
			plan = append(plan, Action{fsm.Stop{Row: row.Row(), Reason: stopReason}, reason})
		}

		switch {
		case isDown(n.Status) && stopUnconfirmed(v, row):
		case isDown(n.Status) && (row.Desired == fsm.Stopped || free || expired):
			reason := "node " + row.Node + " is down and cannot confirm that the container has stopped"
			plan = append(plan, Action{fsm.Forget{Row: row.Row(), Reason: reason}, reason})
		case row.Desired == fsm.Stopped:
			plan = append(plan, planSkippedStop(v, row, now)...)
		case row.Observed == fsm.Stopped:
			stop(row.Reason, "container has exited")
		case free:
			stop(row.Reason, "no requests in flight")
		case expired && now < row.DrainDeadline+routingGrace.Milliseconds() && routesToRow(reports, row):
		case expired:
			stop(blocker+" at the drain deadline", "deadline")
		}
	}

	return limitActions(plan)
}

// stopUnconfirmed reports whether a row on a lost node must stay in the state, because another
// container could otherwise start on its volume while it is still writing. That cannot happen on
// the lost node itself, which stops its old containers first when it comes back.
func stopUnconfirmed(v *fsm.State, row fsm.Container) bool {
	if row.Paused && v.RowFrozen(row) {
		return true
	}
	n, _ := v.Node(row.Node)
	sv, _ := v.Service(row.Service)
	_, exclusive := v.RequiredVolume(sv.SpecOf(row))
	shared := n.Status == fsm.NodeDead && len(n.SharedWith()) > 0 && len(v.RowVolumes(row)) > 0
	mayConflict := (exclusive && shared) || runMayContinue(v, sv, row)
	return mayConflict && !hasStaleVolume(v, row)
}

// nodeRow is a node that has requests in flight to a row.
type nodeRow struct {
	node string
	row  rowKey
}

// rowsWithRequests returns the nodes that have requests in flight to rows that are being stopped.
func rowsWithRequests(v *fsm.State, reports map[string]Report) map[nodeRow]bool {
	stopping := map[rowKey]bool{}
	for _, row := range v.Containers {
		if row.Desired != fsm.Running {
			stopping[rowKeyOf(row)] = true
		}
	}
	out := map[nodeRow]bool{}
	for id, r := range reports {
		for _, l := range r.Loads {
			if k := (rowKey{l.Service, l.Number, l.Generation}); l.InFlight > 0 && stopping[k] {
				out[nodeRow{id, k}] = true
			}
		}
	}
	return out
}

// drainBlocker names a live node that has not yet seen that the row is draining, or that has
// requests in flight to it. It returns "" if there is none. The row's index is at least that of the
// drain command.
func drainBlocker(v *fsm.State, row fsm.Container, reports map[string]Report, busy map[nodeRow]bool) string {
	for _, n := range v.Nodes {
		if isDown(n.Status) {
			continue
		}
		r, ok := reports[n.ID]
		if !ok {
			return "node " + n.ID + " did not report whether it still sends requests to the container"
		}
		if r.Serving < row.Index {
			return "node " + n.ID + " was still routing with an outdated state"
		}
		if busy[nodeRow{n.ID, rowKeyOf(row)}] {
			return "requests from node " + n.ID + " were still in flight"
		}
	}
	return ""
}

// maxScaleDownDrain limits how long a container that autoscaling removes may finish its requests.
const maxScaleDownDrain = 10 * time.Minute

// drainDeadline returns the time (ms) at which a draining row is stopped even if it has requests. Scaling down
// is not urgent, so it waits for as long as a request may take. The extension is not stored, so it ends as soon
// as something waits for the row.
func drainDeadline(v *fsm.State, row fsm.Container) int64 {
	sv, _ := v.Service(row.Service)
	extension := min(time.Duration(sv.Spec.Timeout), maxScaleDownDrain) - time.Duration(sv.Spec.Drain)
	if extension <= 0 || !followsAutoscaling(sv, row) || isStopAwaited(v, sv, row) {
		return row.DrainDeadline
	}
	return row.DrainDeadline + extension.Milliseconds()
}

// followsAutoscaling reports whether a row is being removed or moved, and autoscaling is the last thing that has
// changed its service. Moves count, because scaling down often leaves the nodes to be rebalanced.
func followsAutoscaling(sv fsm.Service, row fsm.Container) bool {
	leavesNode := row.Desired == fsm.Draining && row.NextNode != row.Node && !row.Paused
	autoscales := sv.Spec.Scale.Min < sv.Spec.Scale.Max && sv.Manual == 0 && !sv.Stopped && !sv.Removing
	return leavesNode && autoscales && hasScaledSinceUpdate(sv)
}

// hasScaledSinceUpdate ignores revisions that replace no container, such as one with another target.
func hasScaledSinceUpdate(sv fsm.Service) bool {
	for _, r := range slices.Backward(sv.Revisions) {
		if r.Build != sv.Newest().Build {
			return false
		}
		if r.Outcome == fsm.Good && sv.Decision.At > r.Ended {
			return true
		}
	}
	return false
}

// isStopAwaited reports whether a draining row holds up a change of its node, volume, network or port, or the
// growth of its service.
func isStopAwaited(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	if n.Leaving() || isDown(n.Status) || v.RowFrozen(row) || v.ServiceStopsFirst(sv) {
		return true
	}

	if row.OnDefaultNetwork || hasStaleVolume(v, row) || v.PortOwner(row.Port) != "" {
		return true
	}

	drainBegan := row.DrainDeadline - time.Duration(sv.Spec.Drain).Milliseconds()
	remaining := 0 // of the rows that the service had then
	for _, other := range v.Rows(sv.Name) {
		stays := other.Desired == fsm.Running || other.NextNode != ""
		wasAdded := other.Created > row.Created && other.Began > drainBegan
		if stays && !wasAdded {
			remaining++
		}
	}

	return sv.Decision.Desired > remaining
}

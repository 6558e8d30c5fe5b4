package control

import (
	"context"
	"sync"
	"time"

	"orch/fsm"
)

// drainLoop stops what nobody sends requests to any more.
func (t *leaderTerm) drainLoop(ctx context.Context) error {
	return t.runPasses(ctx, noKick, func(ctx context.Context) (time.Duration, error) {
		v := t.views.View()
		if !anyRowStopping(v) {
			return t.cfg.Interval, nil
		}
		return drainInterval, t.proposeAll(ctx, planDrain(v, t.collectReports(ctx, v), t.cfg.Now()))
	})
}

func anyRowStopping(v *fsm.State) bool {
	for _, row := range v.Containers {
		if row.Desired != fsm.Running && !(row.Paused && row.Observed == fsm.Stopped) {
			return true
		}
	}
	return false
}

// collectReports asks every node that may still serve, all at once.
func (t *leaderTerm) collectReports(ctx context.Context, v *fsm.State) map[string]Report {
	var mu sync.Mutex
	var wg sync.WaitGroup
	out := map[string]Report{}
	for _, n := range v.Nodes {
		if isDown(n.Status) {
			continue
		}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, reportTimeout)
			defer cancel()
			r, err := t.peers.Report(ctx, n.ID)
			if err != nil {
				return // counts as: not released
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

// planDrain stops each draining row that every live node has let go of, or whose
// time is up or whose container has ended, and forgets those whose node cannot say
// that they have stopped.
func planDrain(v *fsm.State, reports map[string]Report, now int64) []Action {
	var plan []Action
	busy := inFlight(v, reports)
	for _, row := range v.Containers {
		if row.Desired == fsm.Running {
			continue
		}
		n, _ := v.Node(row.Node)
		blocker := drainBlocker(v, row, reports, busy)
		free, expired := blocker == "", now >= row.DrainDeadline
		stop := func(reason, why string) {
			plan = append(plan, Action{fsm.Stop{Row: row.Row(), Reason: reason}, why})
		}
		switch {
		case isDown(n.Status) && stopUnconfirmed(v, row):
		case isDown(n.Status) && (row.Desired == fsm.Stopped || free || expired):
			why := "node " + row.Node + " is lost and cannot say that it has stopped"
			plan = append(plan, Action{fsm.Forget{Row: row.Row(), Reason: why}, why})
		case row.Desired == fsm.Stopped:
		case row.Observed == fsm.Stopped:
			stop(row.Reason, "it has ended")
		case free:
			stop(row.Reason, "no node has requests on it")
		case expired:
			stop(blocker+" at the end of the drain", "deadline")
		}
	}
	return limitActions(plan)
}

// stopUnconfirmed reports whether a row of a lost node has to stay in the table, because another
// container could start on its volume while it still writes. On the lost node itself none can: that
// ends the old containers first when it returns.
func stopUnconfirmed(v *fsm.State, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	sv, _ := v.Service(row.Service)
	_, exclusive := v.Awaits(sv.SpecOf(row))
	shared := n.Status == fsm.NodeDead && len(n.SharedWith()) > 0 && len(v.RowVolumes(row)) > 0 && !hasStaleVolume(v, row)
	return row.Paused && v.RowFrozen(row) || exclusive && shared
}

// nodeRow is a node that has requests in flight on a row.
type nodeRow struct {
	node string
	row  rowKey
}

// inFlight are the nodes that have requests in flight on rows that are to end.
func inFlight(v *fsm.State, reports map[string]Report) map[nodeRow]bool {
	ends := map[rowKey]bool{}
	for _, row := range v.Containers {
		if row.Desired != fsm.Running {
			ends[rowKeyOf(row)] = true
		}
	}
	out := map[nodeRow]bool{}
	for id, r := range reports {
		for _, l := range r.Loads {
			if k := (rowKey{l.Service, l.Number, l.Generation}); l.InFlight > 0 && ends[k] {
				out[nodeRow{id, k}] = true
			}
		}
	}
	return out
}

// drainBlocker says which live node does not serve yet from a table in which the row drains, or
// has requests in flight on it; "" when there is none. The row's index is that of the drain
// or a later one.
func drainBlocker(v *fsm.State, row fsm.Container, reports map[string]Report, busy map[nodeRow]bool) string {
	for _, n := range v.Nodes {
		if isDown(n.Status) {
			continue
		}
		r, ok := reports[n.ID]
		if !ok {
			return "node " + n.ID + " did not answer whether it still sends requests there"
		}
		if r.Serving < row.Index {
			return "node " + n.ID + " still served from an older table"
		}
		if busy[nodeRow{n.ID, rowKeyOf(row)}] {
			return "requests from node " + n.ID + " were still in flight"
		}
	}
	return ""
}

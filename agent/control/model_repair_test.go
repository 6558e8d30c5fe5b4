package control

import (
	"slices"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
)

// awaitRepairs waits until no broken container runs on a node that the leader can reach. Each has the time
// that the table gives for its case.
func (m *clusterModel) awaitRepairs() {
	// The restart of one container can postpone those of the others.
	for turns := len(m.s.Containers) + 1; ; turns-- {
		n, c := m.findBrokenContainer()
		if c == nil {
			return
		}

		m.stats.checks[promiseRepaired]++
		m.waitWhileBroken(n, c, m.now+repairMargin) // until the leader has found its case
		due, known := m.restartTime(c), len(m.log)
		if n.runsBroken(c) && due > m.now+longestRepairWait { // due comes from the code under test
			m.fail(promiseRepaired, "%s is to be restarted in %d s, later than any line of the table", c, (due-m.now)/1000)
		}
		m.waitWhileBroken(n, c, due+repairMargin)

		if !n.runsBroken(c) {
			continue
		}
		if !n.hasLeader() {
			return
		}

		postponed := m.restartTime(c)
		if postponed <= due || turns <= 0 {
			m.fail(promiseRepaired, "%s is still broken, %d s after its time in the table", c, (m.now-due)/1000)
		}
		if postponed > m.latestRestartTime(c, known) {
			m.fail(promiseRepaired, "the restart of %s is postponed by %d s without a cause", c, (postponed-due)/1000)
		}
		m.stats.paths["postponed repair"]++
	}
}

// latestRestartTime returns until when (ms) the log entries from the given one on may postpone the restart of a
// broken container. It is 0 if none of them is a cause that the table names.
func (m *clusterModel) latestRestartTime(c *modelContainer, from int) (latest int64) {
	row, _ := m.log[from-1].state.Container(c.row.Service, c.row.Number)

	for i := from; i < len(m.log); i++ {
		before, e := m.log[i-1].state, m.log[i]
		restart, isRestart := e.command.(fsm.RestartUnhealthy)

		switch {
		case e.refusal != nil:
			continue
		case isRestart && restart.Row.Service == row.Service && restart.Row.Number != row.Number:
			latest = max(latest, e.state.Stamp+sharedFailureWait)
		case changesDependency(before, e.state, row.Service):
			latest = max(latest, row.UnhealthySince+sharedFailureWait)
		}
	}
	return latest
}

// changesDependency reports whether another service has lost its last healthy container, or gained its first.
func changesDependency(before, after *fsm.State, service string) bool {
	return slices.ContainsFunc(after.Services, func(other fsm.Service) bool {
		wasUp := countHealthy(before.Rows(other.Name)) > 0
		isUp := countHealthy(after.Rows(other.Name)) > 0
		return other.Name != service && wasUp != isUp
	})
}

func (m *clusterModel) waitWhileBroken(n *modelNode, c *modelContainer, until int64) {
	for m.now < until && n.runsBroken(c) {
		m.wait(time.Duration(min(20_000, until-m.now))*time.Millisecond, 0)
	}
}

// runsBroken is false once a container has got its stop signal, because a worker may need minutes to exit.
func (n *modelNode) runsBroken(c *modelContainer) bool {
	return slices.Contains(n.containers, c) && c.broken && !c.exited && !c.stopped
}

// restartTime returns when (ms) the table restarts a container, or the time of its row's last change if it does not.
func (m *clusterModel) restartTime(c *modelContainer) int64 {
	row, _ := m.s.Container(c.row.Service, c.row.Number)
	sv, _ := m.s.Service(row.Service)
	at, _ := newRepairPlanner(m.s, nil, m.now).policy.RestartTime(sv, row)

	// A new leader has not seen a row pass that is down, and takes it for a starting one.
	if row.Health() == fsm.RowDown && row.Code == fsm.CauseSlowStart && m.electedAt >= row.Since {
		at = row.Since + health.StartTimeout(sv, row).Milliseconds()
	}
	return max(at, row.Since)
}

func (m *clusterModel) findBrokenContainer() (*modelNode, *modelContainer) {
	for _, n := range m.nodes {
		for _, c := range n.containers {
			if n.runsBroken(c) {
				return n, c
			}
		}
	}
	return nil, nil
}

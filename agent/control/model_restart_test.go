package control

import (
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The promises about the containers that orch must not restart.
const (
	promiseRestartPolicy = "an explicit restart policy is obeyed"
	promiseUnpassed      = "a check that has never passed is not health, and causes no restart"
)

// restartHistory follows the exits that orch did not cause.
type restartHistory struct {
	crashed map[generation]bool
	retries map[generation]int // the crashes of its row since that was last replaced as planned
	down    map[modelBuild]int // the containers without a retry left, until a user's next command
}

type generation struct{ created, number uint64 }

func generationOf(row fsm.Container) generation { return generation{row.Created, row.Generation} }

type modelBuild struct {
	service string
	build   uint64
}

func newRestartHistory() restartHistory {
	return restartHistory{crashed: map[generation]bool{}, retries: map[generation]int{}, down: map[modelBuild]int{}}
}

// retriesOf returns how often a spec of the model lets a container be restarted after a crash.
func retriesOf(s appspec.Spec) (retries int, limited bool) {
	retries, limited = map[string]int{"no": 0, "on-failure:2": 2}[s.Restart]
	return retries, limited && !s.RunOnce
}

// crash ends a container without orch or a reboot being the cause.
func (n *modelNode) crash(c *modelContainer, reason string) {
	if !c.exited && !c.stopped && c.command == "" && c.spec.LimitsRestarts() {
		n.m.updates.restarts.crashed[generationOf(c.row)] = true
	}
	n.kill(c, reason)
}

// hasCrashed is false for a row without a limit on its restarts.
func (m *clusterModel) hasCrashed(row fsm.Container) bool {
	return m.updates.restarts.crashed[generationOf(row)]
}

// checkRestartIsAllowed does not apply on a node that is down, whose containers start elsewhere whatever they did.
func (m *clusterModel) checkRestartIsAllowed(command fsm.Command) {
	var restarted fsm.Row
	switch c := command.(type) {
	case fsm.Relaunch:
		restarted = c.Row
	case fsm.RestartUnhealthy:
		restarted = c.Row
	case fsm.BackOff:
		restarted = c.Row
	case fsm.Place:
		m.checkNoneTakesItsPlace(c)
		return
	default:
		return
	}

	row, _ := m.s.Container(restarted.Service, restarted.Number)
	if n, _ := m.s.Node(row.Node); isDown(n.Status) {
		return
	}

	c := m.node(row.Node).containerOf(row)
	runs := c != nil && !c.exited && row.Observed == fsm.Running
	if runs && hasTrait(row.Image, failsOwnCheck) && !c.hung {
		m.checkUnpassedIsSpared(row)
	}

	allowed, limited := retriesOf(specOf(m.s, row))
	if !limited {
		return
	}

	m.stats.checks[promiseRestartPolicy]++
	if runs {
		m.fail(promiseRestartPolicy, "%s stops %s/%d for its check", commandName(command), row.Service, row.Number)
	}

	used := m.updates.restarts.retries[generationOf(row)]
	if m.hasCrashed(row) && used >= allowed && !row.StandIn { // a move needs its stand-in
		m.fail(promiseRestartPolicy, "%s/%d is restarted after %d retries", row.Service, row.Number, used)
	}
}

// checkNoneTakesItsPlace checks that a container that stays down counts as a replica.
func (m *clusterModel) checkNoneTakesItsPlace(c fsm.Place) {
	sv, _ := m.s.Service(c.Service)
	down := m.updates.restarts.down[modelBuild{sv.Name, sv.Newest().Build}]
	if down == 0 || c.StandIn || c.Build != 0 {
		return
	}

	isReplica := func(row fsm.Container) bool { return row.Desired == fsm.Running && !row.StandIn }
	replicas := 0
	for _, row := range m.s.Rows(sv.Name) {
		if isReplica(row) {
			replicas++
		}
	}
	if replicas+down >= sv.Decision.Desired {
		m.fail(promiseRestartPolicy, "%s/%d takes the place of a container that stays down", c.Service, c.Number)
	}
}

// followRestarts counts the retries, and checks that no container stays down that has one left.
func (m *clusterModel) followRestarts(source string, command fsm.Command, before *fsm.State) {
	h := &m.updates.restarts
	if source == userSource {
		clear(h.down)
	}

	switch c := command.(type) {
	case fsm.Relaunch:
		was, _ := before.Container(c.Row.Service, c.Row.Number)
		is, _ := m.s.Container(c.Row.Service, c.Row.Number)
		used := h.retries[generationOf(was)]
		if m.hasCrashed(was) && was.Observed == fsm.Stopped {
			used++
		}
		if used > 0 {
			h.retries[generationOf(is)] = used
		}

	case fsm.Observe:
		was, existed := before.Container(c.Service, c.Number)
		_, exists := m.s.Container(c.Service, c.Number)
		allowed, limited := retriesOf(specOf(before, was))
		if !limited || !existed || exists || was.Desired != fsm.Running {
			return
		}

		if used := h.retries[generationOf(was)]; !m.hasCrashed(was) || used < allowed {
			m.fail(promiseRestartPolicy, "%s/%d stays down after %d retries: %s", c.Service, c.Number, used, c.Reason)
		}
		h.down[modelBuild{c.Service, was.Build}]++
		m.stats.paths["container stays down with "+specOf(before, was).Restart]++
	}
}

// mustPassOwnCheck reports whether a version fails an optional command that an earlier version has passed.
func (m *clusterModel) mustPassOwnCheck(sv fsm.Service) bool {
	return hasTrait(sv.Spec.Image, failsOwnCheck) && mayHavePassedOwnCheck(sv)
}

// keepsBrokenCheck reports whether a user has rolled back to such a version, which orch does not take back.
func (m *clusterModel) keepsBrokenCheck(sv fsm.Service) bool {
	return m.mustPassOwnCheck(sv) && sv.Newest().From != 0 && sv.Newest().Outcome == fsm.Failed
}

func mayHavePassedOwnCheck(sv fsm.Service) bool {
	return slices.ContainsFunc(sv.Revisions, func(r fsm.Revision) bool {
		return r.Spec.Health.IgnoreAfter != 0 && !hasTrait(r.Spec.Image, failsOwnCheck)
	})
}

// checkUnpassedIsSpared is called for the restart of a container that only fails its optional command. That may
// happen in an update from a version that has passed, and so only until the update has failed.
func (m *clusterModel) checkUnpassedIsSpared(row fsm.Container) {
	sv, _ := m.s.Service(row.Service)
	isOnTrial := mayHavePassedOwnCheck(sv) && !sv.BuildWasGood(row.Build) && sv.Newest().Outcome == fsm.Rolling
	if !isOnTrial && row.Health() != fsm.RowBackingOff { // that restart was decided earlier
		m.fail(promiseUnpassed, "%s/%d is restarted for a check that it has never passed", row.Service, row.Number)
	}
}

// checkUnpassedIsShown checks the rows that begin to serve.
func (m *clusterModel) checkUnpassedIsShown(command fsm.Command) {
	c, setsStatus := command.(fsm.SetStatus)
	if !setsStatus || !c.Status {
		return
	}

	row, _ := m.s.Container(c.Row.Service, c.Row.Number)
	if !hasTrait(row.Image, failsOwnCheck) || !row.PassesCheck() {
		return
	}

	m.stats.checks[promiseUnpassed]++
	if row.UnpassedCheck() == "" || row.Reason == "" {
		m.fail(promiseUnpassed, "%s/%d is called healthy", row.Service, row.Number)
	}
}

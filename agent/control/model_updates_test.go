package control

import (
	"slices"

	"orch/fsm"
)

// checkCapacity applies to services that get stand-ins, unless the cluster is recovering from a fault.
// A reboot and the deadline of a drain may stop a container without one.
func (m *clusterModel) checkCapacity(sv fsm.Service, c fsm.Command, before *fsm.State) {
	was, is := before.Rotation(sv.Name), m.s.Rotation(sv.Name)
	if len(is) >= len(was) || m.promises.faulty || sv.Spec.RunOnce {
		return
	}
	stopsFirst := func(r fsm.Revision) bool { return m.stopsFirst(r.Spec) || len(r.Spec.Volumes) > 0 }
	forced := func(row fsm.Container) bool {
		n, _ := before.Node(row.Node)
		after, _ := m.s.Container(row.Service, row.Number)
		return !m.s.InRotation(after) && (n.DrainDeadline != 0 && m.now >= n.DrainDeadline ||
			isRebooting(m.s, row.Node) || m.promises.bootedAt[row.Node] > row.Began)
	}
	if slices.ContainsFunc(sv.Revisions, stopsFirst) || slices.ContainsFunc(was, forced) {
		return
	}
	wanted := sv.Decision.Desired // or fewer, if the command was planned before the service was scaled up
	for _, e := range slices.Backward(m.log) {
		earlier, _ := e.state.Service(sv.Name)
		if serving, ok := e.state.RevisionToPlace(earlier); ok { // its limit applies until a migration has ended
			wanted = min(wanted, serving.Spec.Scale.Max)
		}
		if wanted = min(wanted, earlier.Decision.Desired); e.state.Stamp < m.now-4*maxProposalDelay {
			break
		}
	}
	if m.stats.checks[promiseCapacity]++; len(is) < wanted {
		m.fail(promiseCapacity, "%s leaves %s with %d of %d healthy containers", commandName(c), sv.Name, len(is), wanted)
	}
}

// checkSteady looks in the log for a container that has proved a new version.
func (m *clusterModel) checkSteady(c fsm.EndRollout, before *fsm.State) {
	sv, _ := before.Service(c.Service)
	build, steady := sv.Newest().Build, sv.Spec.SteadyFor().Milliseconds()
	if c.Outcome != fsm.Good || sv.Spec.RunOnce || sv.BuildWasGood(build) {
		return
	}
	m.stats.checks[promiseSteady]++
	isYoung := func(row fsm.Container) bool { return row.Build == build && !row.StandIn && m.now-row.Since < steady }
	if !m.promises.faulty && sv.Newest().Number > 1 && slices.ContainsFunc(before.Rotation(sv.Name), isYoung) {
		m.stats.paths["update with one wait"]++
	}
	until := m.now
	for _, e := range slices.Backward(m.log) {
		if until < sv.Added {
			break
		}
		for _, row := range e.state.Rows(sv.Name) {
			if row.Build == build && row.Status && row.Desired == fsm.Running && until-row.Since >= steady {
				return
			}
		}
		until = e.state.Stamp
	}
	m.fail(promiseSteady, "revision %d of %s is good: %s", c.Revision, sv.Name, c.Reason)
}

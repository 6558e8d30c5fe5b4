package control

import (
	"slices"
	"testing"

	"orch/fsm"
)

// noteFault suspends the promises that a fault excuses, until the cluster has recovered.
func (m *clusterModel) noteFault() {
	m.promises.faulty = true
	m.promises.hadFault = true
	clear(m.promises.awaited)
}

// noteRecovery puts those promises in force again, as soon as nothing is left of the faults.
func (m *clusterModel) noteRecovery() {
	if m.promises.faulty && m.hasRecovered() {
		m.promises.faulty = false
		m.stats.paths["recovery from a fault"]++
	}
}

// hasRecovered looks at the machines as well as the state, which may not show a fault yet.
// A command that is still on its way may be a reaction to a fault.
func (m *clusterModel) hasRecovered() bool {
	if m.leader == nil || len(m.pending) > 0 || m.hasDependencyOutage() {
		return false
	}

	for _, n := range m.nodes {
		if !n.isWorkingMember() || slices.ContainsFunc(n.containers, n.isDisturbed) {
			return false
		}
	}

	for _, sv := range m.s.Services {
		if m.problemOf(sv) != "" {
			return false
		}
	}

	for _, row := range m.s.Containers {
		if !m.s.InRotation(row) || m.probe(m.leader.node, row) != nil {
			return false
		}
	}

	return len(m.lostVolumes()) == 0
}

// isWorkingMember reports whether a node has no fault, counts as running, and knows the current state.
func (n *modelNode) isWorkingMember() bool {
	if !n.hasLeader() || n.slow || n.noRepository {
		return false
	}

	record, isMember := n.m.s.Node(n.id)
	return isMember && nodeRunning(record) && n.caughtUp && n.view.Changed == n.m.s.Changed
}

// isDisturbed reports whether a container hangs, is being stopped, or has outlived its row.
func (n *modelNode) isDisturbed(c *modelContainer) bool {
	return c.hung || c.stopped || (c.command == "" && n.isOrphan(c))
}

// hasRunFailedByFault reports whether a fault may have killed a before command or a service that runs once.
// That outlasts a recovery, because only a new revision runs it again.
func (m *clusterModel) hasRunFailedByFault(sv fsm.Service) bool {
	beforeFailed := sv.Task.Failed() && sv.Task.Build == sv.Newest().TaskID()
	runFailed := slices.ContainsFunc(sv.Finished, func(f fsm.FinishedContainer) bool { return f.Failed })

	return m.promises.hadFault && (beforeFailed || runFailed)
}

// isCheckpointFailedByFault reports whether a checkpoint is lost, or its upload keeps failing.
// That outlasts a recovery, because the leader cannot know that the next attempt would succeed.
func (m *clusterModel) isCheckpointFailedByFault(c fsm.Checkpoint) bool {
	isLost := m.s.CheckpointStatus(m.s.History(modelProject), c.ID, m.now) == fsm.CheckpointLost
	keepsFailing := c.Failure.Count >= maxRollbackFailures

	return m.promises.hadFault && (isLost || keepsFailing)
}

func TestModelExcusesOutagesOnlyUntilRecovery(t *testing.T) {
	for _, c := range []struct {
		name  string
		steps history
		want  string // the promise that stopping all containers breaks
	}{
		{"no fault", nil, promiseCapacity},
		{"unnoticed crash", history{"crash web n1"}, ""},
		{"relaunched container", history{"crash web n1", "wait 20s"}, promiseCapacity},
		{"hanging container", history{"hang web n1", "wait 200ms"}, ""},
		{"node that stays off", history{"power-off n3", "wait 200s"}, ""},
		{"node that stays slow", history{"slow-down n3", "wait 70s"}, ""},
		{"node that has returned", history{"power-off n3", "wait 20s", "recover", "wait 20s"}, promiseCapacity},
		{"lost volume", history{"apply db", "wait 20s", "wipe owner", "recover", "wait 70s"}, ""},
		{"second fault", history{"crash web n1", "wait 20s", "cut-off n3", "wait 1s"}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			m := newClusterModel(newModelStats())
			for _, step := range append(history{"apply web", "wait 20s"}, c.steps...) {
				m.runStep(step)
			}

			if got := m.drainAllContainers(t, "web"); got.promise != c.want {
				t.Errorf("broken promise = %q, want %q\n%s", got.promise, c.want, m.describe(20))
			}
		})
	}
}

// drainAllContainers acts as a wrong plan would, and returns the first promise that this breaks.
func (m *clusterModel) drainAllContainers(t *testing.T, service string) (broken violation) {
	defer func() {
		if p := recover(); p != nil {
			broken = p.(violation)
		}
	}()

	for _, row := range m.s.Rotation(clusterName(modelProject, service)) {
		if err := m.commit(userSource, fsm.Drain{Row: row.Row(), Deadline: m.now + 1000}); err != nil {
			t.Fatalf("drain %s/%d: %v", row.Service, row.Number, err)
		}
	}

	return violation{}
}

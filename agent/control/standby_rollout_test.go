package control

import (
	"testing"
	"time"

	"orch/fsm"
)

func TestFrequentStopsForCopiesLetAnUpdateEnd(t *testing.T) {
	for scope, containers := range map[string]int{fsm.ScopeCluster: 1, fsm.ScopeReplica: 3} {
		spec := backedUpSpec(scope, containers, fsm.Backup{Every: fsm.Duration(10 * time.Second), Quiesce: fsm.QuiesceStop}, "x")
		m := newStandbyModel(t, spec)
		spec.Image, spec.Rollout.Steady = "y", fsm.Duration(time.Minute)
		m.tryApply(fsm.PutService{Spec: spec})
		m.run(10 * time.Minute)
		if sv, _ := m.s.Service("db"); sv.Newest().Number != 2 || sv.Newest().Outcome != fsm.Good {
			t.Errorf("scope %s: revision %d is %s, want 2 to be good", scope, sv.Newest().Number, sv.Newest().Outcome)
		}
		before := m.begun
		if m.run(time.Minute); m.begun == before {
			t.Errorf("scope %s: no copy after the update", scope)
		}
	}
}

func TestUpdateThatCannotEndDoesNotEndCopies(t *testing.T) {
	spec := backedUpSpec(fsm.ScopeReplica, 4, fsm.Backup{Every: fsm.Duration(10 * time.Second), Quiesce: fsm.QuiesceStop}, "x")
	m := newStandbyModel(t, spec) // the fourth replica has no node
	before := m.begun
	m.run(10 * time.Minute)
	if sv, _ := m.s.Service("db"); sv.Newest().Outcome == fsm.Good || m.begun == before {
		t.Errorf("the revision is %s, with %d copies; want copies while it is rolling", sv.Newest().Outcome, m.begun-before)
	}
}

func TestStandbyCopySurvivesATakeoverOfItsBackup(t *testing.T) {
	m := newStandbyModel(t, backedUpSpec(fsm.ScopeCluster, 1, fsm.Backup{}, "x"))
	m.tryApply(fsm.PutService{Spec: dataSpec("db", fsm.ScopeCluster, 1, "x")})
	m.run(3 * time.Second)
	m.wantCopyOn("while another service may be applied", "x", "b")
	m.run(time.Minute)
	m.wantCopyOn("later", "x", "")
}

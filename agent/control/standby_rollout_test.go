package control

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestFrequentStopsForCopiesLetAnUpdateEnd(t *testing.T) {
	for scope, containers := range map[string]int{appspec.ScopeCluster: 1, appspec.ScopeReplica: 3} {
		spec := backedUpSpec(scope, containers, appspec.Backup{Every: appspec.Duration(10 * time.Second), Quiesce: appspec.QuiesceStop}, "x")
		m := newStandbyModel(t, spec)
		spec.Image, spec.Rollout.Steady = "y", appspec.Duration(time.Minute)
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
	spec := backedUpSpec(appspec.ScopeReplica, 4, appspec.Backup{Every: appspec.Duration(10 * time.Second), Quiesce: appspec.QuiesceStop}, "x")
	m := newStandbyModel(t, spec) // the fourth replica has no node
	before := m.begun
	m.run(10 * time.Minute)
	if sv, _ := m.s.Service("db"); sv.Newest().Outcome == fsm.Good || m.begun == before {
		t.Errorf("the revision is %s, with %d copies; want copies while it is rolling", sv.Newest().Outcome, m.begun-before)
	}
}

func TestStandbyCopySurvivesATakeoverOfItsBackup(t *testing.T) {
	m := newStandbyModel(t, backedUpSpec(appspec.ScopeCluster, 1, appspec.Backup{}, "x"))
	m.tryApply(fsm.PutService{Spec: dataSpec("db", appspec.ScopeCluster, 1, "x")})
	m.run(3 * time.Second)
	m.wantCopyOn("while another service may be applied", "x", "b")
	m.run(time.Minute)
	m.wantCopyOn("later", "x", "")
}

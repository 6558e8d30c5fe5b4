package control

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/fsm"
	"orch/fsm/appspec"
)

// verifyModel has the volumes a and b of two services, each with a standby copy and a backup.
type verifyModel struct {
	*volumeModel
	ended map[string]int // runs with a result, by key
}

func verifiedSpec(name string, verify ...string) appspec.Spec {
	spec := dataSpec("service-"+name, appspec.ScopeCluster, 1, name)
	spec.Volumes[0].Backup = &appspec.Backup{Verify: verify}
	return spec
}

func newVerifyModel(t rapid.TB, repository bool) *verifyModel {
	m := &verifyModel{newVolumeModel(t, false, verifiedSpec("a", "check"), verifiedSpec("b", "check")), map[string]int{}}
	m.runUntil("the volumes are ready", m.settled)
	s := *m.s
	if repository {
		s.BackupRepository = &fsm.BackupRepository{ID: "r"}
	}
	s.Backups = nil
	for _, r := range s.Volumes {
		other := s.Nodes[slices.IndexFunc(s.Nodes, func(n fsm.Node) bool { return n.ID != r.Node })]
		s.Backups = append(s.Backups, fsm.BackupRecord{Key: r.Key, Standby: fsm.StandbyCopy{ID: 1, Node: other.ID, At: m.now},
			History: fsm.BackupHistory{Newest: fsm.StoredBackup{ID: "backup-" + r.Key, Copy: 1, At: m.now}}})
	}
	m.s = &s
	return m
}

func (m *verifyModel) record(key string) fsm.BackupRecord {
	r, _ := m.s.BackupRecord(key)
	return r
}

// plan proposes each action twice, as two leaders might.
func (m *verifyModel) plan() {
	plan := planVerifications(m.s, m.now)
	for _, a := range slices.Concat(plan, plan) {
		m.tryApply(a.Command)
	}
}

func (m *verifyModel) finish(key string, passed bool) {
	run := m.record(key).Verification.Run
	if m.isUp(run.Node) && m.tryApply(fsm.EndVerification{Key: key, Run: run.ID, Node: run.Node, Passed: passed, Reason: "checked"}) {
		m.ended[key]++
	}
}

// minutesOfRuns lets time pass, and returns the minutes in which a run of volume a ended.
func (m *verifyModel) minutesOfRuns(d time.Duration, passed bool) string {
	var minutes []int
	for minute := range int(d / time.Minute) {
		before := m.ended["a"]
		m.plan()
		m.finish("a", passed)
		m.finish("b", true)
		if m.ended["a"] > before {
			minutes = append(minutes, minute)
		}
		m.now += time.Minute.Milliseconds()
	}
	return fmt.Sprint(minutes)
}

func TestVerificationRunsDailyAndBacksOff(t *testing.T) {
	m := newVerifyModel(t, true)
	want := func(d time.Duration, passed bool, minutes string) {
		t.Helper()
		if got := m.minutesOfRuns(d, passed); got != minutes {
			t.Fatalf("runs in the minutes %s, want %s", got, minutes)
		}
	}
	want(48*time.Hour, true, "[0 1440]")
	want(24*time.Hour, false, "[0 10 30 70 150 310 630 990 1350]")
	m.tryApply(fsm.RequestVerification{Key: "a"})
	want(time.Hour, false, "[0]")
	m.tryApply(fsm.PutService{Spec: verifiedSpec("a", "fixed")})
	m.run(60)
	want(time.Hour, true, "[0]")
	if state := m.record("a").Verification; state.Failure.Count != 0 || state.Passed == 0 {
		t.Errorf("verification = %+v, want it passed", state)
	}
}

func TestVerificationPrefersANodeWithoutTheData(t *testing.T) {
	m := newVerifyModel(t, true)
	owner, _ := m.s.Volume("a")
	standby := m.record("a").Standby.Node
	m.plan()
	third := m.record("a").Verification.Run
	if third.Node == "" || third.Node == owner.Node || third.Node == standby || third.Backup != "backup-a" {
		t.Fatalf("run = %+v, want backup-a on neither %s nor %s", third, owner.Node, standby)
	}
	for _, next := range []string{standby, owner.Node} {
		m.setStatus(m.record("a").Verification.Run.Node, fsm.NodeDead)
		for range 3 {
			m.plan()
			m.finish("b", true)
		}
		if state := m.record("a").Verification; state.Run.Node != next || state.Failure.Count != 0 {
			t.Fatalf("verification = %+v after its node died, want a run on %s and no failure", state, next)
		}
	}
	m.now += (fsm.VerifyTimeout + verifyReportMargin).Milliseconds()
	m.plan()
	if failure := m.record("a").Verification.Failure; !strings.Contains(failure.Reason, "reported no result") {
		t.Errorf("failure = %+v, want a timeout", failure)
	}
}

func TestVerificationWithoutRepositoryNeedsTheStandbyNode(t *testing.T) {
	m := newVerifyModel(t, false)
	standby := m.record("a").Standby.Node
	m.setStatus(standby, fsm.NodeDead)
	if m.plan(); !strings.Contains(VerificationObstacle(m.s, "a"), standby+", which has the standby copy, is down") {
		t.Errorf("obstacle = %q, want the node of the standby copy", VerificationObstacle(m.s, "a"))
	}
	m.setStatus(standby, fsm.NodeAlive)
	m.plan()
	if run := m.record("a").Verification.Run; run.Node != standby || run.Backup != "" {
		t.Errorf("run = %+v, want the standby copy on %s", run, standby)
	}
}

// A node has one run at a time, and no request is lost.
func TestVerificationsUnderRandomEvents(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newVerifyModel(t, rapid.Bool().Draw(t, "repository"))
		requested := map[string]uint64{}
		for range 40 {
			key := rapid.SampledFrom([]string{"a", "b"}).Draw(t, "key")
			switch rapid.IntRange(0, 4).Draw(t, "event") {
			case 0:
				m.setStatus(rapid.SampledFrom(m.s.Nodes).Draw(t, "node").ID, rapid.SampledFrom([]fsm.NodeStatus{fsm.NodeAlive, fsm.NodeDead}).Draw(t, "status"))
			case 1:
				m.tryApply(fsm.RequestVerification{Key: key})
				requested[key] = m.s.Applied
			case 2:
				m.finish(key, rapid.Bool().Draw(t, "passed"))
			case 3:
				m.now += rapid.Int64Range(0, fsm.VerifyInterval.Milliseconds()).Draw(t, "ms")
			}
			m.plan()
			if a, b := m.record("a").Verification.Run, m.record("b").Verification.Run; a.ID != 0 && a.Node == b.Node {
				t.Fatalf("runs %+v and %+v are on one node", a, b)
			}
		}
		for _, n := range m.s.Nodes {
			m.setStatus(n.ID, fsm.NodeAlive)
		}
		m.minutesOfRuns(5*time.Minute, true)
		for key, index := range requested {
			if state := m.record(key).Verification; state.Ended <= index {
				t.Fatalf("verification of %s = %+v, want a run after the request at %d", key, state, index)
			}
		}
	})
}

package control

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// standbyModel adds the leader's plan for standby copies to a volumeModel, and both sides of a copy.
type standbyModel struct {
	*volumeModel
	stuckIn fsm.StandbyPhase // the nodes do nothing in this phase
	begun   int
}

func backedUpSpec(scope string, containers int, backup appspec.Backup, volumes ...string) appspec.Spec {
	spec := dataSpec("db", scope, containers, volumes...)
	for i := range spec.Volumes {
		spec.Volumes[i].Backup = &backup
	}
	return spec
}

func (m *standbyModel) run(d time.Duration) {
	for range int(d.Seconds()) {
		m.step()
		m.reportDirectories()
		for _, a := range planStandby(m.s, m.now) {
			if _, begins := a.Command.(fsm.BeginStandby); m.tryApply(a.Command) && begins {
				m.begun++
			}
		}
		frozen := map[uint64]bool{}
		for _, b := range m.s.Backups {
			if run := b.Run; run.Phase == fsm.StandbyFrozen {
				frozen[run.ID] = true
			}
			switch run := b.Run; {
			case run.Phase == m.stuckIn || !m.isUp(run.To):
			case run.Phase == fsm.StandbyCopying && run.Method != appspec.StandbyDump:
				m.tryApply(fsm.ReportStandby{ID: run.ID, Node: run.To, Copied: true})
			case run.Phase == fsm.StandbySyncing:
				m.tryApply(fsm.FinishStandby{ID: run.ID, Node: run.To, Bytes: make([]int64, len(m.s.StandbyRunOf(run.ID)))})
			default:
				m.tryApply(fsm.ConfirmStandby{ID: run.ID, Node: run.From})
			}
		}
		if len(frozen) > 1 {
			m.t.Fatalf("copies %v of one service are frozen at once", frozen)
		}
	}
}

func (m *standbyModel) reportDirectories() {
	for _, r := range m.s.Volumes {
		if r.State != fsm.VolumeExpected {
			continue
		}
		report := fsm.ReportVolumes{Node: r.Node, Seen: m.s.Applied}
		for _, owned := range volumesOwnedBy(m.s, r.Node) {
			report.Directories = append(report.Directories, fsm.FoundDirectory{Key: owned.Key, Epoch: owned.Epoch})
		}
		m.tryApply(report)
	}
}

func (m *standbyModel) record(key string) fsm.BackupRecord {
	b, _ := m.s.BackupRecord(key)
	return b
}

func (m *standbyModel) wantCopyOn(when, key, node string) {
	m.t.Helper()
	if b := m.record(key); b.Standby.Node != node || b.Standby.Missing {
		m.t.Fatalf("%s: record = %+v, want a copy on %q", when, b, node)
	}
}

func newStandbyModel(t *testing.T, spec appspec.Spec) *standbyModel {
	m := &standbyModel{volumeModel: newVolumeModel(t, false, spec)}
	m.run(time.Minute)
	return m
}

func TestStandbyFollowsItsSchedule(t *testing.T) {
	m := newStandbyModel(t, backedUpSpec(appspec.ScopeCluster, 1, appspec.Backup{Every: appspec.Duration(5 * time.Minute)}, "x", "y"))
	m.run(15 * time.Minute)
	if x, y := m.record("x").Standby, m.record("y").Standby; m.begun != 4 || x.ID != y.ID || x.Node != "b" {
		t.Errorf("%d copies, the last are %+v and %+v; want 4, of both volumes to b", m.begun, x, y)
	}
	m.tryApply(fsm.RequestStandby{Key: "y"})
	if m.run(time.Minute); m.begun != 5 {
		t.Errorf("%d copies after a request, want 5", m.begun)
	}
}

func TestStandbyNodeIsReplaced(t *testing.T) {
	spec := backedUpSpec(appspec.ScopeCluster, 1, appspec.Backup{}, "x")
	m := newStandbyModel(t, spec)
	m.setStatus("b", fsm.NodeDead)
	m.run(standbyNodePatience - time.Second)
	m.wantCopyOn("b is briefly down", "x", "b")
	m.run(time.Minute)
	m.setStatus("b", fsm.NodeAlive)
	m.run(time.Minute)
	m.wantCopyOn("b was down for long", "x", "c")
	m.tryApply(fsm.ObserveStandby{Key: "x", ID: m.record("x").Standby.ID, Node: "c", Missing: true})
	m.run(time.Minute)
	m.wantCopyOn("c has lost the copy", "x", "c")
	m.tryApply(fsm.DrainNode{ID: "c", Deadline: m.now + 1e6})
	m.run(time.Minute)
	m.wantCopyOn("c is drained", "x", "b")
	m.tryApply(fsm.MoveVolume{Key: "x", Seen: m.s.Applied, To: "b"})
	m.run(time.Minute)
	m.wantCopyOn("b is the owner", "x", "a")

	m.setStatus("b", fsm.NodeDead)
	m.tryApply(fsm.PutService{Spec: dataSpec("db", appspec.ScopeCluster, 1, "x")})
	m.run(time.Minute)
	m.wantCopyOn("no backup, but the owner is down", "x", "a")
	m.setStatus("b", fsm.NodeAlive)
	m.run(time.Minute)
	m.wantCopyOn("no backup", "x", "")
}

func TestStandbyUsesItsOwnDiskOnlyWithoutAnotherLocation(t *testing.T) {
	m := newStandbyModel(t, backedUpSpec(appspec.ScopeCluster, 1, appspec.Backup{}, "x"))
	m.setStatus("b", fsm.NodeDead)
	m.setStatus("c", fsm.NodeDead)
	m.run(10 * time.Minute)
	m.wantCopyOn("the others are down", "x", "b")
	m.tryApply(fsm.RemoveNode{ID: "b"})
	m.tryApply(fsm.RemoveNode{ID: "c"})
	m.run(time.Minute)
	m.wantCopyOn("the others were removed", "x", "a")
}

func TestStopForStandbyEndsAtItsDeadline(t *testing.T) {
	m := newStandbyModel(t, backedUpSpec(appspec.ScopeCluster, 1, appspec.Backup{Quiesce: appspec.QuiesceStop}, "x"))
	good := m.record("x").Standby
	m.stuckIn = fsm.StandbyFrozen
	m.tryApply(fsm.RequestStandby{Key: "x"})
	for range 300 {
		if m.run(time.Second); m.record("x").CopyFailure.Count > 0 {
			break
		}
	}
	m.run(minStandbyRetry - time.Second)
	if b := m.record("x"); b.Standby != good || !strings.Contains(b.CopyFailure.Reason, "did not finish") || b.Run.ID != 0 || !m.s.Rows("db")[0].Status {
		t.Fatalf("record = %+v, rows = %+v; want the old copy, a failure, and a healthy container", b, m.s.Rows("db"))
	}
	m.stuckIn = ""
	if m.run(time.Minute); m.record("x").Standby.ID == good.ID || m.record("x").CopyFailure.Count != 0 {
		t.Errorf("record = %+v, want a new copy", m.record("x"))
	}
}

func TestReplicasAreCopiedOneByOneOrDumpedOnce(t *testing.T) {
	for _, backup := range []appspec.Backup{{}, {Quiesce: appspec.QuiesceStop}} {
		m := newStandbyModel(t, backedUpSpec(appspec.ScopeReplica, 3, backup, "x"))
		for _, r := range m.s.Volumes {
			if c := m.record(r.Key).Standby; c.ID == 0 || c.Node == r.Node {
				t.Errorf("quiesce %q: copy of %s on %s = %+v, want one on another node", backup.Quiesce, r.Key, r.Node, c)
			}
		}
	}
	m := newStandbyModel(t, backedUpSpec(appspec.ScopeReplica, 3, appspec.Backup{Dump: []string{"dump"}}, "x"))
	if m.begun != 1 || !m.record("x").Standby.Dump {
		t.Errorf("%d copies, records = %+v; want one dump", m.begun, m.s.Backups)
	}
}

func TestPauseForStandbyIsNotAHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t, "a", "b", "c")
		c.mustPropose(fsm.SetLevel{Level: fsm.NewestLevel, Seen: c.View().Applied})
		for _, n := range c.View().Nodes {
			c.mustPropose(fsm.ReportVolumes{Node: n.ID, Seen: c.View().Applied})
		}
		defer c.startDefaultRunners("a", "b", "c")()
		_, stop := c.startLeader("a")
		defer stop()
		spec := testSpec(1)
		spec.Scale.Max, spec.Volumes = 1, []appspec.Volume{{Name: "x", Target: "/x", Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}}}
		c.mustPropose(fsm.PutService{Spec: spec})
		c.waitUntil(5*time.Second, "healthy", healthyRows(1))
		r, _ := c.View().Volume("x")
		c.mustPropose(fsm.ReportVolumes{Node: r.Node, Seen: c.View().Applied, Directories: []fsm.FoundDirectory{{Key: "x", Epoch: r.Epoch}}})
		c.waitUntil(5*time.Second, "a copy begins", func(v *fsm.State) bool { return len(v.Backups) > 0 })
		run := c.View().Backups[0].Run
		c.mustPropose(fsm.ReportStandby{ID: run.ID, Node: run.To, Copied: true})
		c.waitUntil(5*time.Second, "frozen", func(v *fsm.State) bool { return v.Backups[0].Run.Phase == fsm.StandbyFrozen })

		c.net.container(rowAddr(mustRow(t, c, 1))).setFaults(false, true)
		untouched := func(v *fsm.State) bool {
			return v.Containers[0].Status && v.Containers[0].Silent == 0 && v.Containers[0].Generation == 1
		}
		c.holdsFor(maxPause, "the paused container stays in rotation", untouched)
		c.waitUntil(time.Minute, "a hang after the deadline is noticed", func(v *fsm.State) bool { return !untouched(v) })
	})
}

func TestDamageStartsCopiesUntilItsSlotIsRewritten(t *testing.T) {
	for name, c := range map[string]struct {
		slot       int // the first copy is in slot 0
		inRestore  bool
		wantAtOnce int
	}{
		"the last good copy":       {slot: 0, wantAtOnce: 2},
		"the copy before it":       {slot: 1, wantAtOnce: 1},
		"a copy that a user needs": {slot: 0, inRestore: true},
	} {
		m := newStandbyModel(t, backedUpSpec(appspec.ScopeCluster, 1, appspec.Backup{Every: appspec.Duration(5 * time.Minute)}, "x"))
		report := fsm.ReportStandbyDamage{Key: "x", Node: "b", Slot: c.slot, Reason: "rot", InRestore: c.inRestore}
		if !m.tryApply(report) {
			t.Fatalf("%s: the report was refused", name)
		}
		m.run(time.Minute)
		if got := m.begun - 1; got != c.wantAtOnce {
			t.Errorf("%s: %d copies began at once, want %d", name, got, c.wantAtOnce)
		}
		m.run(5 * time.Minute)
		if damage := m.record("x").UnrepairedDamage(); damage != "" {
			t.Errorf("%s: damage after an interval = %q, want none", name, damage)
		}
	}
}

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

// newPreviewDataModel runs a project with the volumes x and y, and requests copies of them for each preview.
func newPreviewDataModel(t *testing.T, backup *appspec.Backup, previews ...string) *standbyModel {
	spec := dataSpec("db", appspec.ScopeCluster, 1, "x", "y")
	spec.Project, spec.Volumes[0].Backup = "shop", backup
	m := newStandbyModel(t, spec)
	shop, _ := m.s.Project("shop")
	settings := fsm.PreviewSettings{Domain: "preview.example", Data: true, Allow: []string{"192.0.2.0/24"}}
	m.tryApply(fsm.PutProject{Name: "shop", Base: shop.Index, Settings: fsm.ProjectSettings{Previews: settings}})
	for _, name := range previews {
		project := fsm.PreviewProject("shop", name)
		m.tryApply(fsm.PutPreview{Parent: "shop", Name: name, Expires: 1 << 50})
		m.tryApply(fsm.DefineNames{Project: project, Volumes: []string{"x", "y"}})
		if !m.tryApply(fsm.CopyPreviewData{Project: project, Volumes: map[string]int64{project + "-x": 1, project + "-y": 1}, Node: "c", Room: 100}) {
			t.Fatalf("the copy for %s was refused", name)
		}
	}
	return m
}

// The model fails if two copies are frozen at once.
func TestPreviewsAreCopiedInTurnWithTheParentsBackup(t *testing.T) {
	for name, backup := range map[string]*appspec.Backup{"none": nil, "pause": {}, "stop": {Quiesce: appspec.QuiesceStop}, "dump": {Dump: []string{"dump"}}} {
		m := newPreviewDataModel(t, backup, "p", "q")
		before := m.record("x").Standby.ID
		m.tryApply(fsm.RequestStandby{Key: "x"})
		m.run(3 * time.Minute)
		for _, project := range []string{"shop-p", "shop-q"} {
			x, _ := m.s.Volume(project + "-x")
			if y, _ := m.s.Volume(project + "-y"); x.Node != "c" || y.Node != "c" || x.Incoming != y.Incoming {
				t.Errorf("%s: volumes = %+v and %+v, want one copy of both on c", name, x, y)
			}
		}
		if b := m.record("x"); b.FailedID != 0 || (b.Standby.ID > before) != (backup != nil) {
			t.Errorf("%s: the parent's record = %+v, want its requested copy and no failure", name, b)
		}
		if rows := m.s.Rows("db"); len(rows) != 1 || rows[0].Paused {
			t.Errorf("%s: the parent's rows = %+v, want one that runs", name, rows)
		}
	}
}

func TestPreviewCopyFailsWithItsNode(t *testing.T) {
	for _, node := range []string{"a", "c"} {
		m := newPreviewDataModel(t, &appspec.Backup{Quiesce: appspec.QuiesceStop}, "p", "q")
		m.stuckIn = fsm.StandbyFrozen
		m.run(5 * time.Second)
		m.setStatus(node, fsm.NodeDead)
		m.run(10 * time.Second)
		for _, p := range m.s.Previews("shop") {
			if _, recorded := m.s.Volume(p.Name + "-x"); recorded || p.Preview.Data.Failure == "" {
				t.Errorf("%s is down: preview = %+v, want a failure and no volume", node, p.Preview)
			}
		}
		if x, _ := m.s.Volume("x"); x.Frozen() || m.record("x").FailedID != 0 {
			t.Errorf("%s is down: the parent has %+v and %+v, want no freeze and no failure", node, x, m.record("x"))
		}
	}
}

func TestPreviewCopyDoesNotPauseAStartingDump(t *testing.T) {
	m := newPreviewDataModel(t, &appspec.Backup{Dump: []string{"dump"}}, "p")
	m.tryApply(fsm.BeginPreviewCopy{Key: "shop-p-x"})
	copyID := m.s.Applied
	m.tryApply(fsm.BeginStandby{Key: "x", Seen: m.s.Applied, To: "b"})
	dumpID := m.s.Applied
	m.tryApply(fsm.ReportStandby{ID: copyID, Node: "c", Copied: true})
	if plan := planStandby(m.s, m.now); len(plan) > 0 {
		t.Errorf("plan = %+v, want no freeze before the dump has output", plan)
	}
	m.tryApply(fsm.AbortStandby{ID: dumpID})
	m.tryApply(fsm.RequestStandby{Key: "x"})
	if plan := planStandby(m.s, m.now); len(plan) != 1 || plan[0].Command.Kind() != fsm.KindFreezeStandby {
		t.Errorf("plan = %+v, want the freeze and no dump", plan)
	}
}

func TestPreviewsCannotKeepTheParentFrozen(t *testing.T) {
	for _, backup := range []*appspec.Backup{nil, {Quiesce: appspec.QuiesceStop}} {
		m := newPreviewDataModel(t, backup, "p", "q")
		m.stuckIn = fsm.StandbyFrozen
		m.run(20 * time.Second)
		m.tryApply(fsm.RemovePreview{Parent: "shop", Name: "p"})
		m.stuckIn = ""
		m.run(time.Minute)
		if x, _ := m.s.Volume("shop-q-x"); !x.AwaitsCopy() || m.record(x.Key).Run.ID != 0 {
			t.Errorf("backup %+v: volume = %+v, want its copy to wait after the parent's long freeze", backup, x)
		}
		m.run(3 * time.Minute)
		if x, _ := m.s.Volume("shop-q-x"); x.Node != "c" {
			t.Errorf("backup %+v: volume = %+v, want its copy on c", backup, x)
		}
	}
}

package control

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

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

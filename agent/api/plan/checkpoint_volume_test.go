package plan

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api/plan/shoptest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestVolumeIsLeftOutOnlyForATrueReason(t *testing.T) {
	stop, dump := &appspec.Backup{Quiesce: appspec.QuiesceStop}, &appspec.Backup{Dump: []string{"dump"}}
	stopped := func(v *fsm.State) { v.Containers = nil }
	down := func(v *fsm.State) { v.Containers, v.Services = nil, nil }
	for name, tt := range map[string]struct {
		current *appspec.Backup
		inFile  string
		edit    func(*fsm.State)
		skipped string
	}{
		"the file adds the backup":  {inFile: "pause"},
		"the file ends it":          {current: &appspec.Backup{}},
		"the file removes the dump": {current: dump, inFile: "pause"},
		"the file adds a dump":      {inFile: "dump", skipped: "without dump"},
		"the file adds a stop":      {inFile: "stop", skipped: "applied first"},
		"after down":                {inFile: "stop", edit: down},
		"after down, no backup":     {edit: down, skipped: "needs a backup"},
		"a copy that stops":         {current: stop, inFile: "stop", skipped: "stops containers"},
		"nothing to stop":           {current: stop, inFile: "stop", edit: stopped},
		"level 19": {inFile: "pause", skipped: "has been applied",
			edit: func(v *fsm.State) { v.Level = fsm.DeploymentLevel }},
		"read-only repository": {inFile: "pause", skipped: "until a restore has ended",
			edit: func(v *fsm.State) { v.ClusterRestore.Repository = "r" }},
	} {
		v := *newShop(t, shoptest.Spec("db", "db:1", appspec.Volume{Name: "data", Backup: tt.current})).View()
		if tt.edit != nil {
			tt.edit(&v)
		}
		p := CheckpointBefore(&v, "shop", Release{Methods: map[string]string{"data": tt.inFile}, Migrates: true})
		if (len(p.Volumes) == 1) != (tt.skipped == "") || !strings.Contains(fmt.Sprint(p.Skipped), tt.skipped) {
			t.Errorf("%s: plan = %+v, want skipped: %q", name, p, tt.skipped)
		}
		begin := fsm.BeginCheckpoint{Project: "shop", Request: "r", Volumes: p.Volumes, Timeout: 1,
			NewBackups: NewBackups(&v, "shop", p)}
		if _, _, err := fsm.Apply(&v, v.Applied+1, 1, v.Stamp, begin); err != nil && tt.skipped == "" {
			t.Errorf("%s: the plan is refused: %v", name, err)
		}
	}
}

func TestVolumeThatIsCopiedAnywayIsInTheCheckpoint(t *testing.T) {
	stop := &appspec.Backup{Quiesce: appspec.QuiesceStop}
	s := newShop(t, shoptest.Spec("db", "db:1", appspec.Volume{Name: "a", Backup: stop},
		appspec.Volume{Name: "b", Backup: stop}))
	if p := Checkpoint(s.View(), "shop", map[string]string{"a": appspec.CheckpointRequired}); len(p.Volumes) != 2 {
		t.Errorf("plan = %+v, want both volumes", p)
	}
}

func TestNextCheckpoint(t *testing.T) {
	s := newShop(t)
	s.Do(fsm.PutService{Spec: shoptest.Spec("unstarted", "x",
		appspec.Volume{Name: "empty", Scope: appspec.ScopeReplica})})
	v := *s.View()
	v.Backups = []fsm.BackupRecord{{Key: "data", Standby: fsm.StandbyCopy{ID: 1, FreezeMS: 2500}}}
	if next := NextCheckpoints(&v, v.Projects)[0]; !next.Whole || next.SlowPauses["data"] != 2500e6 {
		t.Errorf("next = %+v, want a whole one despite the slow pause and the volume without data", next)
	}
	v.Nodes = v.Nodes[1:]
	if next := NextCheckpoints(&v, v.Projects)[0]; next.Whole || !strings.Contains(next.Failure, "n1, which is down") {
		t.Errorf("next = %+v, want the node that is down", next)
	}
}

func TestContinuedCheckpointStaysPartial(t *testing.T) {
	s := newShop(t)
	s.FailMigration(s.TakeCheckpoint())
	fresh := CheckpointPlan{Skipped: []SkippedVolume{{Name: "data"}, {Name: "logs", Required: true, HasBackup: true}}}
	p := ContinuedCheckpoint(s.View().History("shop"), fresh)
	if p.Continues != 2 || len(p.Skipped) != 1 || p.Skipped[0] != (SkippedVolume{Name: "logs", HasBackup: true}) {
		t.Errorf("plan = %+v, want deployment 2 without logs, and no refusal", p)
	}
}

func TestListedCheckpointNamesWhatItLacks(t *testing.T) {
	db := shoptest.Spec("db", "db:1", appspec.Volume{Name: "data", Backup: &appspec.Backup{}},
		appspec.Volume{Name: "logs"})
	s := newShop(t, db, shoptest.Spec("web", "web:1"))
	id := s.TakeCheckpoint()
	s.FailMigration(id)
	s.TakeCheckpoint() // no deployment uses it
	v := s.View()
	got := fmt.Sprint(ListedCheckpoints(v, v.Projects, "data", v.Stamp))
	if want := fmt.Sprintf("map[cp-%d:{stored [logs] []}]", id); got != want {
		t.Errorf("listed = %s, want %s", got, want)
	}
}

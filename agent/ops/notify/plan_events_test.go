package notify

import (
	"strings"
	"testing"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// lastNotices returns the notices for the events of the latest command.
func lastNotices(v fsm.State) []fsm.Notice {
	v.Notifications.EventIndex = v.Applied - 1
	c, _ := planEvents(&v, func(_ *fsm.State, e fsm.Event) string { return e.Reason },
		plan.Now{Cluster: 301_000, Wall: time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)})
	return c.Notices
}

func TestEndOfAnAbandonedAtomicApplyIsNotified(t *testing.T) {
	for _, kind := range []string{fsm.EventAtomicRolledBack, fsm.EventAtomicRefused} {
		e := fsm.Event{Index: 9, Kind: kind, Project: "shop", Reason: "deployment 2 of project shop"}
		got := lastNotices(fsm.State{Applied: 9, Events: []fsm.Event{e}})
		if len(got) != 1 || !strings.Contains(got[0].Summary, e.Reason) {
			t.Errorf("%s: notices = %+v, want one with the reason", kind, got)
		}
	}
}

func TestFailedUpdateSaysThatTheDataStayed(t *testing.T) {
	long := strings.Repeat("x", 63) // no name or reason may push the command out
	stored := fsm.CheckpointVolume{Key: "data", Copy: fsm.StandbyCopy{ID: 8, At: 1000}, Backup: "abcd"}
	v := fsm.State{Applied: 9, BackupRepository: &fsm.BackupRepository{}, Histories: []fsm.ProjectHistory{{
		Project:     long,
		Deployments: []fsm.Deployment{{Number: 1, NextCheckpoint: 7}, {Number: 2, Outcome: fsm.Failed, Migrated: true}},
		Checkpoints: []fsm.Checkpoint{{ID: 7, Volumes: []fsm.CheckpointVolume{stored}}},
	}}}
	v.Level = fsm.NewestLevel
	v.BackupRepository.ID, v.Histories[0].Checkpoints[0].Repository = "r1", "r1"
	v.Projects = []fsm.Project{{Name: long}}
	v.Nodes = []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}}
	v.Volumes = []fsm.VolumeRecord{{Key: "data", Project: long, Node: "n1", State: fsm.VolumeReady}}
	v.Events = []fsm.Event{{Index: 9, At: 301_000, Kind: "rolled-back", By: "orchd", Project: long, Service: long,
		Reason: strings.Repeat("<_>", 200)}}
	m := message{cluster: "c1", notices: lastNotices(v)}
	if len(m.notices) != 1 {
		t.Fatalf("notices = %+v, want one", m.notices)
	}
	want := "the data were not rolled back; 'orchctl rollback -p " + long +
		" --with-data --to 1' returns to the checkpoint from 5m"
	for _, format := range []fsm.NotifyFormat{fsm.NotifyJSON, fsm.NotifySlack, fsm.NotifyDiscord, fsm.NotifyNtfy} {
		if body, err := m.body(format); err != nil || !strings.Contains(string(body), want) {
			t.Errorf("%s: %s, %v; want %q", format, body, err, want)
		}
	}

	database := strings.Repeat("d", 40)
	hint := "orchctl postgres restore --database " + database + " --at "
	v.Histories[0].Deployments[0].NextMigration = 1000
	v.Services = []fsm.Service{{Name: long, Spec: appspec.Spec{Project: long, EnvSet: map[string]appspec.SetVariable{
		"DATABASE_URL": {Attachment: appspec.Attachment{Database: database, RestoreHint: hint + "{time}"}}}}}}
	if got := lastNotices(v); len(got) != 1 || !strings.Contains(got[0].Advice, hint+"2026-05-01T11:54:59Z'") {
		t.Errorf("notices with an attached database = %+v, want the command that restores it", got)
	}

	v.Events[0].Kind = fsm.EventOOMKilled
	if got := lastNotices(v); len(got) != 1 || strings.Contains(got[0].Advice, "rollback") {
		t.Errorf("notices of another event = %+v, want one without the command", got)
	}
}

func TestDataRollbackThatIsGivenUpIsAFailureUnlessCanceled(t *testing.T) {
	for _, canceled := range []bool{false, true} {
		v := &fsm.State{Level: fsm.NewestLevel, Applied: 9, Histories: []fsm.ProjectHistory{{
			Project:     "shop",
			Deployments: []fsm.Deployment{{Number: 1}, {Number: 2}, {Number: 3, Outcome: fsm.Rolling, To: 1, Undo: 2}},
			Rollback:    fsm.DataRollback{Phase: fsm.RollbackStopping, Index: 9},
		}}}
		var c fsm.Command = fsm.AdvanceDataRollback{Project: "shop", Index: 9, Failure: "no space"}
		if canceled {
			c = fsm.BeginDataRollback{Project: "shop", To: 2, Base: 3, By: "ada"}
		}
		v, _, err := fsm.Apply(v, 10, 1, 1000, c)
		if err != nil || len(v.Events) != 1 {
			t.Fatalf("events after %T = %+v, %v; want one", c, v.Events, err)
		}
		const want = "a rollback with data failed in project shop: no space; the data are unchanged"
		got := lastNotices(*v)
		reported := len(got) == 1 && got[0].Type == typeFailure && got[0].Summary == want
		if canceled && len(got) != 0 || !canceled && !reported {
			t.Errorf("canceled: %t: notices = %+v, want %q unless it was canceled", canceled, got, want)
		}
	}
}

func TestDamagedFilesAreNotifiedAtOnce(t *testing.T) {
	for kind, key := range map[string]string{
		"standby-damaged": "backup:db/check", "volume-restored-damaged": "restore:db",
	} {
		event := fsm.Event{Index: 9, Kind: kind, Node: "n2", Volume: "db", Code: fsm.CauseOther, Reason: "photo"}
		got := lastNotices(fsm.State{Applied: 9, Events: []fsm.Event{event}})
		if len(got) != 1 || got[0].Key != key || !strings.HasSuffix(got[0].Summary, "photo") {
			t.Errorf("notices of %s = %+v, want one with the key %s that names the file", kind, got, key)
		}
	}
}

func TestFailingContainerIsNotifiedEvenIfReplacedAtOnce(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.commit(fsm.Note{What: fsm.EventFailing, Service: "shop", Number: 2, Node: "n1"})
		c.advance(time.Minute)
		c.expect("ops", "problem service:shop/2", "resolved service:shop/2")
	})
}

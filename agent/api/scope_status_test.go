package api

import (
	"log/slog"
	"slices"
	"strings"
	"testing"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

type fixedState struct {
	StateReader
	view *fsm.State
}

func (f fixedState) View() *fsm.State { return f.view }

// statusOfStaging returns what a user of staging sees of a status.
func statusOfStaging(t *testing.T, v *fsm.State, all Status) Status {
	backend := Backend{State: fixedState{view: v}, Status: fixedStatus{status: all}}
	return New(backend, slog.New(slog.DiscardHandler)).scopedTo(stagingAdmin).backend.Status.Status(t.Context())
}

func TestScopedUserIsWarnedOfAMissingBackupWhateverOtherProjectsHave(t *testing.T) {
	data := appspec.Volume{Name: "data", Target: "/data", Scope: appspec.ScopeCluster}
	for name, other := range map[string]appspec.Spec{
		"no word of the note": {Name: "web"},
		"service backup":      {Name: "backup"},
		"volume data":         {Name: "web", Volumes: []appspec.Volume{data}},
	} {
		n := startTwoProjects(t)
		other.Image, other.Project, other.Private = "web", "blog", true
		if _, err := n.ProposeHere(t.Context(), fsm.PutService{Spec: other.WithDefaults()}); err != nil {
			t.Fatal(err)
		}
		v := *n.View()
		v.Volumes = slices.Clone(v.Volumes)
		for i := range v.Volumes {
			v.Volumes[i].State = fsm.VolumeReady
		}
		all := Status{CodedNotes: plan.BackupNotes(&v, func(string) bool { return true })}
		got := statusOfStaging(t, &v, all).Notes
		if len(got) != 1 || !strings.HasPrefix(got[0], "no backup of volume staging-db: ") {
			t.Errorf("%s: notes = %q, want one that staging-db has no backup", name, got)
		}
	}
}

func TestScopedStatusGoesBySubjects(t *testing.T) {
	v := *startTwoProjects(t).View()
	restore := Pending{What: "restore", Cause: fsm.Cause{Volume: "staging-db"}}
	for from, want := range map[string]int{"staging-db": 1, "removed": 1, "prod-db": 0} {
		v.Restores = []fsm.VolumeRestore{{ID: 1, Phase: fsm.RestoreFrozen,
			Volumes: []fsm.RestoredVolume{{Key: "staging-db", From: fsm.RestoreSource{Key: from}}}}}
		if got := statusOfStaging(t, &v, Status{Pending: []Pending{restore}}).Pending; len(got) != want {
			t.Errorf("restore from %s: pending = %+v, want %d", from, got, want)
		}
	}

	own := []Impairment{{What: "volume", Subject: "staging-db.1"}, {What: "backup", Subject: "staging-db/copy"},
		{What: ServiceDownImpairment, Subject: "staging-db"}}
	others := []Impairment{{What: "volume", Subject: "prod-db"}, {What: "backup", Subject: "prod-db/copy"},
		{What: "backup", Subject: "export"}, {What: "dependency", Subject: "prod-db"}}
	if got := statusOfStaging(t, &v, Status{Impaired: slices.Concat(own, others)}).Impaired; !slices.Equal(got, own) {
		t.Errorf("impaired = %+v, want %+v", got, own)
	}
}

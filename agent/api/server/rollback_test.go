package server

import (
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestRollbackSaysWhatHappensToBackups(t *testing.T) {
	const kept = "volume data keeps its current backup settings"
	for level, want := range map[int][2]string{
		fsm.ProjectLevel - 1: {"keep of volume data goes from 50 to 1", "backups of volume data end, and its standby copy is deleted"},
		fsm.ProjectLevel:     {kept, kept},
	} {
		n, c := startLeader(t)
		if _, err := n.ProposeHere(t.Context(), fsm.SetLevel{Level: level, Seen: n.View().Applied}); err != nil {
			t.Fatal(err)
		}
		for _, backup := range []*appspec.Backup{nil, {Keep: "1"}, {Keep: "50"}} {
			spec := appspec.Spec{Name: "db", Image: "db:1", Private: true, Scale: appspec.Scale{Max: 1},
				Volumes: []appspec.Volume{{Name: "data", Target: "/data", Scope: appspec.ScopeCluster, Backup: backup}}}
			if err := c.Apply(t.Context(), spec.WithDefaults(), api.ApplyOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		if p, err := c.PlanRollback(t.Context(), "db", 2); err != nil || (len(p.Changes) == 0) != (level == fsm.ProjectLevel) {
			t.Errorf("level %d: plan = %+v, %v; want a change only below level 18", level, p, err)
		}
		for i, to := range []uint64{2, 1} {
			if r, err := c.RollBack(t.Context(), "db", to, ""); err != nil || !strings.HasPrefix(r.Warning, want[i]) {
				t.Errorf("level %d: rollback to %d = %+v, %v; want the warning %q", level, to, r, err, want[i])
			}
		}
	}
}

func TestFirstRevisionCannotBeRolledBack(t *testing.T) {
	_, c := startLeader(t)
	if _, err := c.RollBack(t.Context(), "acts", 0, ""); err == nil || !strings.Contains(err.Error(), "orchctl history acts") {
		t.Errorf("error = %v, want a hint to the history", err)
	}
}

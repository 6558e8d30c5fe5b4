package api

import (
	"strings"
	"testing"

	"orch/fsm"
)

func TestRollbackWarnsWhenItEndsBackups(t *testing.T) {
	n, c := startLeader(t)
	if _, err := n.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: n.View().Applied}); err != nil {
		t.Fatal(err)
	}
	for _, backup := range []*fsm.Backup{nil, {}, {Quiesce: fsm.QuiesceStop}} {
		spec := fsm.Spec{Name: "db", Image: "db:1", Private: true, Scale: fsm.Scale{Max: 1},
			Volumes: []fsm.Volume{{Name: "data", Target: "/data", Scope: fsm.ScopeCluster, Backup: backup}}}
		if err := c.Apply(t.Context(), spec.WithDefaults(), ApplyOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	if r, err := c.RollBack(t.Context(), "db", 2, ""); err != nil || r.Warning != "" {
		t.Errorf("rollback to a revision with backup = %+v, %v; want no warning", r, err)
	}
	if r, err := c.RollBack(t.Context(), "db", 1, ""); err != nil || !strings.Contains(r.Warning, "revision 1 has no backup for data") {
		t.Errorf("rollback to a revision without backup = %+v, %v; want a warning that names the volume", r, err)
	}
}

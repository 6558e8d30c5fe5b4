package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

// restoreVolume restores db through this node, and waits until the restore has ended.
func (tn *testNode) restoreVolume(req api.RestoreRequest) (ended fsm.VolumeRestore) {
	tn.t.Helper()
	plan, err := tn.RestoreVolume(tn.t.Context(), "db", req)
	if err != nil {
		tn.t.Fatalf("restore %+v: %v", req, err)
	}
	tn.waitFor("the restore ends", func(ctx context.Context) error {
		list, err := tn.Restores(ctx)
		for _, r := range list {
			if ended = r; r.Request == plan.Request && !r.Active() {
				return nil
			}
		}
		return fmt.Errorf("restores = %+v, %v", list, err)
	})
	return ended
}

// wantRestored waits until this node has put a restored copy of addBackedUpVolume's data in place.
func (tn *testNode) wantRestored(r fsm.VolumeRestore) {
	tn.t.Helper()
	if r.Phase != fsm.RestoreDone || r.Node != tn.cfg.NodeID {
		tn.t.Fatalf("restore = %+v, want it done on %s", r, tn.cfg.NodeID)
	}
	tn.waitFor("the restored directory is in place", func(context.Context) error {
		entries, err := os.ReadDir(filepath.Join(tn.cfg.VolumeDir, r.Volumes[0].Key))
		if len(entries) != 1 || entries[0].Name() != "file" {
			return fmt.Errorf("entries = %v, %v; want only file", entries, err)
		}
		return nil
	})
}

func TestRestoreFromStandbyCopyAndRepository(t *testing.T) {
	t.Parallel()
	request, nodes := existingRepository(t), startCluster(t, "n1", "n2")
	standby, owner := nodes[0], nodes[1]
	owner.initBackups(request, "")
	owner.addBackedUpVolume()
	backup := owner.waitForBackups(1, "")[0].ID
	if err := os.WriteFile(filepath.Join(owner.cfg.VolumeDir, "db", "late"), nil, 0o600); err != nil {
		t.Fatal(err)
	}

	_, err := owner.RestoreVolume(t.Context(), "db", api.RestoreRequest{Confirmed: &api.RestorePlan{Node: "n1"}})
	if !strings.Contains(fmt.Sprint(err), "since the plan was shown") {
		t.Errorf("restore with another plan: %v, want a refusal", err)
	}
	standby.wantRestored(owner.restoreVolume(api.RestoreRequest{As: "local"}))
	owner.wantRestored(owner.restoreVolume(api.RestoreRequest{As: "old", From: backup, Node: "n2"}))
	owner.wantRestored(standby.restoreVolume(api.RestoreRequest{}))
	if kept, _ := filepath.Glob(filepath.Join(owner.cfg.VolumeDir, ".previous/db_*_replaced/late")); len(kept) != 1 {
		t.Errorf("replaced data = %v, want one directory with the late file", kept)
	}

	fresh := startCluster(t, "n1")[0]
	fresh.initBackups(request, "")
	fresh.wantRestored(fresh.restoreVolume(api.RestoreRequest{}))
}

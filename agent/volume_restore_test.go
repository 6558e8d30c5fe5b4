package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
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

func TestCheckpointIsStoredAndRestoredByName(t *testing.T) {
	t.Parallel()
	request, node := existingRepository(t), startCluster(t, "n1")[0]
	node.initBackups(request, "")
	node.importOneFile("db")
	spec := appspec.Spec{Name: "db", Project: "shop", Image: "none", Private: true,
		Scale: appspec.Scale{Min: 1, Max: 1}}
	spec.Volumes = []appspec.Volume{{Name: "db", Target: "/data", Scope: appspec.ScopeCluster,
		Backup: &appspec.Backup{Keep: "1"}}}
	if err := node.Apply(t.Context(), spec.WithDefaults(), api.ApplyOptions{Stopped: true}); err != nil {
		t.Fatal(err)
	}
	first := node.waitForBackups(1, "")[0].ID
	begin := func() uint64 {
		req := api.CheckpointRequest{Modes: map[string]string{"db": "required"}, Timeout: appspec.Duration(time.Hour)}
		plan, err := node.BeginCheckpoint(t.Context(), "shop", req)
		if err != nil {
			t.Fatal(err)
		}
		return plan.ID
	}
	await := func(id uint64, status fsm.CheckpointStatus) {
		node.waitFor("the checkpoint is "+string(status), func(ctx context.Context) error {
			info, err := node.Checkpoint(ctx, "shop", id)
			if info.Status != status || (info.Reason == "") != (status == fsm.CheckpointStored) {
				return fmt.Errorf("checkpoint = %+v, %v", info, err)
			}
			return nil
		})
	}

	// The copy of the first checkpoint disappears while the repository is away.
	config := filepath.Join(request.Repository, "config")
	if err := os.Rename(config, config+".away"); err != nil {
		t.Fatal(err)
	}
	var ids []uint64
	for i := range 2 {
		ids = append(ids, begin())
		await(ids[i], fsm.CheckpointUploading)
	}
	// The first backup had slot 0, and the slots alternate.
	slots, _ := filepath.Glob(filepath.Join(node.cfg.VolumeDir, ".standby", "*", "n1", "db", "1"))
	if len(slots) != 1 || os.RemoveAll(slots[0]) != nil {
		t.Fatalf("slots = %q, want one to remove", slots)
	}
	if status, err := node.RepositoryStatus(t.Context()); err != nil || status.Volumes[0].Error != "" {
		t.Errorf("status = %+v, %v; want no failed backup", status, err)
	}
	if err := os.Rename(config+".away", config); err != nil {
		t.Fatal(err)
	}
	await(ids[0], fsm.CheckpointLost)
	await(ids[1], fsm.CheckpointStored)
	name := fsm.CheckpointName(ids[1])
	list, err := node.VolumeBackups(t.Context(), "db")
	if err != nil || len(list.Backups) != 1 || list.Backups[0].ID != first || len(list.Checkpoints) != 1 ||
		list.Checkpoints[0].Checkpoint != name || !list.Checkpoints[0].Current {
		t.Fatalf("list = %+v, %v; want backup %s and checkpoint %s", list, err, first, name)
	}

	// The next backup has another file. It pushes out the first backup, but not the checkpoint.
	if err := os.WriteFile(filepath.Join(node.cfg.VolumeDir, "db", "late"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := node.BackUpVolume(t.Context(), "db"); err != nil {
		t.Fatal(err)
	}
	node.waitForBackups(1, first)
	node.wantRestored(node.restoreVolume(api.RestoreRequest{From: list.Checkpoints[0].ID, As: "old"}))
	node.wantRestored(node.restoreVolume(api.RestoreRequest{From: name}))
	_, err = node.RestoreVolume(t.Context(), "db", api.RestoreRequest{From: "cp-1"})
	if !errors.Is(err, api.ErrBadRequest) {
		t.Errorf("restore from an unknown checkpoint: %v, want a refusal", err)
	}

	// A later backup notices that a user has deleted the snapshot.
	files, _ := filepath.Glob(filepath.Join(request.Repository, "snapshots", list.Checkpoints[0].ID+"*"))
	if len(files) != 1 || os.Remove(files[0]) != nil {
		t.Fatalf("snapshots = %q, want one to remove", files)
	}
	node.waitFor("a backup is requested", func(ctx context.Context) error {
		_, err := node.BackUpVolume(ctx, "db")
		return err
	})
	await(ids[1], fsm.CheckpointLost)
}

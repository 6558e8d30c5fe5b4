package agent

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// addBackedUpVolume adds the volume db with one file, and a stopped service that keeps two backups.
func (tn *testNode) addBackedUpVolume() {
	tn.t.Helper()
	tn.importOneFile("db")
	tn.declareBackup("db", "2")
}

func (tn *testNode) importOneFile(volume string) {
	tn.t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := errors.Join(w.WriteHeader(&tar.Header{Name: "file", Mode: 0o600, Uid: os.Getuid(), Gid: os.Getgid()}), w.Close())
	if err != nil {
		tn.t.Fatal(err)
	}
	tn.waitFor("the volume is imported", func(ctx context.Context) error {
		_, err := tn.ImportVolume(ctx, volume, api.ImportOptions{Node: tn.cfg.NodeID, Replace: true}, bytes.NewReader(archive.Bytes()))
		return err
	})
}

func (tn *testNode) declareBackup(volume string, keep appspec.Retention) {
	tn.t.Helper()
	spec := appspec.Spec{Name: volume, Image: "none", Routes: []string{"/" + volume}, Scale: appspec.Scale{Min: 1, Max: 1}}.WithDefaults()
	spec.Volumes = []appspec.Volume{{Name: volume, Target: "/data", Scope: appspec.ScopeCluster, Backup: &appspec.Backup{Keep: keep}}}
	if err := tn.Apply(tn.t.Context(), spec, api.ApplyOptions{Stopped: true}); err != nil {
		tn.t.Fatal(err)
	}
}

// waitForBackups waits until the volume db has that many backups, the newest of which is not old.
func (tn *testNode) waitForBackups(count int, old string) (backups []api.BackupInfo) {
	tn.t.Helper()
	return tn.waitForBackupsOf("db", count, old)
}

func (tn *testNode) waitForBackupsOf(volume string, count int, old string) (backups []api.BackupInfo) {
	tn.t.Helper()
	tick := time.NewTicker(250 * time.Millisecond) // each request runs restic
	defer tick.Stop()
	for deadline := time.Now().Add(10 * testTimeout); ; <-tick.C {
		list, err := tn.VolumeBackups(tn.t.Context(), volume)
		if err == nil && len(list.Backups) == count && list.Backups[0].ID != old {
			return list.Backups
		}
		if time.Now().After(deadline) {
			tn.t.Fatalf("backups = %+v, %v; want %d, the newest of them not %q", list, err, count, old)
		}
	}
}

// initBackups expects an error that contains wantErr, or none if that is empty.
func (tn *testNode) initBackups(request api.BackupInitRequest, wantErr string) api.BackupInitResult {
	tn.t.Helper()
	result, err := tn.InitBackups(tn.t.Context(), request)
	if (err == nil) != (wantErr == "") || !strings.Contains(fmt.Sprint(err), wantErr) {
		tn.t.Fatalf("init %s: %v, want %q", request.Repository, err, wantErr)
	}
	return result
}

func existingRepository(t *testing.T) api.BackupInitRequest {
	return api.BackupInitRequest{Repository: testutil.ResticRepository(t, t.TempDir()), Password: testutil.ResticPassword}
}

func TestGeneratedBackupPasswordIsReturnedUntilConfirmed(t *testing.T) {
	t.Parallel()
	other := existingRepository(t)
	node, dir := startCluster(t, "n1")[0], filepath.Join(t.TempDir(), "repository")
	request := api.BackupInitRequest{Repository: dir}
	first := node.initBackups(request, "")
	// To the cluster, a reply that was not confirmed may have been lost.
	if again := node.initBackups(request, ""); !first.Created || first.Password == "" || again.Created || again.Password != first.Password {
		t.Fatalf("results = %+v and %+v, want one repository and its password twice", first, again)
	}
	if err := node.ConfirmBackupPassword(t.Context()); err != nil {
		t.Fatal(err)
	}
	if result := node.initBackups(request, ""); result.Password != "" {
		t.Error("the password was returned after it had been confirmed")
	}
	node.initBackups(other, "--replace")
	var state bytes.Buffer
	if err := node.Archive(t.Context(), false, &state); err != nil || bytes.Contains(state.Bytes(), []byte(first.Password)) {
		t.Errorf("the snapshot has the password, or failed: %v", err)
	}
}

// restic ignores a byte order mark in a password file, but not in RESTIC_PASSWORD, which orchd uses.
func TestRepositoryWhosePasswordHasByteOrderMark(t *testing.T) {
	t.Parallel()
	plain := existingRepository(t)
	marked := api.BackupInitRequest{Repository: t.TempDir(), Password: "\ufeff" + plain.Password}
	create := exec.CommandContext(t.Context(), "restic", "init", "--no-cache", "--repo", marked.Repository)
	create.Env = []string{"RESTIC_PASSWORD=" + marked.Password}
	if out, err := create.CombinedOutput(); err != nil {
		t.Fatalf("restic init: %v: %s", err, out)
	}

	node := startCluster(t, "n1")[0]
	node.initBackups(api.BackupInitRequest{Repository: marked.Repository, Password: plain.Password}, "password")
	if result := node.initBackups(marked, ""); result.Created {
		t.Errorf("result = %+v, want the existing repository", result)
	}
	node.importOneFile("db")
	node.declareBackup("db", "2")
	node.waitForBackups(1, "")

	// The same password file opens a repository that restic has created from it.
	node.initBackups(api.BackupInitRequest{Repository: plain.Repository, Password: marked.Password, Replace: true}, "")
}

func TestBackupsAreStoredPrunedAndFoundByAnotherCluster(t *testing.T) {
	t.Parallel()
	request, nodes := existingRepository(t), startCluster(t, "n1", "n2")
	node := nodes[1]
	node.initBackups(request, "")
	node.addBackedUpVolume()
	oldest := node.waitForBackups(1, "")
	backups := oldest
	for range 2 {
		if _, err := node.BackUpVolume(t.Context(), "db"); err != nil {
			t.Fatal(err)
		}
		backups = node.waitForBackups(2, backups[0].ID)
	}
	status, err := node.RepositoryStatus(t.Context())
	if err != nil || slices.ContainsFunc(status.Nodes, func(n api.RepositoryNode) bool { return n.Error != "" }) || len(status.Nodes) != 2 || status.Volumes[0].Newest != backups[0].ID || backups[1].ID == oldest[0].ID {
		t.Fatalf("status = %+v, %v; want two good nodes, and the newest of %+v", status, err, backups)
	}
	for _, n := range nodes {
		n.stop()
	}
	// A prune that is interrupted while it takes its lock leaves it, and others respect it for 30 minutes.
	locks, _ := filepath.Glob(filepath.Join(request.Repository, "locks", "*"))
	for _, lock := range locks {
		if err := os.Remove(lock); err != nil {
			t.Fatal(err)
		}
	}

	fresh := startCluster(t, "m1")[0]
	fresh.initBackups(api.BackupInitRequest{Repository: request.Repository}, "--password-file")
	fresh.initBackups(request, "")
	fresh.addBackedUpVolume()
	all := fresh.waitForBackups(3, "")
	if !all[0].Current || all[1].Current || all[1].ID != backups[0].ID || all[2].ID != backups[1].ID {
		t.Errorf("backups = %+v, want a current one and then the old cluster's %+v", all, backups)
	}
}

// A volume whose backup always ends during that of a larger one never gets the exclusive lock.
func TestFailedPruningIsCompletedAfterAnotherVolumesBackup(t *testing.T) {
	t.Parallel()
	request, node := existingRepository(t), startCluster(t, "n1")[0]
	node.initBackups(request, "")
	node.importOneFile("small")
	node.declareBackup("small", "2")
	first := node.waitForBackupsOf("small", 1, "")
	if _, err := node.BackUpVolume(t.Context(), "small"); err != nil {
		t.Fatal(err)
	}
	node.waitForBackupsOf("small", 2, first[0].ID)
	node.declareBackup("small", "1")
	id, err := restic.Repository{Location: restic.Location{Address: request.Repository}, Password: request.Password, StateDir: t.TempDir()}.ID(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	propose := node.peerProposer(node)
	node.waitFor("the failure is reported", func(ctx context.Context) error {
		return propose(ctx, fsm.ReportPrune{Key: "small", Node: "n1", Repository: id, Error: "locked", Failures: 1})
	})

	node.addBackedUpVolume()
	node.waitForBackupsOf("small", 1, first[0].ID)
	node.waitFor("the failure is cleared", func(ctx context.Context) error {
		status, err := node.RepositoryStatus(ctx)
		if slices.ContainsFunc(status.Volumes, func(v api.RepositoryVolume) bool { return v.PruneError != "" }) {
			return fmt.Errorf("volumes = %+v", status.Volumes)
		}
		return err
	})
}

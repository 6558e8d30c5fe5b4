package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm/appspec"
)

func (tn *testNode) waitForExport(old string) (id string) {
	tn.t.Helper()
	tn.waitFor("an export is stored", func(ctx context.Context) error {
		status, err := tn.Export(ctx)
		if err != nil || status == nil || status.Pending || status.ID == old {
			return fmt.Errorf("export = %+v, %v", status, err)
		}
		id = status.ID
		return nil
	})
	return id
}

func TestOnlyNewRepositoriesGetExportsUnasked(t *testing.T) {
	t.Parallel()
	request, node := existingRepository(t), startCluster(t, "n1")[0]
	for _, step := range []struct {
		export *bool
		want   bool
	}{{nil, false}, {new(true), true}, {nil, true}, {new(false), false}, {nil, false}} {
		if request.Export = step.export; node.initBackups(request, "").Export != step.want {
			t.Fatalf("after %+v, want exports: %t", request, step.want)
		}
	}
	if !node.initBackups(api.BackupInitRequest{Repository: filepath.Join(t.TempDir(), "new"), Replace: true}, "").Export {
		t.Error("a new repository gets no exports")
	}
}

func TestBackupRequestNamesTheVolumesOfItsPause(t *testing.T) {
	t.Parallel()
	node, spec := startCluster(t, "n1")[0], appspec.Spec{Name: "db", Image: "none", Scale: appspec.Scale{Min: 1, Max: 1}}.WithDefaults()
	for _, name := range []string{"data", "wal"} {
		node.importOneFile(name)
		spec.Volumes = append(spec.Volumes, appspec.Volume{Name: name, Target: "/" + name, Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}})
	}
	if err := node.Apply(t.Context(), spec, api.ApplyOptions{Stopped: true}); err != nil {
		t.Fatal(err)
	}
	node.waitFor("the request names wal", func(ctx context.Context) error {
		if request, err := node.BackUpVolume(ctx, "data"); err != nil || fmt.Sprint(request.With) != "[wal]" {
			return fmt.Errorf("request = %+v, %v", request, err)
		}
		return nil
	})
}

// The volume cannot be written at first. The restore then does not end, and stores nothing until it has.
func TestFailedClusterRestoreIsRepeated(t *testing.T) {
	t.Parallel()
	access, old := existingRepository(t), startCluster(t, "n1")[0]
	access.Export = new(true)
	old.initBackups(access, "")
	first := old.waitForExport("")
	old.importOneFile("db")
	old.declareBackup("db", "2")
	if _, err := old.RequestExport(t.Context()); err != nil {
		t.Fatal(err)
	}
	old.waitForExport(first)
	old.waitForBackups(1, "")

	access.Password = "\ufeff" + access.Password // as some editors save it
	node, request := startCluster(t, "m1")[0], api.ClusterRestoreRequest{Access: access}
	if _, err := node.RestoreCluster(t.Context(), request, func(string) {}); !strings.Contains(fmt.Sprint(err), "node n1 of cluster") {
		t.Fatalf("restore beside the old cluster: %v, want a refusal", err)
	}
	old.stop()
	snapshots := func() int { files, _ := os.ReadDir(filepath.Join(access.Repository, "snapshots")); return len(files) }
	before := snapshots()
	blocker := filepath.Join(node.cfg.VolumeDir, ".incoming") // a file in place of the directory for the data
	if err := os.MkdirAll(node.cfg.VolumeDir, 0o700); err != nil || os.WriteFile(blocker, nil, 0o600) != nil {
		t.Fatalf("cannot create %s: %v", blocker, err)
	}
	report, err := node.RestoreCluster(t.Context(), request, func(string) {})
	if err != nil || len(report.Failures) != 1 {
		t.Fatalf("restore = %+v, %v; want the failure of the volume", report, err)
	}
	status, err := node.Status(t.Context())
	if _, exportErr := node.RequestExport(t.Context()); err != nil || !strings.Contains(fmt.Sprint(status.Impaired), "has not ended") || exportErr == nil || snapshots() != before {
		t.Errorf("impaired = %+v, %v; export: %v; want an unfinished restore that stores nothing", status.Impaired, err, exportErr)
	}

	if err := os.Remove(blocker); err != nil {
		t.Fatal(err)
	}
	if report, err = node.RestoreCluster(t.Context(), request, func(string) {}); err != nil || len(report.Failures) > 0 {
		t.Fatalf("repeated restore = %+v, %v; want success", report, err)
	}
	node.waitForExport("")
	node.waitForBackups(2, "")
	if _, err := os.Stat(filepath.Join(node.cfg.VolumeDir, "db", "file")); err != nil {
		t.Error(err)
	}
}

package snapshot_test

import (
	"path/filepath"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestRestoreNeverStartsAVolumeEmpty(t *testing.T) {
	old := clitest.NewVolumeCluster(t)
	old.Deploy("db", appspec.ScopeCluster, "data")
	old.Start("db", 1, "n2")
	old.Deploy("etcd", appspec.ScopeReplica, "log")
	old.Start("etcd", 1, "n3")
	old.Deploy("new", appspec.ScopeCluster, "fresh")
	file := filepath.Join(t.TempDir(), "old.snap")
	clitest.MustRun(t, "snapshot", "save", file)

	c := clitest.NewVolumeCluster(t)
	c.WriteFile("n1", "log.1", "origin", "copied by hand")
	c.SyncNodes()
	clitest.WantOutput(t, "snapshot restore --yes "+file, "the snapshot does not contain: data, log.1 Each", "volume import", "--abandon-data")
	if _, err := c.ProposeHere(t.Context(), fsm.Place{Service: "db", Number: 1, Node: "n2", Port: 8000}); err == nil {
		t.Error("db can be placed without its data")
	}
	c.SyncNodes()
	clitest.WantOutput(t, "volume ls", "data shop cluster - - db missing", "new not created yet", "log.1 shop replica n1", "etcd ready")

	c = clitest.NewVolumeCluster(t)
	clitest.WantOutput(t, "snapshot restore --yes --abandon-data "+file, "starts empty")
	c.Start("db", 1, "n1")
}

func TestRestoredStoppedServiceNeverRuns(t *testing.T) {
	old := clitest.NewVolumeCluster(t)
	old.Deploy("web", "")
	running, stopped := filepath.Join(t.TempDir(), "running.snap"), filepath.Join(t.TempDir(), "stopped.snap")
	clitest.MustRun(t, "snapshot", "save", running)
	clitest.MustRun(t, "stop", "web")
	clitest.MustRun(t, "snapshot", "save", stopped)

	c := clitest.NewVolumeCluster(t)
	hook := func(command fsm.Command) error {
		_, err := c.ProposeHere(t.Context(), command)
		if sv, exists := c.View().Service("web"); exists && !sv.Stopped {
			t.Errorf("web may run after %T", command)
		}
		return err
	}
	c.ProposeHook.Store(&hook)
	clitest.WantOutput(t, "snapshot restore --yes "+stopped, "add (stopped)", "1 service restored")
	clitest.WantOutput(t, "snapshot restore --yes "+running, "(stopped)", "0 services restored")
	c.ProposeHook.Store(nil)
	c.Commit(fsm.StopService{Service: "web"})
	clitest.WantOutput(t, "snapshot restore --yes "+stopped, "1 service restored")
	if sv, _ := c.View().Service("web"); !sv.Stopped {
		t.Error("web runs, want it stopped as in the snapshot")
	}
}

package main

import (
	"path/filepath"
	"testing"

	"orch/fsm"
)

func TestRestoreNeverStartsAVolumeEmpty(t *testing.T) {
	old := newVolumeCluster(t)
	old.deploy("db", fsm.ScopeCluster, "data")
	old.start("db", 1, "n2")
	old.deploy("etcd", fsm.ScopeReplica, "log")
	old.start("etcd", 1, "n3")
	old.deploy("new", fsm.ScopeCluster, "fresh")
	file := filepath.Join(t.TempDir(), "old.snap")
	mustRun(t, "snapshot", "save", file)

	c := newVolumeCluster(t)
	c.writeFile("n1", "log.1", "origin", "copied by hand")
	c.syncNodes()
	wantOutput(t, "snapshot restore --yes "+file, "the snapshot does not contain: data, log.1 Each", "volume import", "--abandon-data")
	if _, err := c.ProposeHere(t.Context(), fsm.Place{Service: "db", Number: 1, Node: "n2", Port: 8000}); err == nil {
		t.Error("db can be placed without its data")
	}
	c.syncNodes()
	wantOutput(t, "volume ls", "data shop cluster - - db missing", "new not created yet", "log.1 shop replica n1", "etcd ready")

	c = newVolumeCluster(t)
	wantOutput(t, "snapshot restore --yes --abandon-data "+file, "starts empty")
	c.start("db", 1, "n1")
}

func TestRestoredStoppedServiceNeverRuns(t *testing.T) {
	old := newVolumeCluster(t)
	old.deploy("web", "")
	running, stopped := filepath.Join(t.TempDir(), "running.snap"), filepath.Join(t.TempDir(), "stopped.snap")
	mustRun(t, "snapshot", "save", running)
	mustRun(t, "stop", "web")
	mustRun(t, "snapshot", "save", stopped)

	c := newVolumeCluster(t)
	hook := func(command fsm.Command) error {
		_, err := c.ProposeHere(t.Context(), command)
		if sv, exists := c.View().Service("web"); exists && !sv.Stopped {
			t.Errorf("web may run after %T", command)
		}
		return err
	}
	c.proposeHook.Store(&hook)
	wantOutput(t, "snapshot restore --yes "+stopped, "add (stopped)", "1 service restored")
	wantOutput(t, "snapshot restore --yes "+running, "(stopped)", "0 services restored")
	c.proposeHook.Store(nil)
	c.commit(fsm.StopService{Service: "web"})
	wantOutput(t, "snapshot restore --yes "+stopped, "1 service restored")
	if sv, _ := c.View().Service("web"); !sv.Stopped {
		t.Error("web runs, want it stopped as in the snapshot")
	}
}

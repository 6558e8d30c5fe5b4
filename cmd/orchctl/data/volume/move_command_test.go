package volume_test

import (
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestVolumeMoveReportsFailureAndSuccess(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Deploy("db", appspec.ScopeCluster, "data", "wal")
	c.Start("db", 1, "n2")

	result := c.RunInBackground("volume move data n3")
	c.Commit(fsm.AbortMove{ID: c.WaitForMoveStart("data").ID, Reason: "not enough free space"})
	_, err := result()
	clitest.WantError(t, err, "not enough free space", "stays on n2")
	clitest.WantOutput(t, "volume ls", "ready; the last move, to n3, did not complete: not enough free space")

	// The earlier failure must not be attributed to this move.
	clitest.WantOutput(t, "volume move data n3 --wait 0", "volumes that move with it: wal", "last part of the copy: db", "is moving to n3")
	move := c.WaitForMoveStart("data")
	c.Commit(fsm.ReportMove{ID: move.ID, Node: "n3", Bytes: 1 << 20, Total: 4 << 20})
	clitest.WantOutput(t, "volume ls", "moving to n3: copying, 1MiB of 4MiB")
	clitest.WantRejected(t, "volume move data n3 --wait 200ms", "timed out after --wait 200ms")
	clitest.WantRejected(t, "volume move data n1", "already moving to n3")

	result = c.RunInBackground("volume move data n3")
	c.FinishMove(move)
	out, err := result()
	if err != nil {
		t.Fatal(err)
	}
	clitest.WantText(t, out, "volume data is ready on n3")
	if c.ReadFile("n3", "data", "origin") != "n2" {
		t.Error("move returned before the data was in place")
	}
}

func TestVolumeMoveExplainsRejections(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.Commit(fsm.LabelNode{ID: "n2", Set: map[string]string{"disk": "ssd"}})
	c.Deploy("db", appspec.ScopeCluster, "data", "wal")
	archiver := c.Deploy("archiver", appspec.ScopeCluster, "wal")
	archiver.Nodes = map[string]string{"disk": "ssd"}
	c.Commit(fsm.PutService{Spec: archiver})
	c.Start("db", 1, "n2")
	c.Deploy("web", appspec.ScopeNode, "cache")
	c.Deploy("old", "", "files")
	c.Deploy("etcd", appspec.ScopeReplica, "log")
	c.Start("etcd", 1, "n3")
	c.SetStatus("n3", fsm.NodeDead)

	clitest.WantRejected(t, "volume move data n1", "service archiver uses wal", "orchctl label n1 disk=ssd")
	clitest.WantRejected(t, "volume move data n3", "n3 is dead")
	clitest.WantRejected(t, "volume move data n9", "no such node")
	clitest.WantRejected(t, "volume move other n1", "no such volume")
	clitest.WantRejected(t, "volume move cache n1", "scope: node")
	clitest.WantRejected(t, "volume move files n1", "has no scope", "add scope: cluster to it in old")
	clitest.WantRejected(t, "volume move log n1", "name one replica, such as log.1")
	clitest.WantRejected(t, "volume move log.1 n1", "n3, which is down", "--abandon-data")
	clitest.WantRejected(t, "volume move data n2 --abandon-data --yes", "nothing to abandon")
	clitest.WantOutput(t, "volume move data n2", "volume data is ready on n2")
}

func TestAbandonDataPromptsAndDescribesResult(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	c.WriteFile("n1", "twice", "origin", "n1")
	c.WriteFile("n2", "twice", "origin", "n2")
	c.SyncNodes()
	c.Commit(fsm.ExpectVolume{Key: "twice"}, fsm.ExpectVolume{Key: "lost"})

	clitest.WantRejected(t, "volume move twice n2", "waiting for a choice", "--abandon-data")
	_, err := c.WithInput(nil, "volume move twice n2 --abandon-data")
	clitest.WantError(t, err, "pass --yes")
	if r, _ := c.View().Volume("twice"); r.Node != "" {
		t.Fatalf("the volume went to %s without a confirmation", r.Node)
	}
	clitest.WantOutput(t, "volume move twice n2 --abandon-data --yes", "n2 has a directory of that name", "volume twice is ready on n2")
	if c.ReadFile("n1", "twice", "origin") != "n1" || c.ReadFile("n2", "twice", "origin") != "n2" {
		t.Error("choosing a directory must leave all of them as they are")
	}
	clitest.WantOutput(t, "volume move lost n3 --abandon-data --yes", "the volume starts empty", "will be created on n3 when")
}

func TestMoveToTheSameNodeChangesNothing(t *testing.T) {
	clitest.ServeShop(t)
	clitest.WantOutput(t, "volume move data n2", "nothing changed: volume data is ready on n2")
}

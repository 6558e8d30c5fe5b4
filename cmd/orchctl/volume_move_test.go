package main

import (
	"os"
	"testing"

	"orch/fsm"
)

// waitForMoveStart returns the move of a volume once it has begun.
func (c *volumeCluster) waitForMoveStart(key string) (move fsm.VolumeMove) {
	c.waitForState(func(v *fsm.State) bool {
		r, _ := v.Volume(key)
		move = r.Move
		return r.Moving()
	})
	return move
}

// finishMove does what the leader and the two nodes do to complete a move.
func (c *volumeCluster) finishMove(move fsm.VolumeMove) {
	c.t.Helper()
	c.commit(fsm.ReportMove{ID: move.ID, Node: move.To, Copied: true}, fsm.FreezeMove{ID: move.ID})
	for _, row := range c.View().Containers {
		if row.Paused {
			c.commit(fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: fsm.Stopped})
		}
	}
	var copied []string
	for _, r := range c.View().MoveOf(move.ID) {
		if err := os.CopyFS(c.stores[move.To].Staged(move.Incoming(), r.Key), os.DirFS(c.stores[r.Node].Path(r.Key))); err != nil {
			c.t.Fatal(err)
		}
		copied = append(copied, r.Key)
	}
	c.commit(fsm.FinishMove{ID: move.ID, Node: move.To, Copied: copied})
}

func TestVolumeMoveReportsFailureAndSuccess(t *testing.T) {
	c := newVolumeCluster(t)
	c.deploy("db", fsm.ScopeCluster, "data", "wal")
	c.start("db", 1, "n2")

	result := c.runInBackground("volume move data n3")
	c.commit(fsm.AbortMove{ID: c.waitForMoveStart("data").ID, Reason: "not enough free space"})
	_, err := result()
	wantError(t, err, "not enough free space", "stays on n2")
	wantOutput(t, "volume ls", "ready; the last move, to n3, did not complete: not enough free space")

	// The earlier failure must not be attributed to this move.
	wantOutput(t, "volume move data n3 --wait 0", "volumes that move with it: wal", "last part of the copy: db", "is moving to n3")
	move := c.waitForMoveStart("data")
	c.commit(fsm.ReportMove{ID: move.ID, Node: "n3", Bytes: 1 << 20, Total: 4 << 20})
	wantOutput(t, "volume ls", "moving to n3: copying, 1MiB of 4MiB")
	wantRejected(t, "volume move data n3 --wait 200ms", "timed out after --wait 200ms")
	wantRejected(t, "volume move data n1", "already moving to n3")

	result = c.runInBackground("volume move data n3")
	c.finishMove(move)
	out, err := result()
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, out, "volume data is ready on n3")
	if c.readFile("n3", "data", "origin") != "n2" {
		t.Error("move returned before the data was in place")
	}
}

func TestVolumeMoveExplainsRejections(t *testing.T) {
	c := newVolumeCluster(t)
	c.commit(fsm.LabelNode{ID: "n2", Set: map[string]string{"disk": "ssd"}})
	c.deploy("db", fsm.ScopeCluster, "data", "wal")
	archiver := c.deploy("archiver", fsm.ScopeCluster, "wal")
	archiver.Nodes = map[string]string{"disk": "ssd"}
	c.commit(fsm.PutService{Spec: archiver})
	c.start("db", 1, "n2")
	c.deploy("web", fsm.ScopeNode, "cache")
	c.deploy("old", "", "files")
	c.deploy("etcd", fsm.ScopeReplica, "log")
	c.start("etcd", 1, "n3")
	c.setStatus("n3", fsm.NodeDead)

	wantRejected(t, "volume move data n1", "service archiver uses wal", "orchctl label n1 disk=ssd")
	wantRejected(t, "volume move data n3", "n3 is dead")
	wantRejected(t, "volume move data n9", "no such node")
	wantRejected(t, "volume move other n1", "no such volume")
	wantRejected(t, "volume move cache n1", "scope: node")
	wantRejected(t, "volume move files n1", "has no scope", "add scope: cluster to it in old")
	wantRejected(t, "volume move log n1", "name one replica, such as log.1")
	wantRejected(t, "volume move log.1 n1", "n3, which is down", "--abandon-data")
	wantRejected(t, "volume move data n2 --abandon-data --yes", "nothing to abandon")
	wantOutput(t, "volume move data n2", "volume data is ready on n2")
}

func TestAbandonDataPromptsAndDescribesResult(t *testing.T) {
	c := newVolumeCluster(t)
	c.writeFile("n1", "twice", "origin", "n1")
	c.writeFile("n2", "twice", "origin", "n2")
	c.syncNodes()
	c.commit(fsm.ExpectVolume{Key: "twice"}, fsm.ExpectVolume{Key: "lost"})

	wantRejected(t, "volume move twice n2", "waiting for a choice", "--abandon-data")
	_, err := c.withInput(nil, "volume move twice n2 --abandon-data")
	wantError(t, err, "pass --yes")
	if r, _ := c.View().Volume("twice"); r.Node != "" {
		t.Fatalf("the volume went to %s without a confirmation", r.Node)
	}
	wantOutput(t, "volume move twice n2 --abandon-data --yes", "n2 has a directory of that name", "volume twice is ready on n2")
	if c.readFile("n1", "twice", "origin") != "n1" || c.readFile("n2", "twice", "origin") != "n2" {
		t.Error("choosing a directory must leave all of them as they are")
	}
	wantOutput(t, "volume move lost n3 --abandon-data --yes", "the volume starts empty", "will be created on n3 when")
}

package clitest

import (
	"bytes"
	"io"
	"os"
	"strings"

	"orch/fsm"
)

// RestoreVolumeAs runs the commands of a restore from a backup.
func (c *VolumeCluster) RestoreVolumeAs(key string, from fsm.RestoreSource) {
	record, _ := c.View().Volume(key)
	from.Backup = "4f1c09ab"
	c.Commit(fsm.BeginRestore{Request: key + strings.Repeat("+", len(c.View().Restores)), Node: "n1", Volumes: []fsm.RestoredVolume{{Key: key, Epoch: record.Epoch, From: from}}})
	r, _ := c.View().RestoreOf(key)
	c.Commit(fsm.ReportRestore{ID: r.ID, Node: "n1"})
	c.Commit(fsm.FreezeRestore{ID: r.ID})
	c.Commit(fsm.FinishRestore{ID: r.ID, Node: "n1"})
}

// RestoreVolume restores volumes given as KEY, or as KEY:PROJECT for a backup of that project's store.
func (c *VolumeCluster) RestoreVolume(volumes ...string) {
	for _, volume := range volumes {
		from := fsm.RestoreSource{}
		if from.Key, from.Project, _ = strings.Cut(volume, ":"); from.Project != "" {
			from.NameInFile = "store"
		}
		c.RestoreVolumeAs(from.Key, from)
	}
}

func (c *VolumeCluster) StagedImports(node string) int {
	entries, _ := os.ReadDir(c.Stores[node].Staging(""))
	return len(entries)
}

// WaitForMoveStart returns the move of a volume once it has begun.
func (c *VolumeCluster) WaitForMoveStart(key string) (move fsm.VolumeMove) {
	c.WaitForState(func(v *fsm.State) bool {
		r, _ := v.Volume(key)
		move = r.Move
		return r.Moving()
	})
	return move
}

// FinishMove does what the leader and the two nodes do to complete a move.
func (c *VolumeCluster) FinishMove(move fsm.VolumeMove) {
	c.T.Helper()
	c.Commit(fsm.ReportMove{ID: move.ID, Node: move.To, Copied: true}, fsm.FreezeMove{ID: move.ID})
	for _, row := range c.View().Containers {
		if row.Paused {
			c.Commit(fsm.Observe{Node: row.Node, Service: row.Service, Number: row.Number, Generation: row.Generation, Phase: fsm.Stopped})
		}
	}
	var copied []string
	for _, r := range c.View().MoveOf(move.ID) {
		if err := os.CopyFS(c.Stores[move.To].Staged(move.Incoming(), r.Key), os.DirFS(c.Stores[r.Node].Path(r.Key))); err != nil {
			c.T.Fatal(err)
		}
		copied = append(copied, r.Key)
	}
	c.Commit(fsm.FinishMove{ID: move.ID, Node: move.To, Copied: copied})
}

func (c *VolumeCluster) Export(args ...string) []byte {
	c.T.Helper()
	var archive bytes.Buffer
	if err := Execute(c.T.Context(), append([]string{"volume", "export"}, args...), &archive, io.Discard); err != nil {
		c.T.Fatalf("volume export %v: %v", args, err)
	}
	return archive.Bytes()
}

package clitest

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"orch/fsm"
)

// WriteRelease writes shop.yaml, in which web migrates the volume of db.
func WriteRelease(t *testing.T, version int, backup, more string) {
	WriteTestFile(t, "shop.yaml", fmt.Sprintf(`{name: db, project: shop, image: 'db:1', private: true,
  volumes: [{name: data, target: /data, scope: cluster%s}]}
---
{name: worker, project: shop, image: 'app:%d', private: true}
---
{name: web, project: shop, image: 'web:%[2]d', before: [migrate]}
%s`, backup, version, more))
}

// ServeRelease returns a cluster whose deployment 1 has succeeded, and writes the next release.
func ServeRelease(t *testing.T, backup string) *VolumeCluster {
	c := NewVolumeCluster(t)
	c.Commit(fsm.SetBackupRepository{Repository: fsm.BackupRepository{ID: "r1", Location: "/r", Password: "sealed"}})
	WriteRelease(t, 1, backup, "")
	if out := MustRun(t, "apply", "-f", "shop.yaml"); strings.Contains(out, "checkpoint:") {
		t.Errorf("the plan of a new project has a checkpoint:\n%s", out)
	}
	c.Start("db", 1, "n1")
	c.EndRollouts(fsm.Good, "db", "worker", "web")
	WriteRelease(t, 2, backup, "")
	return c
}

func (c *VolumeCluster) EndRollouts(outcome fsm.Outcome, services ...string) {
	c.T.Helper()
	for _, name := range services {
		revision := NewestOf(c.FakeLeader, name).Number
		c.Commit(fsm.EndRollout{Service: name, Revision: revision, Outcome: outcome, Reason: "exit code 1"})
	}
}

func (c *VolumeCluster) WaitForRevision(service string, revision uint64) {
	c.WaitForState(func(v *fsm.State) bool {
		sv, ok := v.Service(service)
		return ok && sv.Newest().Number >= revision
	})
}

func (c *VolumeCluster) WaitForCheckpoint() (checkpoint fsm.Checkpoint) {
	c.WaitForState(func(v *fsm.State) (ok bool) { checkpoint, ok = v.History("shop").Copying(); return ok })
	return checkpoint
}

func (c *VolumeCluster) CopyForCheckpoint() {
	c.T.Helper()
	c.Commit(fsm.BeginStandby{Key: "data", Seen: c.View().Applied, To: "n2", ForCheckpoint: true})
	b, _ := c.View().BackupRecord("data")
	c.Commit(fsm.ReportStandby{ID: b.Run.ID, Node: "n2", Copied: true},
		fsm.FreezeStandby{ID: b.Run.ID, Deadline: c.View().Stamp + 60_000},
		fsm.ConfirmStandby{ID: b.Run.ID, Node: "n1"}, fsm.FinishStandby{ID: b.Run.ID, Node: "n2", Bytes: []int64{1}})
}

func (c *VolumeCluster) LatestDeployment() fsm.Deployment { return c.View().History("shop").Latest() }

// ExpireLocks advances the fake leader's clock, which counts a second for each command.
func (c *VolumeCluster) ExpireLocks() {
	for range int(fsm.ApplyLockTTL.Seconds()) {
		c.ProposeHere(context.Background(), fsm.InitCluster{ClusterID: "c1"})
	}
}

// Outcome describes all that an apply decides, without indexes and times.
func (c *VolumeCluster) Outcome() string {
	c.SyncNodes()
	var b strings.Builder
	v := c.View()
	for _, sv := range v.Services {
		spec, _ := json.Marshal(sv.Spec)
		fmt.Fprintf(&b, "%s revisions=%d stopped=%t pending=%t\n", spec, len(sv.Revisions), sv.Stopped, sv.StartPending)
	}
	for _, p := range v.Projects {
		fmt.Fprintln(&b, p.Name, p.Isolated, p.Names, p.OutsideNames, p.DeletableVolumes, v.SeparatedNames(p.Name))
	}
	for _, r := range v.Volumes {
		imported, _ := os.ReadFile(c.Stores[r.Node].Path(r.Key) + "/PG_VERSION")
		fmt.Fprintln(&b, r.Key, r.Project, r.Node, string(imported))
	}
	return fmt.Sprint(&b, v.ApplyLocks)
}

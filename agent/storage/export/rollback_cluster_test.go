package export

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
	"time"

	"orch/agent/api"
	"orch/agent/api/plan"
	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
)

// migratedCluster has the projects shop and blog. Deployment 2 of shop has brought a bad before command for web,
// and the one-time service migrate. It records what its nodes would store in the repository.
type migratedCluster struct {
	*state
	repository source
}

func newMigratedCluster(t *testing.T) *migratedCluster {
	c := &migratedCluster{state: newState(t, oldCluster, "n1", "n2")}
	repository := fsm.BackupRepository{ID: "r1", Location: "/r", Password: "p", Export: true}
	c.do(fsm.SetBackupRepository{Repository: repository})

	web := service("shop", "web", volume("data"))
	for _, spec := range []appspec.Spec{web, service("blog", "blog", volume("posts"))} {
		c.deploy(spec)
		c.do(fsm.EndRollout{Service: spec.Name, Revision: 1, Outcome: fsm.Good})
	}
	c.confirmVolumes()
	c.backUp("posts")

	c.do(fsm.BeginCheckpoint{Project: "shop", Request: "a", Volumes: []string{"data"}, Timeout: 1e12})
	request := &fsm.DeploymentRequest{ID: "b", Command: fsm.CommandApply, Checkpoint: c.storeCheckpoint()}
	web.Before = []string{"destroy"}
	c.do(fsm.PutService{Spec: web, Deployment: request}, fsm.PutService{Spec: migration("v2"), Deployment: request},
		fsm.EndRollout{Service: "web", Revision: 2, Outcome: fsm.Good},
		fsm.EndRollout{Service: "migrate", Revision: 1, Outcome: fsm.Good})
	c.backUp("data")
	c.storeExport()
	return c
}

func (c *migratedCluster) tick() time.Time {
	c.Stamp += time.Second.Milliseconds()
	return time.UnixMilli(c.Stamp).UTC()
}

func (c *migratedCluster) confirmVolumes() {
	report := fsm.ReportVolumes{Node: "n1", Seen: c.Applied}
	for _, r := range c.Volumes {
		report.Directories = append(report.Directories, fsm.FoundDirectory{Key: r.Key, Epoch: r.Epoch})
	}
	c.do(report)
}

// snapshot returns a backup of a standby copy, with the deployment that its node would give it.
func (c *migratedCluster) snapshot(key string, standby fsm.StandbyCopy) restic.Snapshot {
	project, _ := c.VolumeOwner(key)
	d := plan.DeploymentOfCopy(c.History(project), key, standby)
	return restic.Snapshot{
		ID: fmt.Sprintf("%08d", standby.ID), Key: key, Cluster: oldCluster, Series: 1, Copy: standby.ID,
		At: time.UnixMilli(standby.At).UTC(), Project: project, Deployment: d.Number, DeploymentIndex: d.Index,
	}
}

func (c *migratedCluster) backUp(key string) restic.Snapshot {
	c.Applied++
	record, _ := c.Volume(key)
	b := c.snapshot(key, fsm.StandbyCopy{ID: c.Applied, Epoch: record.Epoch, At: c.tick().UnixMilli()})
	c.repository.backups = slices.Insert(c.repository.backups, 0, b)
	c.tick()
	return b
}

// storeCheckpoint copies and stores the checkpoint of shop that has begun, and returns its ID.
func (c *migratedCluster) storeCheckpoint() uint64 {
	c.tick()
	checkpoint, _ := c.History("shop").Copying()
	c.do(fsm.BeginStandby{Key: "data", Seen: c.Applied, To: "n2", ForCheckpoint: true})
	run := c.Applied
	c.do(fsm.ReportStandby{ID: run, Node: "n2", Copied: true}, fsm.FreezeStandby{ID: run, Deadline: 1e9},
		fsm.ConfirmStandby{ID: run, Node: "n1"}, fsm.FinishStandby{ID: run, Node: "n2", Bytes: []int64{1}})

	record, _ := c.BackupRecord("data")
	b := c.snapshot("data", record.Standby)
	b.Checkpoint, b.BeforeRestore = checkpoint.ID, checkpoint.BeforeRestore
	if b.BeforeRestore {
		d := plan.RollbackOfCheckpoint(c.History("shop"), checkpoint.ID)
		b.Deployment, b.DeploymentIndex = d.Number, d.Index
	}

	c.repository.checkpoints = slices.Insert(c.repository.checkpoints, 0, b)
	c.do(fsm.ReportCheckpoint{Project: "shop", ID: checkpoint.ID, Key: "data", Node: "n2", Backup: b.ID, Series: 1})
	c.tick()
	return checkpoint.ID
}

func (c *migratedCluster) storeExport() {
	c.repository.export = export{}
	if err := json.Unmarshal([]byte(encode(c.t, exportOf(c.State))), &c.repository.export); err != nil {
		c.t.Fatal(err)
	}
	for i := range c.repository.Volumes {
		c.repository.Volumes[i].Series = 1
	}

	c.repository.index, c.repository.exported = c.Applied, c.tick()
	c.do(fsm.ReportExport{Node: "n1", Repository: "r1", Index: c.Applied, ID: "e", At: c.Stamp})
	c.tick()
}

// rollbackSteps take shop back to deployment 1, as the leader and the nodes do.
func (c *migratedCluster) rollbackSteps() []func() {
	advance := func(stopped bool, services ...string) {
		c.tick()
		index := c.History("shop").Rollback.Index
		for _, name := range services {
			c.do(fsm.StopService{Service: name, Stopped: stopped, Rollback: index})
		}
		c.do(fsm.AdvanceDataRollback{Project: "shop", Index: index})
	}

	restoreVolume := func() {
		record, _ := c.Volume("data")
		from := fsm.RestoreSource{Key: "data", Backup: c.goodCheckpoint().ID}
		c.do(fsm.BeginRestore{Request: "c", Node: "n1", Rollback: c.History("shop").Rollback.Index,
			Volumes: []fsm.RestoredVolume{{Key: "data", Epoch: record.Epoch, From: from}}})
		id := c.Applied
		c.do(fsm.ReportRestore{ID: id, Node: "n1"}, fsm.FreezeRestore{ID: id}, fsm.FinishRestore{ID: id, Node: "n1"})
	}

	return []func(){
		func() { c.do(fsm.BeginDataRollback{Project: "shop", To: 1, Base: 2}) },
		func() { advance(true, "web", "migrate") },
		func() { c.storeCheckpoint() },
		func() { advance(true) },
		restoreVolume,
		func() { advance(true) },
		func() { advance(false, "web") },
	}
}

func (c *migratedCluster) rollBack() {
	for _, step := range c.rollbackSteps() {
		step()
	}
}

func (c *migratedCluster) goodCheckpoint() restic.Snapshot {
	return c.repository.checkpoints[len(c.repository.checkpoints)-1]
}

// restoreInto restores the repository, and returns the plan.
func (c *migratedCluster) restoreInto(s *state) *restorePlan {
	c.t.Helper()
	p := &restorePlan{source: c.repository, request: api.ClusterRestoreRequest{}, before: s.State}
	if err := p.make(); err != nil {
		c.t.Fatal(err)
	}
	s.do(p.commands()...)
	return p
}

func (c *migratedCluster) restoreOnNewCluster() (*state, *restorePlan) {
	c.t.Helper()
	s := newState(c.t, "ffff0000", "x")
	return s, c.restoreInto(s)
}

func (s *state) running() (names []string) {
	for _, sv := range s.Services {
		if !sv.Stopped {
			names = append(names, sv.Name)
		}
	}
	return names
}

func (s *state) wantRunning(want ...string) {
	s.t.Helper()
	if got := s.running(); !slices.Equal(got, want) {
		s.t.Errorf("running services = %v, want %v", got, want)
	}
}

// sourceOf returns the ID of the backup that a volume was restored from.
func (s *state) sourceOf(key string) string {
	record, _ := s.Volume(key)
	return record.Incoming
}

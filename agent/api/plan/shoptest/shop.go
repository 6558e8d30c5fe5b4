// Package shoptest builds the state of a small project, for the tests of plans and of the API that serves them.
package shoptest

import (
	"fmt"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Shop is a cluster with the nodes n1 and n2, a repository, and the project shop.
type Shop struct {
	*fsm.Store
	T *testing.T
}

// Spec returns a service of project shop. Each volume gets a target, and by default scope: cluster.
func Spec(name, image string, volumes ...appspec.Volume) appspec.Spec {
	for i := range volumes {
		volumes[i].Target = "/" + volumes[i].Name
		if volumes[i].Scope == "" {
			volumes[i].Scope = appspec.ScopeCluster
		}
	}
	return appspec.Spec{Name: name, Image: image, Project: "shop", Private: true, Volumes: volumes}.WithDefaults()
}

// New returns a shop whose deployment 1 has rolled out the specs. Without any, those are web, and db with
// the volume data, which has a backup.
func New(t *testing.T, specs ...appspec.Spec) Shop {
	t.Helper()
	if len(specs) == 0 {
		specs = append(specs, Spec("db", "db:1", appspec.Volume{Name: "data", Backup: &appspec.Backup{}}),
			Spec("web", "web:1"))
	}

	s := Shop{fsm.NewStore(), t}
	s.Do(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel},
		fsm.PutNode{Node: fsm.Node{ID: "n1", RaftAddr: "r1", APIAddr: "a1"}},
		fsm.PutNode{Node: fsm.Node{ID: "n2", RaftAddr: "r2", APIAddr: "a2"}},
		fsm.SetBackupRepository{Repository: fsm.BackupRepository{ID: "r", Location: "/backups", Password: "p"}})

	for i, spec := range specs {
		s.Do(fsm.PutService{Spec: spec, Deployment: &fsm.DeploymentRequest{ID: "first", Command: fsm.CommandApply}},
			fsm.Place{Service: spec.Name, Number: 1, Node: "n1", Port: 8000 + i})
	}

	report := fsm.ReportVolumes{Node: "n1", Seen: s.View().Applied}
	for _, r := range s.View().Volumes {
		report.Directories = append(report.Directories, fsm.FoundDirectory{Key: r.Key, Epoch: r.Epoch})
	}

	s.Do(report)
	for _, spec := range specs {
		s.Do(fsm.Observe{Node: "n1", Service: spec.Name, Number: 1, Generation: 1, Phase: fsm.Running})
		s.Do(fsm.SetStatus{Row: s.View().Rows(spec.Name)[0].Row(), Status: true})
		s.Succeed(spec.Name)
	}

	return s
}

// Do applies commands, a second apart.
func (s Shop) Do(commands ...fsm.Command) {
	s.T.Helper()
	for _, c := range commands {
		index := s.View().Applied + 1
		data, err := fsm.Encode(int64(index)*1000, c)
		if err == nil {
			err, _ = s.Apply(index, 1, data).(error)
		}
		if err != nil {
			s.T.Fatalf("%T: %v", c, err)
		}
	}
}

// Succeed ends the rollout of a service.
func (s Shop) Succeed(service string) {
	s.T.Helper()
	sv, _ := s.View().Service(service)
	s.Do(fsm.EndRollout{Service: service, Revision: sv.Newest().Number, Outcome: fsm.Good})
}

// TakeCheckpoint takes and stores a checkpoint of the volume data, and returns its ID.
func (s Shop) TakeCheckpoint() uint64 {
	s.T.Helper()
	id := s.View().Applied + 1
	run := id + 1
	s.Do(fsm.BeginCheckpoint{Project: "shop", Request: fmt.Sprint(id), Volumes: []string{"data"}, Timeout: 120e9},
		fsm.BeginStandby{Key: "data", Seen: id, To: "n2", ForCheckpoint: true},
		fsm.ReportStandby{ID: run, Node: "n2", Copied: true}, fsm.FreezeStandby{ID: run},
		fsm.ConfirmStandby{ID: run, Node: "n1"}, fsm.FinishStandby{ID: run, Node: "n2", Bytes: []int64{1}},
		fsm.ReportCheckpoint{Project: "shop", ID: id, Key: "data", Node: "n2", Backup: "abcd", Series: 1})
	return id
}

// FailMigration adds a deployment with a checkpoint, or 0, in which web runs a before command and is rolled back.
func (s Shop) FailMigration(checkpoint uint64) {
	s.T.Helper()
	good, _ := s.View().Service("web")
	spec := good.Spec
	spec.Image, spec.Before = "web:2", []string{"migrate"}
	request := &fsm.DeploymentRequest{Command: fsm.CommandApply, Checkpoint: checkpoint}
	s.Do(fsm.PutService{Spec: spec, Deployment: request})
	web, _ := s.View().Service("web")
	s.Do(fsm.BeginTask{Service: "web", Build: web.Newest().TaskID(), Node: "n1"},
		fsm.EndTask{Service: "web", Build: web.Newest().TaskID(), Attempt: 1, Node: "n1", Good: true},
		fsm.RollBack{Service: "web", Left: web.Newest().Number, To: 1, Failed: true, By: "orchd", Reason: "it crashed"})
}

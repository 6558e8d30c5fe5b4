package plan

import (
	"fmt"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

// restorableState has a service on n1 with the volumes data and logs, which have a standby copy on
// n3, and cache, which has none.
func restorableState(t *testing.T, then ...func(*fsm.State) fsm.Command) *fsm.State {
	v := &fsm.State{}
	apply := func(commands ...fsm.Command) {
		for _, c := range commands {
			var err error
			if v, _, err = fsm.Apply(v, v.Applied+1, 1, 1000, c); err != nil {
				t.Fatalf("%T: %v", c, err)
			}
		}
	}
	apply(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
	for _, id := range []string{"n1", "n2", "n3"} {
		apply(fsm.PutNode{Node: fsm.Node{ID: id, RaftAddr: "raft-" + id, APIAddr: "api-" + id}})
	}
	spec := appspec.Spec{Name: "db", Image: "db", Volumes: []appspec.Volume{{Name: "cache", Target: "/cache", Scope: appspec.ScopeCluster},
		{Name: "data", Target: "/data", Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}}, {Name: "logs", Target: "/logs", Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}}}}
	apply(fsm.PutService{Spec: spec.WithDefaults()}, fsm.Place{Service: "db", Number: 1, Node: "n1", Port: 8000})
	epoch := v.Applied
	apply(fsm.ReportVolumes{Node: "n1", Seen: epoch, Directories: []fsm.FoundDirectory{{Key: "cache", Epoch: epoch}, {Key: "data", Epoch: epoch}, {Key: "logs", Epoch: epoch}}},
		fsm.BeginStandby{Key: "data", Seen: epoch, To: "n3"})
	id := v.Applied
	apply(fsm.ReportStandby{ID: id, Node: "n3", Copied: true}, fsm.FreezeStandby{ID: id}, fsm.ConfirmStandby{ID: id, Node: "n1"},
		fsm.FinishStandby{ID: id, Node: "n3", Bytes: []int64{1, 1}})
	for _, next := range then {
		apply(next(v))
	}
	return v
}

func TestPlanRestore(t *testing.T) {
	type request struct{ As, Node string }
	up := restorableState(t)
	lost := restorableState(t, func(v *fsm.State) fsm.Command {
		return fsm.SetNodeStatus{ID: "n1", Seen: v.Applied, Status: fsm.NodeDead}
	})
	moving := restorableState(t, func(v *fsm.State) fsm.Command { return fsm.MoveVolume{Key: "data", Seen: v.Applied, To: "n2"} })
	standby, _ := up.StandbyOf("data")
	replicaOut := restorableState(t, func(*fsm.State) fsm.Command {
		return fsm.PutService{Spec: appspec.Spec{Name: "etcd", Image: "etcd", Private: true, Scale: appspec.Scale{Min: 2, Max: 2},
			Volumes: []appspec.Volume{{Name: "wal", Target: "/wal", Scope: appspec.ScopeReplica}}}.WithDefaults()}
	}, func(*fsm.State) fsm.Command {
		return fsm.Place{Service: "etcd", Number: 1, Node: "n1", Port: 8100}
	}, func(*fsm.State) fsm.Command {
		return fsm.Place{Service: "etcd", Number: 2, Node: "n2", Port: 8101}
	}, func(*fsm.State) fsm.Command {
		return fsm.Observe{Node: "n1", Service: "etcd", Number: 1, Generation: 1, Phase: fsm.Running}
	}, func(v *fsm.State) fsm.Command {
		return fsm.SetStatus{Row: v.Rows("etcd")[0].Row(), Status: true}
	})
	backup, dump := fsm.RestoreSource{Key: "data", Backup: "4f1c"}, fsm.RestoreSource{Key: "data", Backup: "4f1c", Dump: true}
	for name, c := range map[string]struct {
		v    *fsm.State
		from fsm.RestoreSource
		req  request
		want string
	}{
		"standby copy":       {up, standby, request{}, "[data logs] on n1 replaces 2: cache is mounted together with data"},
		"backup":             {up, backup, request{}, "[data] on n1 replaces 1"},
		"lost owner":         {lost, standby, request{}, "[data logs] on n3 replaces 2: n1 is down. If it is only cut off"},
		"lost companion":     {lost, standby, request{Node: "n2"}, "'orchctl volume move cache n2 --abandon-data'"},
		"new name":           {up, standby, request{As: "old"}, "[old] on n3 replaces 0"},
		"dump under a name":  {up, dump, request{As: "sql"}, "[sql] on n1 replaces 0"},
		"dump over the data": {up, dump, request{}, "--stdout"},
		"name is taken":      {up, standby, request{As: "logs"}, "that volume exists"},
		"name is a path":     {up, standby, request{As: "../x"}, "invalid volume name"},
		"name is a replica":  {up, standby, request{As: "logs.2"}, "different scope"},
		"splits the volumes": {up, standby, request{Node: "n2"}, "restore it there"},
		"node is down":       {lost, standby, request{Node: "n1"}, "n1 is down, drained or leaving"},
		"a replica is out":   {replicaOut, fsm.RestoreSource{Key: "wal.1", Backup: "4f1c"}, request{}, "stops etcd/1 and replaces its data while etcd/2 is not healthy"},
		"during a move":      {moving, standby, request{}, "is moving to n2"},
	} {
		plan, err := Restore(c.v, c.from, c.req.As, c.req.Node)
		got := fmt.Sprintf("%s on %s replaces %d: %s", fsm.VolumeRestore{Volumes: plan.Volumes}.Keys(), plan.Node, len(plan.Replaces), strings.Join(plan.Warnings, "; "))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: plan = %s, want %q", name, got, c.want)
		}
	}
}

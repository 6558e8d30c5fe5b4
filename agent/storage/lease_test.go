package storage

import (
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestOwnerEnforcesTheShorterDelay(t *testing.T) {
	const m = time.Minute
	for _, c := range []struct {
		wanted, confirmed, want time.Duration
		status                  fsm.NodeStatus
	}{
		{0, 0, 0, fsm.NodeAlive}, {m, 0, m, fsm.NodeAlive}, {0, m, m, fsm.NodeSuspect},
		{m, 2 * m, m, fsm.NodeDraining}, {2 * m, m, m, fsm.NodeAlive}, {m, m, m, fsm.NodeDead}, {m, m, m, fsm.NodeLeft},
	} {
		volume := appspec.Volume{Name: "data"}
		if c.wanted > 0 {
			volume.IfLost, volume.RestoreAfter = appspec.IfLostRestore, appspec.Duration(c.wanted)
		}
		v := &fsm.State{
			Nodes:    []fsm.Node{{ID: "n1", Status: c.status}, {ID: "n2", Status: fsm.NodeAlive}},
			Services: []fsm.Service{{Name: "db", Spec: appspec.Spec{Volumes: []appspec.Volume{volume}}}},
			Volumes:  []fsm.VolumeRecord{{Key: "data", Node: "n1", Epoch: 7}},
			Backups:  []fsm.BackupRecord{{Key: "data", Lease: fsm.VolumeLease{Epoch: 7, Delay: appspec.Duration(c.confirmed)}}},
		}
		lost := c.status == fsm.NodeDead || c.status == fsm.NodeLeft
		if got := neededLeases(v, "n1")["data"]; got.delay != c.want || got.lost != lost {
			t.Errorf("%+v: terms = %+v, want the delay %s and lost = %t", c, got, c.want, lost)
		}
		if got := neededLeases(v, "n2"); len(got) > 0 {
			t.Errorf("%+v: another node needs %+v, want no lease", c, got)
		}
	}
}

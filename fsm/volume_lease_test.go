package fsm

import (
	"errors"
	"testing"
	"time"

	"orch/fsm/appspec"
)

func TestRestoreWaitsForTheConfirmedLease(t *testing.T) {
	declare := func(s *State, delay time.Duration) *State {
		v := appspec.Volume{Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}}
		if delay > 0 {
			v.IfLost, v.RestoreAfter = appspec.IfLostRestore, appspec.Duration(delay)
		}
		return mustApply(t, s, withVolume("db", 1, v))
	}
	s := runOn(t, declare(threeNodes(t, BackupLevel), 0), "db", "n1")
	record, _ := s.Volume("data")
	confirm := func(delay time.Duration) ConfirmLease {
		return ConfirmLease{Key: "data", Node: "n1", Epoch: record.Epoch, Delay: appspec.Duration(delay)}
	}
	want := func(when string, want time.Duration) {
		t.Helper()
		if got, ok := s.LeaseDelay("data"); ok != (want > 0) || ok && got != want {
			t.Fatalf("%s: LeaseDelay = %s, %t; want %s", when, got, ok, want)
		}
	}

	s = declare(s, time.Hour)
	want("turned on, which the owner may not know", 0)
	otherNode, otherEpoch := confirm(time.Hour), confirm(time.Hour)
	otherNode.Node, otherEpoch.Epoch = "n2", record.Epoch+1
	for _, stale := range []ConfirmLease{otherNode, otherEpoch, confirm(time.Minute), confirm(0)} {
		if err := applyError(s, stale); !errors.Is(err, ErrStale) {
			t.Errorf("%+v: %v, want ErrStale", stale, err)
		}
	}
	s = mustApply(t, mustApply(t, s, confirm(time.Hour)), confirm(time.Hour))
	want("confirmed", time.Hour)
	s = declare(s, time.Minute)
	want("shortened, which the owner may not know", time.Hour)
	s = mustApply(t, s, confirm(time.Minute))
	want("shortened and confirmed", time.Minute)
	s = declare(s, time.Hour)
	want("lengthened", time.Hour)
	s = declare(s, 0)
	want("turned off", 0)
	s = declare(mustApply(t, s, confirm(0)), time.Minute)
	want("turned on after the owner has dropped its lease", 0)

	s = mustApply(t, s, confirm(time.Minute))
	s = mustApply(t, reportData(t, s, "n1", "data"), SetNodeStatus{ID: "n1", Seen: s.Nodes[0].Index, Status: NodeDead})
	record, _ = s.Volume("data")
	s = mustApply(t, s, MoveVolume{Key: "data", Seen: record.Index, To: "n2", Abandon: true})
	want("with a new owner", 0)
}

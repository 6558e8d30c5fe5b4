package cluster

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
)

func TestCloneStaysOutUntilJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 3)
		n.leader = "n1"
		n.startAll(1, 2, 3)
		clone := n.start("n3", 13)
		n.wantRecorded(1, 2, 3)
		if _, err := clone.introduce(t.Context(), "10.0.0.1:7480"); !errors.Is(err, api.ErrBadRequest) {
			t.Errorf("join beside the original = %v, want a refusal", err)
		}

		n.locked(func() { delete(n.locators, "10.0.0.3:7480") })
		if _, err := clone.introduce(t.Context(), "10.0.0.99:7480"); err == nil {
			t.Error("join with a mistyped address succeeded")
		}
		n.wantRecorded(1, 2, 3)
		n.locked(func() { n.leader = "" })
		n.wantCandidate(13, false)
		n.wantOverrides(1, nil)

		n.locked(func() { n.leader = "n1" })
		if _, err := clone.introduce(t.Context(), "10.0.0.1:7480"); err != nil {
			t.Errorf("join without the original: %v", err)
		}
		n.wantRecorded(1, 2, 13)
	})
}

func TestOriginalMovesBesideWaitingClone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 3)
		n.leader = "n1"
		n.startAll(1, 2, 3)
		n.start("n3", 13)
		n.wantRecorded(1, 2, 3)

		n.locked(func() { delete(n.locators, "10.0.0.3:7480") })
		n.start("n3", 23)
		n.wantRecorded(1, 2, 23)
	})
}

func TestReplacedOriginalIsNoClone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newLocatorNetwork(t, 3)
		n.leader = "n1"
		n.startAll(1, 2)
		original := n.start("n3", 3)
		n.wantRecorded(1, 2, 3)

		n.locked(func() { delete(n.locators, "10.0.0.3:7480") })
		n.start("n3", 13)
		n.wantRecorded(1, 2, 13)

		n.locked(func() { n.locators["10.0.0.3:7480"] = original })
		time.Sleep(time.Minute)
		n.locked(func() { delete(n.locators, "10.0.0.13:7480") })
		n.wantRecorded(1, 2, 3)
	})
}

package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"

	"github.com/hashicorp/raft"
)

// A member that was unreachable when it was removed gets a new heartbeat loop when it is added
// again. That loop has never failed, so it never reports that heartbeats have resumed.
func TestReaddedPeerIsNotUnreachable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		lost := c.others(leader)[0]
		lost.close(t)
		testutil.WaitFor(t, "the leader reports the stopped node as unreachable", func() bool {
			_, unreachable := leader.Silent()[lost.cfg.ID]
			return unreachable
		})
		must(t, leader.Remove(timeoutCtx(t, testTimeout), lost.cfg.ID))
		removed := time.Now()
		c.reopen(lost)
		must(t, leader.AddNonvoter(timeoutCtx(t, testTimeout), lost.cfg.ID, lost.Addr()))
		testutil.WaitFor(t, "the node is reachable", func() bool { return len(leader.Silent()) == 0 })
		if took := time.Since(removed); took >= unreachableExpiry(lanTimings(t)) {
			t.Errorf("the node became reachable only when its entry expired, after %v", took)
		}
		c.propose("after its return")
		testutil.WaitFor(t, "the node has the log", func() bool { return lost.state.has("after its return") })
	})
}

// Entries must expire, because Raft's observations can be dropped.
func TestUnreachablePeerExpiresWithoutNewFailures(t *testing.T) {
	limit := unreachableExpiry(lanTimings(t))
	if least := 2*lanTimings(t).RPC + lanTimings(t).Heartbeat; limit <= least {
		t.Fatalf("an entry expires after %v, but Raft may take %v to report the next failure", limit, least)
	}
	mon := &monitorState{raftIsLeader: true, observations: make(chan raft.Observation, observationBuffer)}
	mon.clearUnreachable()
	now := time.Unix(1e9, 0)
	contact := now.Add(-time.Second)
	fails := raft.Observation{Data: raft.FailedHeartbeatObservation{PeerID: "n2", LastContact: contact}}
	expect := func(what string, want bool) {
		t.Helper()
		if s, unreachable := mon.unreachable["n2"]; unreachable != want || want && !s.since.Equal(contact) {
			t.Errorf("%s: unreachable = %v, entry = %+v", what, unreachable, s)
		}
	}
	mon.recordObservation(fails, now)
	fails.Data = raft.FailedHeartbeatObservation{PeerID: "n2", LastContact: now} // the first contact time is kept
	mon.expireUnreachable(now.Add(limit), limit)
	expect("within the limit", true)
	mon.observations <- fails // queued while the monitor was delayed
	mon.expireUnreachable(now.Add(time.Hour), limit)
	expect("renewed", true)
	mon.expireUnreachable(now.Add(time.Hour+limit+1), limit)
	expect("no further failure", false)
	for what, o := range map[string]any{
		"resumed": raft.ResumedHeartbeatObservation{PeerID: "n2"},
		"removed": raft.PeerObservation{Peer: raft.Server{ID: "n2"}, Removed: true},
		"added":   raft.PeerObservation{Peer: raft.Server{ID: "n2"}},
	} {
		mon.recordObservation(raft.Observation{Data: raft.FailedHeartbeatObservation{PeerID: "n2", LastContact: contact}}, now)
		expect("before "+what, true)
		mon.recordObservation(raft.Observation{Data: o}, now)
		expect(what, false)
	}
}

package consensus

import (
	"testing"
	"time"

	"orch/scripts/local"

	"github.com/hashicorp/raft"
)

// TestReaddedPeerIsNotUnreachable: a member that was silent when it was removed is not, when it is
// back: its heartbeat is a new one, which has never failed.
func TestReaddedPeerIsNotUnreachable(t *testing.T) {
	c := newCluster(t, 3, nil)
	leader := c.leader()
	lost := c.others(leader)[0]
	lost.close(t)
	local.Until(t, "the leader knows who is silent", func() bool {
		_, silent := leader.Silent()[lost.cfg.ID]
		return silent
	})
	must(t, leader.Remove(timeoutCtx(t, testTimeout), lost.cfg.ID))
	removed := time.Now()
	c.reopen(lost)
	must(t, leader.AddNonvoter(timeoutCtx(t, testTimeout), lost.cfg.ID, lost.Addr()))
	local.Until(t, "it is heard", func() bool { return len(leader.Silent()) == 0 })
	if took := time.Since(removed); took >= unreachableExpiry(lanTimings(t)) {
		t.Errorf("only its silence has lapsed, after %v", took)
	}
	c.propose("after its return")
	local.Until(t, "it has the log", func() bool { return lost.state.has("after its return") })
}

// TestUnreachablePeerExpiresWithoutNewFailures when no failure renews it; the words of Raft may be dropped.
func TestUnreachablePeerExpiresWithoutNewFailures(t *testing.T) {
	limit := unreachableExpiry(lanTimings(t))
	if least := 2*lanTimings(t).RPC + lanTimings(t).Heartbeat; limit <= least {
		t.Fatalf("a silence lapses after %v, while Raft is to tell of it again only within %v", limit, least)
	}
	w := &monitorState{raftIsLeader: true, observations: make(chan raft.Observation, observationBuffer)}
	w.clearUnreachable()
	addr := time.Unix(1e9, 0)
	contact := addr.Add(-time.Second)
	fails := raft.Observation{Data: raft.FailedHeartbeatObservation{PeerID: "n2", LastContact: contact}}
	expect := func(what string, want bool) {
		t.Helper()
		if s, silent := w.unreachable["n2"]; silent != want || want && !s.since.Equal(contact) {
			t.Errorf("%s: silent %v, %+v", what, silent, s)
		}
	}
	w.recordObservation(fails, addr)
	fails.Data = raft.FailedHeartbeatObservation{PeerID: "n2", LastContact: addr} // its first silence counts
	w.expireUnreachable(addr.Add(limit), limit)
	expect("within the limit", true)
	w.observations <- fails // and the watching goroutine was held up
	w.expireUnreachable(addr.Add(time.Hour), limit)
	expect("renewed", true)
	w.expireUnreachable(addr.Add(time.Hour+limit+1), limit)
	expect("no word of it any more", false)
	for what, o := range map[string]any{
		"resumed": raft.ResumedHeartbeatObservation{PeerID: "n2"},
		"removed": raft.PeerObservation{Peer: raft.Server{ID: "n2"}, Removed: true},
		"added":   raft.PeerObservation{Peer: raft.Server{ID: "n2"}},
	} {
		w.recordObservation(raft.Observation{Data: raft.FailedHeartbeatObservation{PeerID: "n2", LastContact: contact}}, addr)
		expect("before "+what, true)
		w.recordObservation(raft.Observation{Data: o}, addr)
		expect(what, false)
	}
}

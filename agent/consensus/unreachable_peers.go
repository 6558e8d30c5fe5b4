package consensus

import (
	"maps"
	"time"

	"github.com/hashicorp/raft"
)

// observationBuffer is how many words about heartbeats may wait for the watching
// goroutine; more are dropped, and the next failure says it again.
const observationBuffer = 64

// unreachablePeer is that of a peer whose heartbeats fail.
type unreachablePeer struct {
	since       time.Time // when it was last heard of
	lastFailure time.Time // when the last failure was told of
}

// unreachableExpiry is how long after its last failure a peer still counts as silent. As long
// as heartbeats fail, hashicorp/raft v1.7.3 tells of a failure at least once in the sum of:
// a connection and then an answer of RPC each (net_transport.go: getConn, genericRPC), a
// pause of at most half of Heartbeat (replication.go, heartbeat: cappedExponentialBackoff),
// and the wait for the next beat, of at most a fifth (randomTimeout doubles its tenth). It
// is twice that, for one of these words may be dropped.
func unreachableExpiry(t Timings) time.Duration { return 2 * (2*t.RPC + t.Heartbeat/2 + t.Heartbeat/5) }

// Silent returns the members that this leader's heartbeats do not reach, and
// since when: a second opinion beside gossip. It is empty on other nodes.
func (n *Node) Silent() map[string]time.Time {
	w := &n.monitor
	w.mu.Lock()
	defer w.mu.Unlock()
	out := make(map[string]time.Time, len(w.unreachable))
	for id, s := range w.unreachable {
		out[id] = s.since
	}
	return out
}

// observe listens to what r says of its heartbeats, and of its peers: one that is taken in
// anew has a heartbeat that has never failed, and so never tells that it is heard again.
func (w *monitorState) observe(r *raft.Raft) {
	if w.observations == nil {
		w.observations = make(chan raft.Observation, observationBuffer)
	}
	w.observer = raft.NewObserver(w.observations, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.FailedHeartbeatObservation, raft.ResumedHeartbeatObservation, raft.PeerObservation:
			return true
		case raft.LeaderObservation: // only wakes the watch
			return true
		}
		return false
	})
	r.RegisterObserver(w.observer)
}

func (w *monitorState) recordObservation(o raft.Observation, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch o := o.Data.(type) {
	case raft.FailedHeartbeatObservation:
		if !w.raftIsLeader {
			return
		}
		s, known := w.unreachable[string(o.PeerID)]
		if !known {
			s.since = o.LastContact
		}
		s.lastFailure = now
		w.unreachable[string(o.PeerID)] = s
	case raft.ResumedHeartbeatObservation:
		delete(w.unreachable, string(o.PeerID))
	case raft.PeerObservation:
		delete(w.unreachable, string(o.Peer.ID))
	}
}

// expireUnreachable forgets a silence of which nothing was heard for so long: the word of its end was
// dropped, or the last failure of a peer that is gone came after the word that it goes. What
// waits to be read counts, however long this goroutine was held up.
func (w *monitorState) expireUnreachable(now time.Time, limit time.Duration) {
	for range len(w.observations) {
		w.recordObservation(<-w.observations, now)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.unreachable, func(_ string, s unreachablePeer) bool { return now.Sub(s.lastFailure) > limit })
}

func (w *monitorState) clearUnreachable() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unreachable = map[string]unreachablePeer{}
}

package consensus

import (
	"maps"
	"time"

	"github.com/hashicorp/raft"
)

// observationBuffer is how many Raft observations can wait for the monitor goroutine. Further ones
// are dropped, and the next failed heartbeat reports the peer again.
const observationBuffer = 64

// unreachablePeer describes a peer whose heartbeats are failing.
type unreachablePeer struct {
	since       time.Time // time of the last contact
	lastFailure time.Time // when the latest failure was reported
}

// unreachableExpiry returns how long a peer counts as unreachable after its last failed heartbeat.
// While heartbeats fail, hashicorp/raft v1.7.3 reports a failure at least once within the sum of:
// one RPC timeout each for the connection and the response (net_transport.go: getConn, genericRPC),
// a backoff of at most half of Heartbeat (replication.go, heartbeat: cappedExponentialBackoff), and
// the wait for the next heartbeat, which is at most a fifth of it (randomTimeout doubles a tenth).
// The result is twice that sum, because one observation may be dropped.
func unreachableExpiry(t Timings) time.Duration { return 2 * (2*t.RPC + t.Heartbeat/2 + t.Heartbeat/5) }

// Silent returns the unreachable members: those that this leader's heartbeats do not reach, each
// with the time of its last contact. It complements gossip as a failure detector. The result is
// empty on other nodes.
func (n *Node) Silent() map[string]time.Time {
	mon := &n.monitor
	mon.mu.Lock()
	defer mon.mu.Unlock()
	out := make(map[string]time.Time, len(mon.unreachable))
	for id, s := range mon.unreachable {
		out[id] = s.since
	}
	return out
}

// observe subscribes to the heartbeat and peer events of r. Peer events are needed because a peer
// that is added again gets a new heartbeat loop, which has never failed and so never reports that
// it has resumed.
func (m *monitorState) observe(r *raft.Raft) {
	if m.observations == nil {
		m.observations = make(chan raft.Observation, observationBuffer)
	}
	m.observer = raft.NewObserver(m.observations, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.FailedHeartbeatObservation, raft.ResumedHeartbeatObservation, raft.PeerObservation:
			return true
		case raft.LeaderObservation: // only wakes the monitor
			return true
		}
		return false
	})
	r.RegisterObserver(m.observer)
}

func (m *monitorState) recordObservation(o raft.Observation, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()

	switch o := o.Data.(type) {
	case raft.FailedHeartbeatObservation:
		if !m.raftIsLeader {
			return
		}
		s, known := m.unreachable[string(o.PeerID)]
		if !known {
			s.since = o.LastContact
		}
		s.lastFailure = now
		m.unreachable[string(o.PeerID)] = s
	case raft.ResumedHeartbeatObservation:
		delete(m.unreachable, string(o.PeerID))
	case raft.PeerObservation:
		delete(m.unreachable, string(o.Peer.ID))
	}
}

// expireUnreachable removes the peers without a reported failure within limit. That happens if the
// event that heartbeats resumed was dropped, or if the last failure of a removed peer arrived after
// its removal. Queued observations are processed first, so a delay of this goroutine does not
// expire a peer.
func (m *monitorState) expireUnreachable(now time.Time, limit time.Duration) {
	for range len(m.observations) {
		m.recordObservation(<-m.observations, now)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.unreachable, func(_ string, s unreachablePeer) bool { return now.Sub(s.lastFailure) > limit })
}

func (m *monitorState) clearUnreachable() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unreachable = map[string]unreachablePeer{}
}

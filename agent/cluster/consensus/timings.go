package consensus

import (
	"fmt"
	"time"
)

// Timings holds the timeouts and sizes that depend on the network between the nodes and on their
// disks. Profile returns the three supported sets.
type Timings struct {
	Heartbeat   time.Duration // a follower without contact for this long starts an election
	Election    time.Duration // a candidate that has not won within one to two times this retries
	LeaderLease time.Duration // a leader that reaches no quorum for this long steps down
	Commit      time.Duration // how often an idle leader checks for followers that lack entries

	RPC   time.Duration // timeout of one request, including the follower's disk write
	Stall time.Duration // a disk write that takes longer fences the node
	// Stable is how long a new member must keep up without interruption before it becomes a voter.
	// It spans several elections, so that a flapping node cannot block writes.
	Stable time.Duration
	// PeerDelay is added to the short timeouts of API calls between nodes, which assume a round trip of a few ms.
	PeerDelay time.Duration

	SnapshotInterval  time.Duration // how often SnapshotThreshold is checked
	SnapshotThreshold uint64        // number of new commands that triggers a snapshot
	TrailingLogs      uint64        // commands retained after a snapshot, so that a follower can catch up from the log
}

// commandRate is the number of commands per second in a busy three-node cluster: without batches, each
// node's turns and request counts about every 50 ms, plus the leader's own commands.
const commandRate = 200

// trailingWindow is how long a node can be offline and still catch up from the log. After that it
// needs a snapshot. If the window were shorter than the time to send a snapshot, the node would
// then need the next snapshot too (hashicorp/raft#697).
const trailingWindow = 120 * time.Second

// Profile returns the timings for a type of network: "lan" (one switch or one host), "cloud" (zones
// of one region) or "wan" (several regions).
func Profile(name string) (Timings, error) {
	t := Timings{
		// 8,192 commands are about 40 s of a busy cluster and replay in well
		// under a second.
		SnapshotThreshold: 8192,
		SnapshotInterval:  30 * time.Second,
		TrailingLogs:      commandRate * uint64(trailingWindow/time.Second),
	}

	switch name {
	case "lan":
		// A round trip takes under 1 ms and an fsync 1-5 ms; 300 ms is 60 times
		// that, and replaces a dead leader in about half a second.
		t.Heartbeat, t.Election = 300*time.Millisecond, 300*time.Millisecond

		// Raft requires that this does not exceed Heartbeat, so that an old leader has stepped down
		// before a new one can be elected.
		t.LeaderLease = 250 * time.Millisecond

		// Heartbeats announce commits, so this matters only for a follower that missed entries.
		t.Commit = 250 * time.Millisecond

		// RPC exceeds the longest write that does not count as a stall.
		t.RPC = 2 * time.Second
		t.Stall = time.Second
		t.Stable = 2 * time.Second
	case "cloud":
		// Round trips between zones take 1-3 ms. Network disks occasionally stall for 100-200 ms,
		// which must not look like a node failure.
		t.Heartbeat, t.Election = time.Second, time.Second
		t.LeaderLease = 750 * time.Millisecond
		t.Commit = 250 * time.Millisecond
		t.RPC = 5 * time.Second
		t.Stall = 3 * time.Second
		t.Stable = 5 * time.Second
	case "wan":
		// Round trips take 50-200 ms and packets get lost. One retransmission (up to 1 s with
		// backoff) must fit into a heartbeat timeout.
		t.Heartbeat, t.Election = 3*time.Second, 3*time.Second
		t.LeaderLease = 2500 * time.Millisecond
		t.Commit = 500 * time.Millisecond
		t.RPC = 10 * time.Second
		t.Stall = 5 * time.Second
		t.Stable = 10 * time.Second

		// A call on a new connection takes three round trips, and may need a retransmission.
		t.PeerDelay = 2 * time.Second
	default:
		return Timings{}, fmt.Errorf("unknown profile %q: expected \"lan\", \"cloud\" or \"wan\"", name)
	}

	return t, nil
}

package membership

import (
	"fmt"
	"time"

	"github.com/hashicorp/memberlist"
)

// Timings holds the intervals and timeouts of gossip. Profile returns the three supported sets.
type Timings struct {
	ProbeInterval  time.Duration // how often one other node is probed
	ProbeTimeout   time.Duration // a direct probe that takes longer is repeated through other nodes
	SuspicionMult  int           // probe intervals that a suspect has to refute the suspicion
	GossipInterval time.Duration // how often updates are broadcast
	PushPull       time.Duration // how often the full state is synchronized with one node
	Stream         time.Duration // timeout of one exchange over TCP
	Rejoin         time.Duration // how often seeds that are not alive are retried
}

// Profile returns the timings for a type of network: "lan", "cloud" or "wan", as in package
// consensus.
func Profile(name string) (Timings, error) {
	switch name {
	case "lan":
		// With three nodes, a suspicion cannot be confirmed, and memberlist's defaults take 5-7 s
		// to declare a node dead. These values take about 2 s: up to two probe intervals until the
		// node is probed, and three for it to refute.
		return Timings{
			ProbeInterval: 300 * time.Millisecond, ProbeTimeout: 150 * time.Millisecond,
			SuspicionMult: 3, GossipInterval: 100 * time.Millisecond,
			PushPull: 10 * time.Second, Stream: 2 * time.Second, Rejoin: 2 * time.Second,
		}, nil
	case "cloud":
		// Zones of one region have round trips of 1-3 ms, with pauses of up to half a second when a
		// burstable instance runs out of CPU credits.
		return Timings{
			ProbeInterval: time.Second, ProbeTimeout: 500 * time.Millisecond,
			SuspicionMult: 4, GossipInterval: 200 * time.Millisecond,
			PushPull: 30 * time.Second, Stream: 5 * time.Second, Rejoin: 5 * time.Second,
		}, nil
	case "wan":
		// These are memberlist's WAN defaults, for round trips of 200 ms and occasional packet
		// loss.
		return Timings{
			ProbeInterval: 5 * time.Second, ProbeTimeout: 3 * time.Second,
			SuspicionMult: 6, GossipInterval: 500 * time.Millisecond,
			PushPull: time.Minute, Stream: 30 * time.Second, Rejoin: 15 * time.Second,
		}, nil
	default:
		return Timings{}, fmt.Errorf("unknown profile %q: expected \"lan\", \"cloud\" or \"wan\"", name)
	}
}

const (
	// reclaimTime is how long after a node's death its ID can be reused at another address. It is
	// longer than any profile needs to agree that the node is dead.
	reclaimTime = 10 * time.Second
	// gossipToDeadTime is how long dead nodes still receive gossip, so that one that was only
	// partitioned can refute its death.
	gossipToDeadTime = 30 * time.Second
)

// apply copies the timings into a memberlist configuration. Other settings keep memberlist's LAN
// defaults.
func (t Timings) apply(c *memberlist.Config) {
	c.ProbeInterval, c.ProbeTimeout = t.ProbeInterval, t.ProbeTimeout
	c.SuspicionMult, c.GossipInterval = t.SuspicionMult, t.GossipInterval
	c.PushPullInterval, c.TCPTimeout = t.PushPull, t.Stream
	c.DeadNodeReclaimTime, c.GossipToTheDeadTime = reclaimTime, gossipToDeadTime
}

package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// leaderContact tracks the gaps between the requests of leaders.
type leaderContact struct {
	mu      sync.Mutex
	last    time.Time
	resumed time.Time // of the first request after the latest gap
}

func (c *leaderContact) record(rpc raft.RPC, longestGap time.Duration) {
	if _, isFromLeader := rpc.Command.(*raft.AppendEntriesRequest); !isFromLeader {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Sub(c.last) > longestGap {
		c.resumed = now
	}
	c.last = now
}

// ContactResumed returns when this node last heard from a leader after a silence, or the zero time. The node may
// then be behind for 10 s: heartbeats resume at once, but entries only after the leader's backoff.
func (n *Node) ContactResumed() time.Time {
	n.contact.mu.Lock()
	defer n.contact.mu.Unlock()
	return n.contact.resumed
}

package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// commitNotifier adds the commit index to heartbeats. Raft's own heartbeats do not carry it, so
// Raft would have to send empty appends as well, and the followers of an idle leader would learn of
// commits late.
type commitNotifier struct {
	mu         sync.Mutex
	followers  map[raft.ServerID]followerProgress
	lastCommit time.Time // time of the latest commit
}

// followerProgress is the latest entry that a follower is known to share with the leader, and the
// commit index that the follower has been sent.
type followerProgress struct {
	leaderTerm, index, entryTerm uint64 // index and entryTerm identify the shared entry
	knownCommit                  uint64
}

// idleThreshold is how long there must have been no commit for the next one to be announced
// immediately. In a stream of commits, the appends of each one announce the previous one.
const idleThreshold = 20 * time.Millisecond

// recordCommit records a commit and reports whether it follows an idle period.
func (c *commitNotifier) recordCommit(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	previous := c.lastCommit
	c.lastCommit = now
	return now.Sub(previous) >= idleThreshold
}

// isPlainHeartbeat reports whether req is a heartbeat as Raft creates it.
func isPlainHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// recordAck records a request that a follower has accepted.
func (c *commitNotifier) recordAck(id raft.ServerID, req *raft.AppendEntriesRequest) {
	m := followerProgress{leaderTerm: req.Term, index: req.PrevLogEntry, entryTerm: req.PrevLogTerm}
	if n := len(req.Entries); n > 0 {
		m.index, m.entryTerm = req.Entries[n-1].Index, req.Entries[n-1].Term
	}
	m.knownCommit = min(req.LeaderCommitIndex, m.index) // it cannot have applied more than it has

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.followers == nil {
		c.followers = map[raft.ServerID]followerProgress{}
	}

	known := c.followers[id]
	switch { // responses may arrive out of order
	case known.leaderTerm > m.leaderTerm:
		return
	case known.leaderTerm == m.leaderTerm && known.index >= m.index:
		m.index = known.index
		m.entryTerm = known.entryTerm
		m.knownCommit = max(known.knownCommit, m.knownCommit)
	}

	c.followers[id] = m
}

func (c *commitNotifier) forget(id raft.ServerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.followers, id)
}

// withCommitIndex returns a copy of the heartbeat that carries the commit index, or nil if the
// follower already knows it. The index never exceeds what the follower shares with the leader,
// because the follower's later entries may conflict with the leader's log.
func (c *commitNotifier) withCommitIndex(id raft.ServerID, req *raft.AppendEntriesRequest, committed uint64) *raft.AppendEntriesRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, ok := c.followers[id]
	committed = min(committed, m.index)
	if !ok || m.leaderTerm != req.Term || committed <= m.knownCommit {
		return nil
	}
	heartbeat := *req
	heartbeat.PrevLogEntry = m.index
	heartbeat.PrevLogTerm = m.entryTerm
	heartbeat.LeaderCommitIndex = committed
	return &heartbeat
}

package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// commitNotifier has heartbeats tell the followers what is committed. Raft's own carry nothing, so that it
// has to send empty appends beside them, and a follower of an idle leader hears of a commit late.
type commitNotifier struct {
	mu         sync.Mutex
	followers  map[raft.ServerID]followerProgress
	lastCommit time.Time // of the newest commit
}

// followerProgress is the newest entry that a follower is known to share with its leader, and the commit index
// that it was told.
type followerProgress struct {
	leaderTerm, index, entryTerm uint64 // the leader's term, and the entry with its own
	knownCommit                  uint64
}

// idleThreshold is how long there was no commit when the next is told at once. In a stream of commits the
// messages of each carry the one before.
const idleThreshold = 20 * time.Millisecond

// recordCommit notes a commit, and says whether it comes after a quiet time.
func (b *commitNotifier) recordCommit(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	previous := b.lastCommit
	b.lastCommit = now
	return now.Sub(previous) >= idleThreshold
}

// isPlainHeartbeat says that a message is a heartbeat as Raft makes it.
func isPlainHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// recordAck keeps what a follower has agreed to.
func (b *commitNotifier) recordAck(id raft.ServerID, req *raft.AppendEntriesRequest) {
	m := followerProgress{leaderTerm: req.Term, index: req.PrevLogEntry, entryTerm: req.PrevLogTerm}
	if n := len(req.Entries); n > 0 {
		m.index, m.entryTerm = req.Entries[n-1].Index, req.Entries[n-1].Term
	}
	m.knownCommit = min(req.LeaderCommitIndex, m.index) // more it can not have applied
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.followers == nil {
		b.followers = map[raft.ServerID]followerProgress{}
	}
	switch known := b.followers[id]; { // the answers may come in another order
	case known.leaderTerm > m.leaderTerm:
		return
	case known.leaderTerm == m.leaderTerm && known.index >= m.index:
		m.index, m.entryTerm, m.knownCommit = known.index, known.entryTerm, max(known.knownCommit, m.knownCommit)
	}
	b.followers[id] = m
}

func (b *commitNotifier) forget(id raft.ServerID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.followers, id)
}

// withCommitIndex is a heartbeat with the commit index, or nil where the follower knows it already. It never
// tells of more than the follower shares with the leader: behind that may be entries that are not
// the cluster's.
func (b *commitNotifier) withCommitIndex(id raft.ServerID, req *raft.AppendEntriesRequest, committed uint64) *raft.AppendEntriesRequest {
	b.mu.Lock()
	defer b.mu.Unlock()
	m, ok := b.followers[id]
	committed = min(committed, m.index)
	if !ok || m.leaderTerm != req.Term || committed <= m.knownCommit {
		return nil
	}
	heartbeat := *req
	heartbeat.PrevLogEntry, heartbeat.PrevLogTerm, heartbeat.LeaderCommitIndex = m.index, m.entryTerm, committed
	return &heartbeat
}

package consensus

import (
	"crypto/sha256"
	"encoding/hex"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// MemberList says that the cluster had certain members at every committed entry from First to Last. Two nodes
// whose ranges overlap must therefore have the same Hash, however far one of them lags.
type MemberList struct {
	Term        uint64 // the node's current term
	First, Last uint64
	Hash        string // of the members' IDs, addresses and votes
}

// MemberList returns this node's member list for a comparison with other nodes. It returns the zero value while
// the list may have an uncommitted change.
func (n *Node) MemberList() MemberList {
	// The order matters: a change is recorded before Raft uses it, and Raft uses it before it is committed.
	r := n.raft.Load()
	last := r.CommitIndex()
	members := r.GetConfiguration().Configuration()
	first := max(r.startIndex, n.memberChanges.latest.Load())

	if first > last || len(members.Servers) == 0 || r.State() == raft.Shutdown {
		return MemberList{}
	}

	sum := sha256.New()
	for _, s := range members.Servers { // every node has them in the leader's order
		sum.Write([]byte(string(addressWithID(s.ID, s.Address)) + " " + s.Suffrage.String() + "\n"))
	}
	return MemberList{Term: r.CurrentTerm(), First: first, Last: last, Hash: hex.EncodeToString(sum.Sum(nil)[:8])}
}

// memberChanges tracks where the members last changed. Raft knows that index, but does not reveal it.
type memberChanges struct {
	latest atomic.Uint64 // the highest index of a change that the current Raft instance has stored
}

func (c *memberChanges) record(index uint64) {
	for known := c.latest.Load(); known < index; known = c.latest.Load() {
		c.latest.CompareAndSwap(known, index)
	}
}

// watchedLogs records the changes of the members that arrive in entries.
type watchedLogs struct {
	raft.LogStore
	changes *memberChanges
}

func (w watchedLogs) StoreLog(l *raft.Log) error { return w.StoreLogs([]*raft.Log{l}) }

func (w watchedLogs) StoreLogs(logs []*raft.Log) error {
	for _, l := range logs {
		if l.Type == raft.LogConfiguration {
			w.changes.record(l.Index)
		}
	}
	return w.LogStore.StoreLogs(logs)
}

// watchedSnapshots records the changes of the members that arrive in snapshots.
type watchedSnapshots struct {
	raft.SnapshotStore
	changes *memberChanges
}

func (w watchedSnapshots) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	w.changes.record(membersIndex)
	return w.SnapshotStore.Create(version, index, term, members, membersIndex, trans)
}

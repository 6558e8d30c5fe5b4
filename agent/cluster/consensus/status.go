package consensus

import (
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
)

// Status is a node's view of its own Raft state.
type Status struct {
	ID          string
	State       string // leader, follower, candidate or shutdown
	Voter       bool
	LeaderID    string // "" when unknown
	LeaderAddr  string
	Term        uint64
	Commit      uint64
	Applied     uint64
	LastIndex   uint64
	LastContact time.Time // last contact with a leader; zero if there was none
	Leaderless  time.Time // since when this node has had no leader; zero if it has one
	DBBytes     int64     // size of raft.db, which shrinks only when it is compacted at startup
	DiskP999    time.Duration
	Fenced      bool
	Impaired    []Impairment // current problems, the most severe first
}

// Impairment is a problem with Raft on this node.
type Impairment struct {
	What   string // "fenced", "excluded", "slow disk" or "restarted"; clients match on these values
	Reason string
	Since  time.Time
}

// Status returns the node's state. Its only blocking operation is a stat of raft.db.
func (n *Node) Status() Status {
	r := n.raft.Load()
	s := Status{
		ID: n.cfg.ID, Term: r.CurrentTerm(), Commit: r.CommitIndex(), Applied: r.AppliedIndex(),
		LastIndex: r.LastIndex(), LastContact: r.LastContact(), DiskP999: n.latency.p999(),
	}
	s.LeaderID, s.LeaderAddr = n.Leader()
	s.Leaderless = n.LeaderlessSince()

	switch state := r.State(); {
	case n.leading.Load():
		s.State = "leader"
	case state == raft.Candidate:
		s.State = "candidate"
	case state == raft.Shutdown:
		s.State = "shutdown"
	default:
		s.State = "follower" // includes a fenced leader, which cannot act as one
	}

	if m, ok, err := n.findMember(n.cfg.ID); err == nil && ok {
		s.Voter = m.Voter
	}
	if info, err := os.Stat(filepath.Join(n.cfg.Dir, dbFile)); err == nil {
		s.DBBytes = info.Size()
	}

	var reason string
	var since time.Time
	if s.Fenced, reason, since = n.fence.state(); s.Fenced {
		s.Impaired = append(s.Impaired, Impairment{What: "fenced", Reason: reason, Since: since})
	}
	s.Impaired = append(s.Impaired, n.monitor.impairments()...)
	return s
}

// Fenced reports whether the disk does not accept writes. A fenced node acknowledges nothing.
func (n *Node) Fenced() bool { return n.fence.isRaised() }

// Leader returns the ID and address of the current leader, or empty strings if it is unknown. A
// leader that has been fenced does not return itself.
func (n *Node) Leader() (id, addr string) {
	a, i := n.raft.Load().LeaderWithID()
	if string(i) == n.cfg.ID && !n.leading.Load() {
		return "", ""
	}
	return string(i), string(a)
}

// Leadership returns a channel that receives true when this node becomes the leader and false when
// it stops being the leader. The channel holds only the latest value, so two consecutive trues mean
// that leadership was lost and regained. Only one goroutine may read it.
func (n *Node) Leadership() <-chan bool { return n.leadership }

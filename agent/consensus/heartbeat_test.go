package consensus

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// Followers hear of a commit by a heartbeat, long before Raft would send them another append.
func TestHeartbeatsAnnounceCommits(t *testing.T) {
	c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Timings.Commit = time.Hour })
	for _, what := range []string{"one", "two"} {
		c.propose(what)
		c.waitForAgreement(what)
	}
	leader := c.leader()
	if s := leader.Status(); leader.commitIndexInTerm(s.Term) < s.Commit || leader.commitIndexInTerm(s.Term-1) != 0 || leader.commitIndexInTerm(s.Term+1) != 0 {
		t.Errorf("%d is committed in term %d; for the terms around it: %d, %d, %d", s.Commit, s.Term, leader.commitIndexInTerm(s.Term-1), leader.commitIndexInTerm(s.Term), leader.commitIndexInTerm(s.Term+1))
	}
}

func TestHeartbeatCarriesOnlyASharedCommitIndex(t *testing.T) {
	var b commitNotifier
	beat := &raft.AppendEntriesRequest{Term: 5}
	if got := b.withCommitIndex("n2", beat, 10); got != nil {
		t.Errorf("a follower of whom nothing is known is told %+v", got)
	}
	b.recordAck("n2", &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 6, PrevLogTerm: 4, LeaderCommitIndex: 900,
		Entries: []*raft.Log{{Index: 7, Term: 4}, {Index: 8, Term: 5}}})
	if got := b.withCommitIndex("n2", beat, 10); got != nil {
		t.Errorf("a follower with 8 entries, all known to be committed, is told %+v", got)
	}
	b.recordAck("n3", &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 8, PrevLogTerm: 5, LeaderCommitIndex: 7})
	got := b.withCommitIndex("n3", beat, 10)
	if got == nil || got.Term != 5 || got.PrevLogEntry != 8 || got.PrevLogTerm != 5 || got.LeaderCommitIndex != 8 {
		t.Errorf("a follower with 8 entries is told %+v; it may hear of these 8 and of no more", got)
	}
	b.recordAck("n3", &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 6, PrevLogTerm: 4, LeaderCommitIndex: 6})
	if got := b.withCommitIndex("n3", beat, 10); got == nil || got.PrevLogEntry != 8 || got.LeaderCommitIndex != 8 {
		t.Errorf("after a late answer to an older message it is told %+v", got)
	}
	b.recordAck("n3", &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 9, PrevLogTerm: 4, LeaderCommitIndex: 9})
	if got := b.withCommitIndex("n3", beat, 10); got == nil || got.PrevLogEntry != 8 {
		t.Errorf("after a late answer of an earlier term it is told %+v", got)
	}
	if !isPlainHeartbeat(beat) {
		t.Errorf("Raft's own message has changed: %+v", beat)
	}
	if got := b.withCommitIndex("n3", &raft.AppendEntriesRequest{Term: 6}, 10); got != nil {
		t.Errorf("a leader of another term tells %+v of what it never saw", got)
	}
	b.forget("n3")
	if got := b.withCommitIndex("n3", beat, 10); got != nil {
		t.Errorf("a follower that lost its log is told %+v", got)
	}
}

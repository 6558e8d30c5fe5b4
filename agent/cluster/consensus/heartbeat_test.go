package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// Followers learn of a commit from a heartbeat, long before Raft would send another append.
func TestHeartbeatsAnnounceCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Timings.Commit = time.Hour })
		for _, what := range []string{"one", "two"} {
			c.propose(what)
			c.waitForAgreement(what)
		}
		leader := c.leader()
		if s := leader.Status(); leader.commitIndexInTerm(s.Term) < s.Commit || leader.commitIndexInTerm(s.Term-1) != 0 || leader.commitIndexInTerm(s.Term+1) != 0 {
			t.Errorf("commit index is %d in term %d; commitIndexInTerm for the previous, this and the next term = %d, %d, %d", s.Commit, s.Term, leader.commitIndexInTerm(s.Term-1), leader.commitIndexInTerm(s.Term), leader.commitIndexInTerm(s.Term+1))
		}
	})
}

func TestHeartbeatCarriesOnlyASharedCommitIndex(t *testing.T) {
	var notifier commitNotifier
	beat := &raft.AppendEntriesRequest{Term: 5}
	if got := notifier.withCommitIndex("n2", beat, 10); got != nil {
		t.Errorf("heartbeat for an unknown follower = %+v, want nil", got)
	}
	notifier.recordAck("n2", &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 6, PrevLogTerm: 4, LeaderCommitIndex: 900,
		Entries: []*raft.Log{{Index: 7, Term: 4}, {Index: 8, Term: 5}}})
	if got := notifier.withCommitIndex("n2", beat, 10); got != nil {
		t.Errorf("heartbeat for a follower that knows its 8 entries are committed = %+v, want nil", got)
	}
	notifier.recordAck("n3", &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 8, PrevLogTerm: 5, LeaderCommitIndex: 7})
	got := notifier.withCommitIndex("n3", beat, 10)
	if got == nil || got.Term != 5 || got.PrevLogEntry != 8 || got.PrevLogTerm != 5 || got.LeaderCommitIndex != 8 {
		t.Errorf("heartbeat for a follower with 8 entries = %+v, want commit index 8", got)
	}
	notifier.recordAck("n3", &raft.AppendEntriesRequest{Term: 5, PrevLogEntry: 6, PrevLogTerm: 4, LeaderCommitIndex: 6})
	if got := notifier.withCommitIndex("n3", beat, 10); got == nil || got.PrevLogEntry != 8 || got.LeaderCommitIndex != 8 {
		t.Errorf("heartbeat after a late response to an older request = %+v, want commit index 8", got)
	}
	notifier.recordAck("n3", &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 9, PrevLogTerm: 4, LeaderCommitIndex: 9})
	if got := notifier.withCommitIndex("n3", beat, 10); got == nil || got.PrevLogEntry != 8 {
		t.Errorf("heartbeat after a late response from an earlier term = %+v, want previous entry 8", got)
	}
	if !isPlainHeartbeat(beat) {
		t.Errorf("Raft's own request was modified: %+v", beat)
	}
	if got := notifier.withCommitIndex("n3", &raft.AppendEntriesRequest{Term: 6}, 10); got != nil {
		t.Errorf("heartbeat in a new term = %+v, want nil", got)
	}
	notifier.forget("n3")
	if got := notifier.withCommitIndex("n3", beat, 10); got != nil {
		t.Errorf("heartbeat for a follower that lost its log = %+v, want nil", got)
	}
}

package consensus

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// Raft's replication to a removed member may be in a backoff of 10 s, and then makes one more attempt. If the member
// has been added again by then, it gets a snapshot that is older than its log.
func TestStaleSnapshotDoesNotUndoAPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Timings.TrailingLogs = 2 })
		leader := c.leader()
		away := c.others(leader)[0]
		ctx := timeoutCtx(t, time.Hour)

		away.close(t)
		for i := range 10 {
			c.propose(fmt.Sprint(i), away)
		}
		time.Sleep(25 * time.Second) // the longest backoff has begun

		must(t, leader.Remove(ctx, away.cfg.ID))
		c.reopen(away)
		must(t, leader.AddNonvoter(ctx, away.cfg.ID, away.Addr()))
		c.propose("joined")
		c.waitForAgreement("joined")

		must(t, leader.raft.Load().Snapshot().Error())
		must(t, leader.AddVoter(ctx, away.cfg.ID, away.Addr()))
		c.propose("promoted")
		c.waitForAgreement("promoted")

		time.Sleep(30 * time.Second)
		want, err := leader.Members()
		must(t, err)
		if got, err := away.Members(); err != nil || !slices.Equal(got, want) {
			t.Errorf("members = %+v, %v; want the leader's, %+v", got, err, want)
		}
		c.waitForAgreement("promoted")
	})
}

func TestSnapshotIsStaleOnlyIfTheNodeHasItsLastEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Timings.TrailingLogs = 2 })
		follower := c.others(c.leader())[0]
		for i := range 10 {
			c.propose(fmt.Sprint(i))
		}
		c.waitForAgreement("9")

		r := follower.raft.Load()
		must(t, r.Snapshot().Error())
		var last raft.Log
		must(t, follower.rawStore.GetLog(r.LastIndex(), &last))

		for name, entry := range map[string]struct {
			index, term uint64
			want        bool
		}{
			"the last entry":           {last.Index, last.Term, true},
			"an earlier entry":         {last.Index - 1, last.Term, true},
			"a compacted entry":        {last.Index - 5, last.Term, true},
			"a later entry":            {last.Index + 1, last.Term, false},
			"an entry of another term": {last.Index - 1, last.Term + 1, false},
		} {
			if got := follower.hasEntry(entry.index, entry.term); got != entry.want {
				t.Errorf("%s: hasEntry = %t, want %t", name, got, entry.want)
			}
		}

		follower.close(t)
		if follower.hasEntry(last.Index, last.Term) {
			t.Error("a closed node has the last entry, want it to acknowledge nothing")
		}
	})
}

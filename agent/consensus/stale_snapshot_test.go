package consensus

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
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

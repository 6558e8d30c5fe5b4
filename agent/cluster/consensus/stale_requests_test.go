package consensus

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// delayedSnapshot returns a function that sends the leader's present snapshot to a node, as a request does that
// was delayed, or that comes from the replication to an earlier member with that ID.
func delayedSnapshot(t *testing.T, leader, to *testNode) (send func()) {
	t.Helper()
	snapshot := leader.raft.Load().Snapshot()
	must(t, snapshot.Error())
	meta, file, err := snapshot.Open()
	must(t, err)
	defer file.Close()
	data, err := io.ReadAll(file)
	must(t, err)

	req := snapshotRequest(leader, meta)
	return func() {
		var resp raft.InstallSnapshotResponse
		err := leader.trans.InstallSnapshot(
			raft.ServerID(to.cfg.ID), raft.ServerAddress(to.Addr()), req, &resp, bytes.NewReader(data))
		if err != nil || !resp.Success {
			t.Errorf("delayed snapshot: success = %t, %v; want it acknowledged", resp.Success, err)
		}
	}
}

func snapshotRequest(leader *testNode, meta *raft.SnapshotMeta) *raft.InstallSnapshotRequest {
	return &raft.InstallSnapshotRequest{
		RPCHeader: headerOf(leader), SnapshotVersion: meta.Version, Term: leader.Status().Term,
		LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	}
}

// delayedEntries is like delayedSnapshot, for the leader's present entries after prev.
func delayedEntries(t *testing.T, leader, to *testNode, prev uint64) (send func()) {
	t.Helper()
	var entries []*raft.Log
	for index := prev; index <= leader.Status().LastIndex; index++ {
		entry := new(raft.Log)
		must(t, leader.rawStore.GetLog(index, entry))
		entries = append(entries, entry)
	}

	req := &raft.AppendEntriesRequest{
		RPCHeader: headerOf(leader), Term: leader.Status().Term, LeaderCommitIndex: leader.Status().Commit,
		PrevLogEntry: prev, PrevLogTerm: entries[0].Term, Entries: entries[1:],
	}
	return func() {
		var resp raft.AppendEntriesResponse
		id := raft.ServerID(to.cfg.ID)
		addr := addressWithID(id, raft.ServerAddress(to.Addr()))
		err := leader.trans.NetworkTransport.AppendEntries(id, addr, req, &resp)
		if err != nil || !resp.Success {
			t.Errorf("delayed entries: success = %t, %v; want them acknowledged", resp.Success, err)
		}
	}
}

func headerOf(n *testNode) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.cfg.ID), Addr: []byte(n.Addr())}
}

// checkSameMembers gives the cluster time to heal, and then compares a node's members with the leader's.
func (c *testCluster) checkSameMembers(node *testNode) {
	c.t.Helper()
	c.propose("last")
	time.Sleep(30 * time.Second)
	c.waitForAgreement("last")

	want, err := c.leader().Members()
	if err != nil {
		c.t.Fatal(err)
	}
	if got, err := node.Members(); err != nil || !slices.Equal(got, want) {
		c.t.Errorf("members = %+v, %v; want the leader's, %+v", got, err, want)
	}
}

// addJoiner adds a node that does not vote to the cluster.
func (c *testCluster) addJoiner(cfg Config) *testNode {
	c.t.Helper()
	joiner := c.open(cfg)
	c.nodes = append(c.nodes, joiner)
	if err := c.leader().AddNonvoter(timeoutCtx(c.t, testTimeout), cfg.ID, joiner.Addr()); err != nil {
		c.t.Fatal(err)
	}
	c.propose("joined " + cfg.ID)
	c.waitForAgreement("joined " + cfg.ID)
	return joiner
}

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

func TestSnapshotThatArrivesDuringAnAppendDoesNotUndoIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader, disk, cfg := c.leader(), &faultyDisk{}, c.config("n4")
		cfg.wrapDisk = disk.wrap
		joiner := c.addJoiner(cfg)

		// The joiner gets the snapshot's last entry and its promotion in one request, and is slow to store them.
		joiner.gate.block()
		prev := joiner.Status().LastIndex
		c.propose("in the snapshot")
		sendSnapshot := delayedSnapshot(t, leader, joiner)
		must(t, leader.AddVoter(timeoutCtx(t, testTimeout), "n4", joiner.Addr()))
		sendEntries := delayedEntries(t, leader, joiner, prev)
		time.Sleep(25 * time.Second) // the leader's own next attempt is seconds away

		resume := disk.stall()
		joiner.gate.unblock()
		var requests sync.WaitGroup
		requests.Go(sendEntries)
		time.Sleep(5 * time.Millisecond) // for it to arrive
		requests.Go(sendSnapshot)
		time.Sleep(5 * time.Millisecond)
		resume()
		requests.Wait()

		c.checkSameMembers(joiner)
	})
}

// leaveUncommittedEntries cuts the leader off while it appends entries, and returns it and its successor.
func leaveUncommittedEntries(t *testing.T, c *testCluster) (deposed, leader *testNode) {
	t.Helper()
	deposed = c.leader()
	deposed.gate.block()
	for i := range 8 {
		deposed.raft.Load().Apply(fmt.Append(nil, "never committed ", i), 0)
	}
	return deposed, c.leader(deposed)
}

// catchUpFromSnapshot makes a node that is cut off miss a change of the members, and sends it a snapshot that has it.
func catchUpFromSnapshot(t *testing.T, c *testCluster, leader, away *testNode) {
	t.Helper()
	must(t, leader.AddNonvoter(timeoutCtx(t, testTimeout), "n5", "10.0.0.250:7481"))
	for i := range 20 {
		c.propose(fmt.Sprint(i), away)
	}
	must(t, leader.raft.Load().Snapshot().Error())

	away.gate.unblock()
	time.Sleep(15 * time.Second) // the longest backoff
	c.waitForAgreement("19")
}

// keepShortLog makes the leader send a snapshot to a node that has missed a few entries.
func keepShortLog(t *testing.T, leader *testNode) {
	t.Helper()
	cfg := leader.raft.Load().ReloadableConfig()
	cfg.TrailingLogs = 2
	must(t, leader.raft.Load().ReloadConfig(cfg))
}

func TestSnapshotOfAppliedEntriesIsStaleDespiteLeftoverEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		deposed, leader := leaveUncommittedEntries(t, c)
		keepShortLog(t, leader)
		c.propose("in the snapshot", deposed)
		sendSnapshot := delayedSnapshot(t, leader, deposed)
		catchUpFromSnapshot(t, c, leader, deposed)
		c.propose("after the snapshot")
		c.waitForAgreement("after the snapshot")

		sendSnapshot()
		if !deposed.state.has("after the snapshot") {
			t.Error("the state has gone back to the delayed snapshot")
		}
		c.checkSameMembers(deposed)
	})
}

func TestDelayedEntriesDoNotUndoASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		keepShortLog(t, leader)
		away := c.others(leader)[0]
		synctest.Wait()

		away.gate.block()
		prev := away.Status().LastIndex
		must(t, leader.AddNonvoter(timeoutCtx(t, testTimeout), "n4", "10.0.0.249:7481"))
		sendEntries := delayedEntries(t, leader, away, prev)
		catchUpFromSnapshot(t, c, leader, away)

		sendEntries()
		c.checkSameMembers(away)
	})
}

func TestDelayedEntriesDoNotTruncateAppliedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		prev := c.leader().Status().LastIndex
		deposed, leader := leaveUncommittedEntries(t, c)
		keepShortLog(t, leader)
		sendEntries := delayedEntries(t, leader, deposed, prev)
		catchUpFromSnapshot(t, c, leader, deposed)
		c.propose("acknowledged")
		c.waitForAgreement("acknowledged")

		want := deposed.Status().LastIndex
		sendEntries()
		if got, err := deposed.rawStore.LastIndex(); err != nil || got < want {
			t.Errorf("the log ends at %d, %v; want it to keep the acknowledged entries up to %d", got, err, want)
		}
		c.checkSameMembers(deposed)
	})
}

// A restarted node has applied only its snapshot, until a leader tells it what is committed.
func TestSnapshotOfStoredEntriesIsStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		follower := c.others(leader)[0]
		c.propose("in the snapshot")
		sendSnapshot := delayedSnapshot(t, leader, follower)
		must(t, leader.AddNonvoter(timeoutCtx(t, testTimeout), "n4", "10.0.0.249:7481"))
		c.propose("after the snapshot")
		c.waitForAgreement("after the snapshot")

		follower.close(t)
		time.Sleep(25 * time.Second)
		c.reopen(follower)
		sendSnapshot()
		c.checkSameMembers(follower)
	})
}

func TestDropAppliedEntries(t *testing.T) {
	for applied, want := range map[uint64]string{
		4: "after 5 in term 1: 3 entries, commit 7",
		5: "after 5 in term 1: 3 entries, commit 7",
		7: "after 7 in term 3: 1 entries, commit 7",
		8: "after 0 in term 0: 0 entries, commit 0",
		9: "after 0 in term 0: 0 entries, commit 0",
	} {
		req := &raft.AppendEntriesRequest{PrevLogEntry: 5, PrevLogTerm: 1, LeaderCommitIndex: 7,
			Entries: []*raft.Log{{Index: 6, Term: 2}, {Index: 7, Term: 3}, {Index: 8, Term: 4}}}
		dropAppliedEntries(req, applied)
		got := fmt.Sprintf("after %d in term %d: %d entries, commit %d",
			req.PrevLogEntry, req.PrevLogTerm, len(req.Entries), req.LeaderCommitIndex)
		if got != want {
			t.Errorf("applied %d: request = %q, want %q", applied, got, want)
		}
	}
}

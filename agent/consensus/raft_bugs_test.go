package consensus

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"orch/scripts/local"

	"github.com/hashicorp/raft"
)

// loadGenerator proposes from several goroutines through whoever leads, and remembers
// what was acknowledged and what was refused for good.
type loadGenerator struct {
	stop chan struct{}
	wg   sync.WaitGroup

	mu              sync.Mutex
	acked, rejected []string
}

func startLoad(c *testCluster, writers int) *loadGenerator {
	l := &loadGenerator{stop: make(chan struct{})}
	for _, s := range c.nodes {
		for w := range writers {
			l.wg.Go(func() { l.write(s, w) })
		}
	}
	return l
}

// write proposes to one node whenever that leads, as it thinks. It gives three commands up soon,
// so that they queue at a leader that is paused, and waits for the fourth. Without that a busy
// disk acknowledges none, and the logs grow ends that Raft takes back one entry at a time.
func (l *loadGenerator) write(s *testNode, w int) {
	waits := []time.Duration{20 * time.Millisecond, 20 * time.Millisecond, 20 * time.Millisecond, testTimeout}
	idle := time.NewTicker(2 * time.Millisecond)
	defer idle.Stop()
	for i := 0; ; {
		select {
		case <-l.stop:
			return
		case <-idle.C:
		}
		if s.leading.Load() {
			l.propose(s, fmt.Sprintf("%s/%d/%d", s.cfg.ID, w, i), waits[i%len(waits)])
			i++
		}
	}
}

func (l *loadGenerator) propose(s *testNode, data string, wait time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	_, _, err := s.Propose(ctx, []byte(data))
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err == nil:
		l.acked = append(l.acked, data)
	case !errors.Is(err, ErrUnknown):
		l.rejected = append(l.rejected, data)
	}
}

func (l *loadGenerator) ackCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked)
}

func (l *loadGenerator) stopAndWait() {
	close(l.stop)
	l.wg.Wait()
}

// Under load, leaders are paused in the middle of a write and cut off, and come
// back while the next one is at work. No log may differ from another, what was
// acknowledged is there once, and what was refused for good is nowhere. The window
// of hashicorp/raft#695 is too narrow to be hit so: the next test holds it open.
func TestPausedLeadersDoNotDiverge(t *testing.T) {
	disks := map[string]*faultyDisk{}
	c := newCluster(t, 3, func(_ int, cfg *Config) {
		disks[cfg.ID] = &faultyDisk{}
		cfg.wrapDisk = disks[cfg.ID].wrap
		cfg.StallLimit = time.Minute // the pause must not be seen
	})
	l := startLoad(c, 8)
	// A round may end before its work is done: on a busy machine, leaders are lost by themselves.
	for round := 0; round < 4 || l.ackCount() < 100 && round < 20; round++ {
		victim := c.leader()
		resume := disks[victim.cfg.ID].stall()
		// Its heartbeats go on, from goroutines of their own: only the gate lets
		// the others elect.
		victim.gate.block()
		fresh := c.leader(victim)
		before := l.ackCount()
		local.Until(t, "the next leader is at work", func() bool { return l.ackCount() > before+25 || !fresh.leading.Load() })
		victim.gate.unblock()
		resume()
	}
	l.stopAndWait()
	c.propose("the end")
	c.waitForAgreement("the end")
	for _, s := range c.nodes[1:] {
		checkSameLogs(t, c.nodes[0], s)
	}
	count := map[string]int{}
	for _, e := range c.nodes[0].state.all() {
		count[e.Data]++
	}
	for _, data := range l.acked {
		if count[data] != 1 {
			t.Errorf("%s was acknowledged and is there %d times", data, count[data])
		}
	}
	for _, data := range l.rejected {
		if count[data] != 0 {
			t.Errorf("%s was refused and is there", data)
		}
	}
	t.Logf("%d acknowledged, %d refused, term %d", len(l.acked), len(l.rejected), c.nodes[0].Status().Term)
	if len(l.acked) < 100 {
		t.Errorf("only %d were acknowledged: no load", len(l.acked))
	}
}

// The window of hashicorp/raft#695: a leader waits for commands while another has
// been elected; what it hears first of the new term is a heartbeat, and what
// comes next is a command. With the fast path it writes that command under the
// new term, whose leader has another entry there, and nobody ever notices.
func TestDeposedLeaderWritesNothingInTheNewTerm(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.propose("before")
	victim := c.leader()
	from := c.others(victim)[0]
	term := victim.raft.Load().CurrentTerm()
	heartbeat := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from.cfg.ID), Addr: []byte(from.Addr())},
		Term:      term + 1,
	}
	var response raft.AppendEntriesResponse
	must(t, from.trans.AppendEntries(raft.ServerID(victim.cfg.ID), raft.ServerAddress(victim.Addr()), heartbeat, &response))
	if !response.Success {
		t.Fatalf("the heartbeat was refused: %+v", response)
	}
	if _, _, err := victim.Propose(timeoutCtx(t, testTimeout), []byte("late")); !errors.Is(err, ErrNotLeader) {
		t.Errorf("a leader of the past: %v, want ErrNotLeader", err)
	}
	last, err := victim.rawStore.LastIndex()
	must(t, err)
	var l raft.Log
	must(t, victim.rawStore.GetLog(last, &l))
	if l.Term > term && string(l.Data) == "late" {
		t.Errorf("it wrote entry %d of term %d, which it does not lead", last, l.Term)
	}
	c.propose("after")
	c.waitForAgreement("before", "after")
}

// checkSameLogs compares what is on the disks, up to what both have committed.
func checkSameLogs(t *testing.T, a, b *testNode) {
	t.Helper()
	last := min(a.Status().Commit, b.Status().Commit)
	for i := uint64(1); i <= last; i++ {
		var la, lb raft.Log
		if err := errors.Join(a.rawStore.GetLog(i, &la), b.rawStore.GetLog(i, &lb)); err != nil {
			t.Fatalf("entry %d: %v", i, err)
		}
		if la.Term != lb.Term || la.Type != lb.Type || !slices.Equal(la.Data, lb.Data) {
			t.Fatalf("entry %d differs: %s has term %d %q, %s has term %d %q", i, a.cfg.ID, la.Term, la.Data, b.cfg.ID, lb.Term, lb.Data)
		}
	}
}

// The two settings that keep hashicorp/raft#695 and #612 away, as Raft sees them.
func TestTransportHasNoFastPathAndNoPipeline(t *testing.T) {
	c := newCluster(t, 1, nil)
	v := reflect.ValueOf(c.nodes[0].trans.NetworkTransport).Elem()
	if !v.FieldByName("heartbeatFn").IsNil() {
		t.Error("raft has installed its fast path for heartbeats")
	}
	if got := v.FieldByName("maxInFlight").Int(); got != 1 {
		t.Errorf("%d messages in flight, want 1", got)
	}
}

// hashicorp/raft#696: the mark of a transfer that was interrupted stays, and the
// node, elected again, refuses everything. A private field of Raft is set here,
// since the way into that state is a race of microseconds.
func TestStuckTransferRestartsRaft(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.propose("before")
	stuck := c.leader()
	mark := reflect.ValueOf(stuck.raft.Load()).Elem().FieldByName("leaderState").FieldByName("leadershipTransferInProgress")
	atomic.StoreInt32((*int32)(unsafe.Pointer(mark.UnsafeAddr())), 1)
	if _, _, err := stuck.Propose(timeoutCtx(t, testTimeout), []byte("x")); !errors.Is(err, ErrNotLeader) {
		t.Fatalf("got %v, want a definite refusal", err)
	}
	c.propose("after") // tries until somebody takes it
	c.waitForAgreement("before", "after")
	s := stuck.Status()
	if i := slices.IndexFunc(s.Impaired, func(i Impairment) bool { return i.What == "restarted" }); i < 0 {
		t.Fatalf("the node was not started anew: %+v", s)
	}
	if got := countEntries(stuck.state.all(), "before"); got != 1 {
		t.Fatalf("the command before is applied %d times", got)
	}
}

func countEntries(all []appliedEntry, data string) (n int) {
	for _, e := range all {
		if e.Data == data {
			n++
		}
	}
	return n
}

// hashicorp/raft#697: a follower keeps an entry that a snapshot contradicts, and
// is sent that snapshot for ever.
func TestLogConflictingWithSnapshotRestartsRaft(t *testing.T) {
	// A leader that had its next message ready before the log was gone needs no snapshot.
	for range 5 {
		if conflictIsCured(t) {
			return
		}
	}
	t.Error("no victim had to be cured; the test does not show what it is for")
}

// conflictIsCured says whether the victim was cured; one way or the other it agrees.
func conflictIsCured(t *testing.T) bool {
	t.Helper()
	c := newCluster(t, 3, func(i int, cfg *Config) {
		cfg.Dir = t.TempDir() // the real disk; in memory the installs follow each other faster than the victim is looked at
		if i > 0 {
			cfg.Timings.TrailingLogs = 0
		}
	})
	victim := c.nodes[0]
	for l := c.leader(); l != victim; l = c.leader() {
		if err := l.Transfer(timeoutCtx(t, testTimeout), victim.cfg.ID); err != nil {
			t.Log(err)
		}
	}
	c.propose("before")
	c.waitForAgreement("before")
	base := victim.raft.Load().LastIndex()
	victim.gate.block()
	var wg sync.WaitGroup
	for i := range 40 { // these only this node will have
		wg.Go(func() {
			if _, _, err := victim.Propose(timeoutCtx(t, testTimeout), []byte(fmt.Sprint("lost ", i))); err == nil {
				t.Error("acknowledged without a majority")
			}
		})
	}
	wg.Wait()
	last := victim.raft.Load().LastIndex()
	if last < base+20 {
		t.Logf("the victim has only %d entries of its own", last-base)
		return false
	}
	for l := c.leader(victim); l.Status().Commit < base+10; l = c.leader(victim) {
		c.propose(fmt.Sprint("kept ", l.Status().Commit), victim)
	}
	for _, s := range c.others(victim) {
		local.Until(t, "a snapshot is made and the log behind it is gone", func() bool {
			err := s.raft.Load().Snapshot().Error()
			first, ferr := s.rawStore.FirstIndex()
			return ferr == nil && (first == 0 || first > base+1) && (err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot))
		})
	}
	victim.gate.unblock()
	c.waitForAgreement("before")
	c.propose("after")
	c.waitForAgreement("after")
	if slices.ContainsFunc(victim.state.all(), func(e appliedEntry) bool { return strings.HasPrefix(e.Data, "lost") }) {
		t.Error("an entry that was never committed is applied")
	}
	return slices.ContainsFunc(victim.Status().Impaired, func(i Impairment) bool { return i.What == "restarted" })
}

// TestFirstEntryAfterSnapshotCanBeResent: the answer to the first entry behind a snapshot is
// lost. The follower takes it again, though it has none of the entry before it. A leader
// in its place sends the snapshot, and never an entry of which it knows the term alone.
func TestFirstEntryAfterSnapshotCanBeResent(t *testing.T) {
	c := newCluster(t, 3, func(_ int, cfg *Config) { cfg.Timings.TrailingLogs = 0 })
	c.propose("before")
	c.waitForAgreement("before")
	leader := c.leader()
	follower := c.others(leader)[0]
	must(t, follower.raft.Load().Snapshot().Error())
	c.propose("after")
	c.waitForAgreement("before", "after")
	snap, err := follower.snaps.newest()
	must(t, err)
	var l raft.Log
	if err := follower.rawStore.GetLog(snap.Index, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Fatalf("entry %d is still there: %v", snap.Index, err)
	}
	again := raft.Log{}
	must(t, leader.rawStore.GetLog(snap.Index+1, &again))
	send := func(entries ...*raft.Log) (response raft.AppendEntriesResponse, err error) {
		req := &raft.AppendEntriesRequest{
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.cfg.ID), Addr: []byte(leader.Addr())},
			Term:      leader.raft.Load().CurrentTerm(), PrevLogEntry: snap.Index, PrevLogTerm: snap.Term, Entries: entries,
		}
		err = leader.trans.AppendEntries(raft.ServerID(follower.cfg.ID), raft.ServerAddress(follower.Addr()), req, &response)
		return response, err
	}
	if response, err := send(&again); err != nil || !response.Success {
		t.Errorf("the same entry again: %+v, %v", response, err)
	}
	if _, err := send(&raft.Log{Index: snap.Index + 1, Term: snap.Term, Type: placeholderEntry}); !errors.Is(err, errPlaceholderEntry) {
		t.Errorf("an entry of which only the term is known: %v", err)
	}
	for l := c.leader(); l != follower; l = c.leader() {
		if err := l.Transfer(timeoutCtx(t, testTimeout), follower.cfg.ID); err != nil {
			t.Log(err)
		}
	}
	if err := follower.logs.GetLog(snap.Index, &l); !errors.Is(err, raft.ErrLogNotFound) {
		t.Errorf("as leader it reads entry %d as %+v, %v", snap.Index, l, err)
	}
	c.propose("last")
	c.waitForAgreement("before", "after", "last")
}

// A follower that was away for longer than the log reaches back is sent a
// snapshot; a node that restarts begins with its own.
func TestLaggingFollowerCatchesUpFromSnapshot(t *testing.T) {
	c := newCluster(t, 3, func(_ int, cfg *Config) {
		cfg.Timings.SnapshotInterval = 50 * time.Millisecond
		cfg.Timings.SnapshotThreshold, cfg.Timings.TrailingLogs = 50, 10
	})
	away := c.others(c.leader())[0]
	away.close(t)
	for i := range 200 {
		c.propose(fmt.Sprint(i), away)
	}
	local.Until(t, "the log no longer begins at 1", func() bool {
		first, err := c.leader(away).rawStore.FirstIndex()
		return err == nil && first > 20
	})
	c.reopen(away)
	c.waitForAgreement("0", "199")
	for _, s := range c.nodes {
		s.close(t)
	}
	for _, s := range c.nodes {
		c.reopen(s)
	}
	c.propose("after")
	c.waitForAgreement("0", "199", "after")
	if got := countEntries(c.nodes[0].state.all(), "0"); got != 1 {
		t.Errorf("the first command is applied %d times", got)
	}
}

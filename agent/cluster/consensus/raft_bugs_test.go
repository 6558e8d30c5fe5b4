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
	"testing/synctest"
	"time"
	"unsafe"

	"orch/scripts/testkit/testutil"

	"github.com/hashicorp/raft"
)

// loadGenerator proposes commands to the current leader from several goroutines, and records which
// were acknowledged and which were definitely rejected.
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

// write proposes to one node whenever that node considers itself the leader. It abandons three of
// four commands quickly, so that they queue up on a paused leader. It waits for the fourth, because
// otherwise the logs can grow long uncommitted suffixes, which Raft rolls back one entry at a time.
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

// Under load, leaders are paused in the middle of a write and partitioned, and come back while
// their successor is working. All logs must be equal, every acknowledged command must be applied
// once, and no rejected command may be applied. The race of hashicorp/raft#695 is too narrow to hit
// this way; the next test forces it.
func TestPausedLeadersDoNotDiverge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := map[string]*faultyDisk{}
		c := newCluster(t, 3, func(_ int, cfg *Config) {
			disks[cfg.ID] = &faultyDisk{}
			cfg.wrapDisk = disks[cfg.ID].wrap
			cfg.StallLimit = time.Minute // the fence must not detect the pause
		})
		l := startLoad(c, 8)
		// A round ends early if the new leader loses its leadership.
		for round := 0; round < 4 || l.ackCount() < 100 && round < 20; round++ {
			victim := c.leader()
			resume := disks[victim.cfg.ID].stall()
			// Its heartbeats are sent from separate goroutines, so only a partition starts an election.
			c.host(victim).Isolate()
			fresh := c.leader(victim)
			before := l.ackCount()
			testutil.WaitFor(t, "the new leader commits entries", func() bool { return l.ackCount() > before+25 || !fresh.leading.Load() })
			c.host(victim).Reconnect()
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
				t.Errorf("%s was acknowledged and is applied %d times, want once", data, count[data])
			}
		}
		for _, data := range l.rejected {
			if count[data] != 0 {
				t.Errorf("%s was rejected but is applied", data)
			}
		}
		t.Logf("%d acknowledged, %d rejected, term %d", len(l.acked), len(l.rejected), c.nodes[0].Status().Term)
		if len(l.acked) < 100 {
			t.Errorf("only %d commands were acknowledged, want at least 100", len(l.acked))
		}
	})
}

// This forces the race of hashicorp/raft#695. A deposed leader learns of the new term from a
// heartbeat, and receives a command immediately afterwards. With the heartbeat fast path, it would
// write that command under the new term, whose leader has a different entry at that index, and the
// divergence would never be detected.
func TestDeposedLeaderWritesNothingInTheNewTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
			t.Fatalf("the heartbeat was rejected: %+v", response)
		}
		if _, _, err := victim.Propose(timeoutCtx(t, testTimeout), []byte("late")); !errors.Is(err, ErrNotLeader) {
			t.Errorf("Propose on a deposed leader = %v, want ErrNotLeader", err)
		}
		last, err := victim.rawStore.LastIndex()
		must(t, err)
		var l raft.Log
		must(t, victim.rawStore.GetLog(last, &l))
		if l.Term > term && string(l.Data) == "late" {
			t.Errorf("the deposed leader wrote entry %d in the new term %d", last, l.Term)
		}
		c.propose("after")
		c.waitForAgreement("before", "after")
	})
}

// checkSameLogs compares the stored logs of two nodes up to the index that both have committed.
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

// This checks, inside Raft's transport, the two settings that avoid hashicorp/raft#695 and #612.
func TestTransportHasNoFastPathAndNoPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		v := reflect.ValueOf(c.nodes[0].trans.NetworkTransport).Elem()
		if !v.FieldByName("heartbeatFn").IsNil() {
			t.Error("raft has installed its heartbeat fast path")
		}
		if got := v.FieldByName("maxInFlight").Int(); got != 1 {
			t.Errorf("%d messages in flight, want 1", got)
		}
	})
}

// In hashicorp/raft#696, the in-progress flag of an interrupted transfer stays set, and the node
// rejects all requests once it is elected again. The real race lasts microseconds, so the test sets
// Raft's private field directly.
func TestStuckTransferRestartsRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.propose("before")
		stuck := c.leader()
		mark := reflect.ValueOf(stuck.raft.Load()).Elem().FieldByName("leaderState").FieldByName("leadershipTransferInProgress")
		atomic.StoreInt32((*int32)(unsafe.Pointer(mark.UnsafeAddr())), 1)
		if _, _, err := stuck.Propose(timeoutCtx(t, testTimeout), []byte("x")); !errors.Is(err, ErrNotLeader) {
			t.Fatalf("Propose = %v, want ErrNotLeader", err)
		}
		c.propose("after") // retries until a leader accepts it
		c.waitForAgreement("before", "after")
		s := stuck.Status()
		if i := slices.IndexFunc(s.Impaired, func(i Impairment) bool { return i.What == "restarted" }); i < 0 {
			t.Fatalf("status = %+v, want a restart", s)
		}
		if got := countEntries(stuck.state.all(), "before"); got != 1 {
			t.Fatalf("the first command is applied %d times, want once", got)
		}
	})
}

func countEntries(all []appliedEntry, data string) (n int) {
	for _, e := range all {
		if e.Data == data {
			n++
		}
	}
	return n
}

// In hashicorp/raft#697, a follower keeps an entry that conflicts with a snapshot, and is sent that
// snapshot forever.
func TestLogConflictingWithSnapshotRestartsRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(i int, cfg *Config) {
			if i > 0 {
				cfg.Timings.TrailingLogs = 0
			}
		})
		victim := c.nodes[0]
		c.makeLeader(victim)
		c.propose("before")
		c.waitForAgreement("before")
		base := victim.raft.Load().LastIndex()
		// A partition would deliver the new leader's entries later, and they would repair the log.
		// The gate drops them.
		victim.gate.block()
		var wg sync.WaitGroup
		for i := range 40 { // only the victim stores these
			wg.Go(func() {
				if _, _, err := victim.Propose(timeoutCtx(t, testTimeout), []byte(fmt.Sprint("lost ", i))); err == nil {
					t.Error("a command was acknowledged without a majority")
				}
			})
		}
		wg.Wait()
		if n := victim.raft.Load().LastIndex() - base; n < 20 {
			t.Fatalf("the victim has %d uncommitted entries, want at least 20", n)
		}
		for l := c.leader(victim); l.Status().Commit < base+10; l = c.leader(victim) {
			c.propose(fmt.Sprint("kept ", l.Status().Commit), victim)
		}
		for _, s := range c.others(victim) {
			testutil.WaitFor(t, "a snapshot has replaced the log", func() bool {
				err := s.raft.Load().Snapshot().Error()
				first, ferr := s.rawStore.FirstIndex()
				return ferr == nil && (first == 0 || first > base+1) && (err == nil || errors.Is(err, raft.ErrNothingNewToSnapshot))
			})
		}
		time.Sleep(lanTimings(t).RPC)               // requests that were built from the deleted entries fail
		c.network.SetLatency(20 * time.Millisecond) // limits how often the snapshot is resent
		victim.gate.unblock()
		c.waitForAgreement("before")
		c.propose("after")
		c.waitForAgreement("after")
		if slices.ContainsFunc(victim.state.all(), func(e appliedEntry) bool { return strings.HasPrefix(e.Data, "lost") }) {
			t.Error("an uncommitted entry was applied")
		}
		if s := victim.Status(); !slices.ContainsFunc(s.Impaired, func(i Impairment) bool { return i.What == "restarted" }) {
			t.Errorf("status = %+v, want a restart", s)
		}
	})
}

// If the response to the first entry after a snapshot is lost, the follower must accept that entry
// again, although it does not have the previous one. As leader, the same node must send the
// snapshot and never a placeholder entry.
func TestFirstEntryAfterSnapshotCanBeResent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
			t.Fatalf("GetLog(%d) = %v, want the entry to be compacted", snap.Index, err)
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
			t.Errorf("resending the entry = %+v, %v; want success", response, err)
		}
		if _, err := send(&raft.Log{Index: snap.Index + 1, Term: snap.Term, Type: placeholderEntry}); !errors.Is(err, errPlaceholderEntry) {
			t.Errorf("sending a placeholder entry = %v, want errPlaceholderEntry", err)
		}
		c.makeLeader(follower)
		if err := follower.logs.GetLog(snap.Index, &l); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("GetLog(%d) on the leader = %+v, %v; want ErrLogNotFound", snap.Index, l, err)
		}
		c.propose("last")
		c.waitForAgreement("before", "after", "last")
	})
}

// A follower that was offline for longer than the retained log receives a snapshot. A node that
// restarts restores its own snapshot.
func TestLaggingFollowerCatchesUpFromSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, func(_ int, cfg *Config) {
			cfg.Timings.SnapshotInterval = 50 * time.Millisecond
			cfg.Timings.SnapshotThreshold, cfg.Timings.TrailingLogs = 50, 10
		})
		away := c.others(c.leader())[0]
		away.close(t)
		for i := range 200 {
			c.propose(fmt.Sprint(i), away)
		}
		testutil.WaitFor(t, "the log is compacted", func() bool {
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
			t.Errorf("the first command is applied %d times, want once", got)
		}
	})
}

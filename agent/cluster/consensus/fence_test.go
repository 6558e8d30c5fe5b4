package consensus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

// newFaultyCluster starts a cluster in which every node has a faultyDisk.
func newFaultyCluster(t *testing.T, n int, edit func(i int, cfg *Config)) (*testCluster, map[string]*faultyDisk) {
	disks := map[string]*faultyDisk{}
	c := newCluster(t, n, func(i int, cfg *Config) {
		f := &faultyDisk{}
		disks[cfg.ID] = f
		cfg.wrapDisk = f.wrap
		if edit != nil {
			edit(i, cfg)
		}
	})
	return c, disks
}

// mountSmallDisk mounts a 4 MiB tmpfs on dir. It returns false if mounting is not permitted, which
// is an error in CI.
func mountSmallDisk(t *testing.T, dir string) bool {
	err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4m")
	if err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatalf("mount a small disk: %v; CI runs this test as root", err)
		}
		return false
	}
	t.Cleanup(func() {
		// Detach, because Raft leaves the file of a failed snapshot open until it is garbage
		// collected.
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount: %v", err)
		}
	})
	return true
}

// newFillableCluster starts three nodes, of which n1 has a disk that can be filled: a small real
// one, or a simulated one if mounting is not permitted.
func newFillableCluster(t *testing.T) (c *testCluster, fill, empty func()) {
	simulated := &faultyDisk{}
	fill, empty = func() { simulated.fail(syscall.ENOSPC) }, func() { simulated.fail(nil) }
	c = newCluster(t, 3, func(_ int, cfg *Config) {
		if cfg.ID != "n1" {
			return
		}
		cfg.wrapDisk = simulated.wrap
		if !mountSmallDisk(t, cfg.Dir) {
			return
		}
		ballast := filepath.Join(cfg.Dir, "ballast")
		fill = func() { fillDisk(t, ballast) }
		empty = func() { must(t, os.Remove(ballast)) }
	})
	return c, fill, empty
}

// fillDisk writes to path until the disk is full.
func fillDisk(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	must(t, err)
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 4096))
	}
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

func TestLeaderWithFullDiskIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, fill, empty := newFillableCluster(t)
		full := c.nodes[0]
		c.makeLeader(full)
		c.propose("before")
		drainLeadership(full.Leadership())
		fill()
		// raft.db still has free pages, which large commands use up.
		var err error
		testutil.WaitFor(t, "the node is fenced", func() bool {
			_, _, err = full.Propose(timeoutCtx(t, time.Second), []byte(strings.Repeat("x", MaxCommand)))
			return full.Status().Fenced
		})
		if <-full.Leadership() {
			t.Error("the fenced node reports that it is the leader")
		}
		if _, _, err = full.Propose(timeoutCtx(t, time.Second), []byte("refused")); !errors.Is(err, ErrFenced) {
			t.Errorf("Propose on a fenced node = %v, want ErrFenced", err)
		}
		s := full.Status()
		if s.State == "leader" || s.LeaderID == full.cfg.ID || len(s.Impaired) == 0 || !strings.Contains(s.Impaired[0].Reason, "no space left") {
			t.Errorf("status = %+v, want a follower that is impaired by a full disk", s)
		}
		c.propose("meanwhile", full)
		if !full.state.has("before") {
			t.Error("the fenced node has lost its state")
		}
		empty()
		testutil.WaitFor(t, "the fence is lifted", func() bool { return !full.Status().Fenced })
		c.propose("after")
		c.waitForAgreement("before", "meanwhile", "after")
		if full.state.has("refused") {
			t.Error("a rejected command was applied")
		}
	})
}

func drainLeadership(ch <-chan bool) {
	select {
	case <-ch:
	default:
	}
}

// Raft panics if it cannot save a term, and abandons its operation if it cannot save a vote or
// truncate its log. A follower must do neither.
func TestFollowersSurviveFailingDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyCluster(t, 3, nil)
		old := c.leader()
		followers := c.others(old)
		for _, s := range followers {
			disks[s.cfg.ID].fail(syscall.EIO)
		}
		old.close(t) // the election requires saving a new term
		// The first candidate is fenced, and the other node cannot win without its vote.
		testutil.WaitFor(t, "a follower is fenced", func() bool { return followers[0].Status().Fenced || followers[1].Status().Fenced })
		for _, s := range followers {
			disks[s.cfg.ID].fail(nil)
		}
		c.propose("healed", old)
		c.waitForAgreementAmong(followers, "healed")
	})
}

func TestLeaderWithStalledDiskIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyCluster(t, 3, nil)
		c.propose("before")
		old := c.leader()
		drainLeadership(old.Leadership())
		resume := disks[old.cfg.ID].stall()
		defer resume()
		start := time.Now()
		_, _, err := old.Propose(timeoutCtx(t, testTimeout), []byte("stuck"))
		if !errors.Is(err, ErrUnknown) || errors.Is(err, ErrFenced) {
			t.Fatalf("Propose on a stalled disk = %v, want ErrUnknown and not ErrFenced", err)
		}
		if d, want := time.Since(start), old.cfg.Timings.Stall; d != want {
			t.Errorf("fenced after %v, want %v", d, want)
		}
		fresh := c.leader(old)
		t.Logf("new leader %v after the stall began", time.Since(start))
		c.propose("meanwhile", old)
		resume()
		testutil.WaitFor(t, "the fence is lifted", func() bool { return !old.Status().Fenced })
		c.waitForAgreement("before", "meanwhile")
		if l := c.leader(); l == old && fresh.leading.Load() {
			t.Error("there are two leaders")
		}
	})
}

// A single node is still the leader after its fence is lifted, but reports that only after a commit
// has confirmed it.
func TestSingleNodeLeadsAgainAfterFenceIsLifted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyCluster(t, 1, nil)
		s := c.leader()
		<-s.Leadership()
		disks[s.cfg.ID].fail(syscall.ENOSPC)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if _, _, err := s.Propose(ctx, []byte("waits")); !errors.Is(err, ErrUnknown) {
			t.Fatalf("Propose = %v, want ErrUnknown", err)
		}
		if <-s.Leadership() {
			t.Fatal("the fenced node reports that it is the leader")
		}
		if id, _ := s.Leader(); id != "" {
			t.Fatalf("the fenced node reports %s as the leader", id)
		}
		disks[s.cfg.ID].fail(nil)
		if !<-s.Leadership() {
			t.Fatal("the node is not the leader after its disk has recovered")
		}
		if !s.state.has("waits") {
			t.Error("the command whose write was retried is not applied")
		}
		c.propose("again")
	})
}

func TestCloseWhileFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyCluster(t, 1, nil)
		s := c.leader()
		disks[s.cfg.ID].fail(syscall.EIO)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		for i := range 3 { // the first is stuck in the write; the others are rejected
			if _, _, err := s.Propose(ctx, []byte(fmt.Sprint(i))); err == nil {
				t.Fatal("Propose succeeded on a failing disk")
			}
		}
		start := time.Now()
		s.close(t)
		if d := time.Since(start); d >= closeDrainTimeout {
			t.Errorf("Close took %v, want it not to wait for the stuck request", d)
		}
	})
}

// Close cannot wait for a write that never returns, and must fail when its context expires.
func TestCloseWhileStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := &faultyDisk{}
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.wrapDisk = disks.wrap; cfg.StallLimit = 50 * time.Millisecond })
		s := c.leader()
		resume := disks.stall()
		if _, _, err := s.Propose(timeoutCtx(t, testTimeout), []byte("x")); !errors.Is(err, ErrUnknown) {
			t.Fatalf("Propose = %v, want ErrUnknown", err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
		defer cancel()
		err := s.Node.Close(ctx)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Close = %v, want DeadlineExceeded", err)
		}
		s.closeErr = nil // the cleanup calls Close again, which returns this error
		resume()         // lets the node's goroutines exit
		<-s.closed
	})
}

// See hashicorp/raft#661.
func TestVoteIsWrittenCandidateFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyCluster(t, 1, nil)
		s := c.leader()
		d := disks[s.cfg.ID]
		stable := &stableStore{diskStore: d, fence: s.fence}
		d.mu.Lock()
		d.writes = nil
		d.mu.Unlock()
		if err := stable.SetUint64([]byte(keyLastVoteTerm), 99); err != nil {
			t.Fatal(err)
		}
		if v, err := stable.GetUint64([]byte(keyLastVoteTerm)); err == nil && v == 99 {
			t.Fatal("the term of a vote was written before its candidate")
		}
		if err := stable.Set([]byte(keyLastVoteCand), []byte("x")); err != nil {
			t.Fatal(err)
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		if want := []string{keyLastVoteCand, keyLastVoteTerm}; !slices.Equal(d.writes, want) {
			t.Fatalf("wrote %v, want %v", d.writes, want)
		}
		if v, err := stable.GetUint64([]byte(keyLastVoteTerm)); err != nil || v != 99 {
			t.Fatalf("stored vote term = %d, %v; want 99", v, err)
		}
	})
}

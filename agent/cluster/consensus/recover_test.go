package consensus

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"orch/scripts/testkit/testutil"

	"github.com/hashicorp/raft"
)

// Two of three nodes are permanently lost. The survivor becomes the only voter, keeps all of its
// entries including the uncommitted ones, and accepts new members.
func TestRecoverFromSingleSurvivor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.propose("before")
		c.waitForAgreement("before")
		leader := c.leader()
		for _, s := range c.others(leader) {
			s.close(t)
		}
		_, _, err := leader.Propose(timeoutCtx(t, testTimeout), []byte("never committed"))
		if err == nil {
			t.Fatal("Propose succeeded with one of three nodes")
		}
		testutil.WaitFor(t, "the leader has stepped down", func() bool { return !leader.leading.Load() })
		checkFailedRecoveryChangesNothing(t, leader)
		if err := leader.Recover(timeoutCtx(t, testTimeout), &listMachine{}, func() {}); err != nil {
			t.Fatal(err)
		}
		c.nodes = []*testNode{leader}
		c.leader()
		c.propose("after")
		c.waitForAgreement("before", "never committed", "after")
		if all, err := leader.Members(); err != nil || len(all) != 1 || !all[0].Voter {
			t.Errorf("Members = %+v, %v; want one voter", all, err)
		}
		for i, e := range leader.state.all() {
			for _, o := range leader.state.all()[:i] {
				if o.Data == e.Data {
					t.Errorf("%q was applied twice", e.Data)
				}
			}
		}

		// The recovery survives a restart.
		leader.close(t)
		c.reopen(leader)
		c.propose("after the restart")
		c.waitForAgreement("before", "never committed", "after", "after the restart")

		fresh := c.open(c.config("n9"))
		c.nodes = append(c.nodes, fresh)
		if err := c.leader().AddVoter(timeoutCtx(t, testTimeout), "n9", fresh.Addr()); err != nil {
			t.Fatal(err)
		}
		c.waitForAgreement("before", "never committed", "after", "after the restart")
	})
}

// noSpaceMachine is a state machine whose snapshot fails because the disk is full.
type noSpaceMachine struct{ listMachine }

func (*noSpaceMachine) Snapshot() func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(make([]byte, 1<<16))
		return errors.Join(err, syscall.ENOSPC)
	}
}

// checkFailedRecoveryChangesNothing also checks that the failed recovery leaves no files behind.
func checkFailedRecoveryChangesNothing(t *testing.T, s *testNode) {
	t.Helper()
	err := s.Recover(timeoutCtx(t, testTimeout), &noSpaceMachine{}, func() { t.Error("onRecovered was called") })
	if err == nil || !strings.Contains(err.Error(), syscall.ENOSPC.Error()) {
		t.Errorf("Recover on a full disk = %v, want ENOSPC", err)
	}
	if all, err := s.Members(); err != nil || len(all) != 3 {
		t.Errorf("Members = %+v, %v; want three", all, err)
	}
	if left, err := filepath.Glob(filepath.Join(s.cfg.Dir, snapshotDir, "*"+tmpSuffix)); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// If the latest snapshot is unreadable, recovery uses an older one and the entries after it. A
// missing entry must not be skipped, even though a follower knows its term from the latest
// snapshot.
func TestRecoverFailsOnMissingEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, func(_ int, cfg *Config) { cfg.Timings.TrailingLogs = 0 })
		s := c.leader()
		c.propose("first")
		must(t, s.raft.Load().Snapshot().Error())
		if _, _, err := s.Propose(timeoutCtx(t, testTimeout), []byte("missing")); err != nil {
			t.Fatal(err)
		}
		must(t, s.raft.Load().Snapshot().Error())
		c.propose("last")
		all, err := s.snaps.List()
		must(t, err)
		if len(all) != 2 || all[0].Index != all[1].Index+1 {
			t.Fatalf("snapshots = %+v, want two with consecutive indexes", all)
		}
		state := filepath.Join(s.cfg.Dir, snapshotDir, all[0].ID, stateFile)
		data, err := os.ReadFile(state)
		must(t, err)
		data[0] ^= 1
		must(t, os.WriteFile(state, data, 0o600))
		err = s.Recover(timeoutCtx(t, testTimeout), &listMachine{}, func() { t.Error("onRecovered was called") })
		if err == nil || !strings.Contains(err.Error(), raft.ErrLogNotFound.Error()) {
			t.Errorf("Recover without entry %d = %v, want ErrLogNotFound", all[0].Index, err)
		}
	})
}

// RecoverCluster can fail after the recovery is already on disk. The caller must be notified,
// because the next start continues from the recovered state.
func TestRecoveryTakesEffectEvenIfLogTruncationFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, disks := newFaultyCluster(t, 1, nil)
		c.propose("before")
		s := c.leader()
		disks[s.cfg.ID].fail(syscall.ENOSPC)
		recovered, ended := false, make(chan error, 1)
		go func() { ended <- s.Recover(timeoutCtx(t, testTimeout), &listMachine{}, func() { recovered = true }) }()
		testutil.WaitFor(t, "the node is fenced", func() bool { return s.Status().Fenced })
		s.close(t)
		if err := <-ended; err == nil {
			t.Error("Recover succeeded although the log could not be truncated")
		}
		disks[s.cfg.ID].fail(nil)
		c.reopen(s)
		c.propose("after")
		c.waitForAgreement("before", "after")
		if snap, err := s.snaps.newest(); err != nil || snap == nil || !recovered {
			t.Errorf("latest snapshot = %+v, %v; onRecovered called: %t; want both", snap, err, recovered)
		}
	})
}

// Of two survivors, one is recovered and the other resets its log. The second keeps a backup of its
// log and its last state for readers, and becomes a member again.
func TestNodeRejoinsAfterLogReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.propose("before")
		c.waitForAgreement("before")
		leader := c.leader()
		survivors := c.others(leader)
		leader.close(t)
		kept, other := survivors[0], survivors[1]
		backupDir, err := other.ResetLog(timeoutCtx(t, testTimeout))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(backupDir, dbFile)); err != nil {
			t.Error(err)
		}
		if other.HasState() {
			t.Error("the node still has a log")
		}
		if !other.state.has("before") {
			t.Error("the state machine has lost its last state")
		}
		if err := kept.Recover(timeoutCtx(t, testTimeout), &listMachine{}, func() {}); err != nil {
			t.Fatal(err)
		}
		c.nodes = []*testNode{kept, other}
		c.propose("after", other)
		if err := c.leader(other).AddVoter(timeoutCtx(t, testTimeout), other.cfg.ID, other.Addr()); err != nil {
			t.Fatal(err)
		}
		c.waitForAgreement("before", "after")
		other.close(t)
		c.reopen(other)
		c.waitForAgreement("before", "after")
	})
}

// An excluded node neither receives nor commits entries until it is included again.
func TestExcludedNodeTakesNoPartInRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.propose("before")
		leader := c.leader()
		if !leader.Exclude("the cluster was recovered without it") || leader.Exclude("second call") {
			t.Error("Exclude must return true the first time and false the second")
		}
		c.propose("after", leader)
		if leader.state.has("after") {
			t.Error("the excluded node received an entry")
		}
		if _, _, err := leader.Propose(timeoutCtx(t, testTimeout), []byte("late")); err == nil {
			t.Error("the excluded node committed an entry")
		}
		s := leader.Status()
		if len(s.Impaired) == 0 || s.Impaired[0].What != "excluded" || s.Impaired[0].Reason != "the cluster was recovered without it" {
			t.Errorf("impairments = %+v, want the exclusion first", s.Impaired)
		}
		leader.Include("the node is up to date")
		leader.Include("second call")
		c.waitForAgreement("before", "after")
		if s := leader.Status(); len(s.Impaired) > 0 {
			t.Errorf("impairments = %+v, want none", s.Impaired)
		}
	})
}

func TestRecoverNeedsALog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newEmptyCluster(t)
		s := c.open(c.config("n1"))
		if err := s.Recover(timeoutCtx(t, testTimeout), &listMachine{}, func() {}); err == nil {
			t.Fatal("a node in no cluster was recovered")
		}
		if err := s.Bootstrap(timeoutCtx(t, testTimeout)); err != nil {
			t.Errorf("Bootstrap after a failed recovery = %v, want nil", err)
		}
		s.close(t)
		if err := s.Recover(timeoutCtx(t, testTimeout), &listMachine{}, func() {}); !errors.Is(err, ErrClosed) {
			t.Errorf("Recover after Close = %v, want ErrClosed", err)
		}
	})
}

// LastEntry covers entries of any type.
func TestLastEntryMatchesStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.propose("x")
		leader := c.leader()
		before := leader.Status()
		term, index := leader.LastEntry()
		if after := leader.Status(); term != after.Term || index < before.LastIndex || index > after.LastIndex || index == 0 {
			t.Errorf("LastEntry = term %d, index %d; want it between %+v and %+v", term, index, before, after)
		}
	})
}

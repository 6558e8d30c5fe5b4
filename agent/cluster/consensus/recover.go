package consensus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

// monitorJob is an operation that stops or starts Raft, which only the monitor goroutine may do.
type monitorJob struct {
	run  func() error
	done chan error // capacity 1
}

// runOnMonitor runs f on the monitor goroutine and waits for it to return. If ctx expires before
// the monitor accepts f, f does not run.
func (n *Node) runOnMonitor(ctx context.Context, f func() error) error {
	j := monitorJob{run: f, done: make(chan error, 1)}
	select {
	case n.jobs <- j:
	case <-n.monitorDone:
		return ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-j.done:
		return err
	case <-n.monitorDone:
		return ErrClosed
	}
}

// LastEntry returns the term and index of the last entry on this node's disk, committed or not.
// Among several survivors, call Recover on the one with the highest term, and then the highest
// index.
func (n *Node) LastEntry() (term, index uint64) {
	r := n.raft.Load()
	term, err := strconv.ParseUint(r.Stats()["last_log_term"], 10, 64)
	if err != nil {
		return 0, r.LastIndex()
	}
	return term, r.LastIndex()
}

// Recover makes this node the only voter of a cluster that has permanently lost its quorum. Every
// entry on its disk counts as committed from now on, including those that never were, and entries
// that only the lost nodes had are lost. The state machine stays readable throughout. scratch is an
// empty StateMachine that is discarded afterwards.
//
// onRecovered is called once the recovery is on disk, and Raft starts after it returns. If it was
// not called, nothing has changed. If it was, the recovery cannot be undone, even if Recover
// returns an error.
//
// Call Recover on only one node of a cluster. The others must call ResetLog before they reconnect.
func (n *Node) Recover(ctx context.Context, scratch StateMachine, onRecovered func()) error {
	err := n.runOnMonitor(ctx, func() error {
		n.gate.block()
		defer n.gate.unblock()

		if err := n.stopRaft("recovering from lost quorum"); err != nil {
			return err
		}

		last := n.raft.Load().LastIndex()
		c := n.raftConfig()
		c.NoSnapshotRestoreOnStart = false // scratch is still empty

		err := n.wrapStores()
		if err == nil {
			// Recovery falls back to an older snapshot if the latest one is unreadable. It then
			// needs every real entry, so placeholders must not be returned.
			fullLog := &logStore{
				diskStore: n.rawStore, fence: n.fence, latency: n.latency, snapshotTerm: func(uint64) (uint64, bool) { return 0, false },
			}
			err = raft.RecoverCluster(c, &fsmAdapter{StateMachine: scratch}, fullLog, n.stable, n.snaps, n.trans, raft.Configuration{Servers: []raft.Server{{
				Suffrage: raft.Voter, ID: raft.ServerID(n.cfg.ID), Address: n.trans.LocalAddr(),
			}}})
		}
		if err != nil && !n.recoveredFrom(last) {
			return errors.Join(err, n.resumeRaft("recovery failed"))
		}

		onRecovered()
		return errors.Join(err, n.resumeRaft("recovered: this node was made the only voter"))
	})
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}

	return nil
}

// recoveredFrom reports whether there is a snapshot at index last or later whose configuration
// contains only this node. The recovery takes effect when that snapshot is renamed into place.
// RecoverCluster can still fail afterwards, while it deletes older data.
func (n *Node) recoveredFrom(last uint64) bool {
	snap, err := n.snaps.newest()
	if err != nil || snap == nil || snap.Index < last {
		return false
	}
	servers := snap.Configuration.Servers
	return len(servers) == 1 && servers[0].ID == raft.ServerID(n.cfg.ID)
}

// ResetLog moves the log, the votes and the snapshots into a backup directory and returns its path.
// The node restarts empty and in no cluster, so a leader can add it. The state machine keeps its
// last state until that leader sends a new one.
func (n *Node) ResetLog(ctx context.Context) (backupDir string, err error) {
	err = n.runOnMonitor(ctx, func() error {
		n.gate.block()
		defer n.gate.unblock()
		if err := n.stopRaft("resetting the log"); err != nil {
			return err
		}
		err := n.moveStoresAside(&backupDir)
		return errors.Join(err, n.resumeRaft("the log was moved to "+backupDir))
	})
	if err != nil {
		return backupDir, fmt.Errorf("reset the log: %w", err)
	}
	return backupDir, nil
}

// Exclude blocks this node's Raft connections until Include is called, so the cluster continues
// without it. It returns false if the node was already excluded.
func (n *Node) Exclude(reason string) bool {
	mon := &n.monitor
	mon.mu.Lock()
	defer mon.mu.Unlock()
	if mon.excluded != nil {
		return false
	}
	mon.excluded = &Impairment{What: "excluded", Reason: reason, Since: time.Now()}
	n.gate.block()
	n.log.Error("node excluded: it no longer takes part in Raft", "reason", reason)
	return true
}

// Include undoes Exclude. The node must have reset its log or been recovered in the meantime, so
// that its outdated state does not reach the cluster.
func (n *Node) Include(reason string) {
	mon := &n.monitor
	mon.mu.Lock()
	defer mon.mu.Unlock()
	if mon.excluded != nil {
		mon.excluded = nil
		n.gate.unblock()
		n.log.Info("node no longer excluded: it takes part in Raft again", "reason", reason)
	}
}

func (n *Node) stopRaft(reason string) error {
	if n.fence.isRaised() {
		_, reason, _ := n.fence.state()
		return fmt.Errorf("%w (%s)", ErrFenced, reason)
	}
	mon := &n.monitor
	if mon.stopReason == "" {
		n.log.Warn("stopping Raft; orchd keeps running", "reason", reason)
		mon.raftIsLeader, mon.needsConfirmation = false, false
		mon.clearUnreachable()
		n.publishLeadership(false)
		if err := n.raft.Load().shutDown(); err != nil {
			n.log.Warn("failed to stop raft", "reason", err)
		}
	}
	return nil
}

// resumeRaft starts Raft from the state on disk. If that fails, the monitor keeps retrying.
func (n *Node) resumeRaft(reason string) error {
	mon := &n.monitor
	if err := n.startFromDisk(); err != nil {
		mon.stopReason = reason
		return err
	}
	mon.stopReason = ""
	mon.transfer.record(nil)
	mon.mu.Lock()
	defer mon.mu.Unlock()
	mon.lastRestart = &Impairment{What: "restarted", Reason: reason, Since: time.Now()}
	return nil
}

func (n *Node) moveStoresAside(backupDir *string) error {
	n.storesMu.Lock()
	defer n.storesMu.Unlock()

	if err := n.bolt.Close(); err != nil {
		return err
	}

	to, err := os.MkdirTemp(n.cfg.Dir, "set-aside-")
	if err != nil {
		return errors.Join(err, n.reopen())
	}

	*backupDir = to
	names := []string{dbFile, snapshotDir}
	for i, name := range names {
		if err := os.Rename(filepath.Join(n.cfg.Dir, name), filepath.Join(to, name)); err != nil {
			for _, moved := range names[:i] { // roll back: half of the state is useless
				err = errors.Join(err, os.Rename(filepath.Join(to, moved), filepath.Join(n.cfg.Dir, moved)))
			}
			return errors.Join(err, n.reopen())
		}
	}

	if err := errors.Join(syncDir(to), createDB(n.cfg.Dir)); err != nil {
		return err
	}

	return n.reopen()
}

// reopen opens raft.db and the snapshots after they have been replaced.
func (n *Node) reopen() (err error) {
	if n.bolt, err = openDB(n.cfg.Dir); err != nil {
		return err
	}
	n.rawStore = n.bolt
	if n.cfg.wrapDisk != nil {
		n.rawStore = n.cfg.wrapDisk(n.bolt)
	}
	if n.snaps, err = openSnapshots(n.cfg.Dir, n.raftLog); err != nil {
		return err
	}
	return n.wrapStores()
}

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

// monitorJob is work on Raft itself, which only the watching goroutine stops and starts.
type monitorJob struct {
	run  func() error
	done chan error // 1-buffered
}

// runOnMonitor has the watching goroutine run f, and waits for its end. Where ctx ends before
// f is taken on, f does not run.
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

// Holds is the term and index of the newest entry on this node's disk, committed or
// not. Of several nodes the one that holds most, term first, is the one to Recover.
func (n *Node) Holds() (term, index uint64) {
	r := n.raft.Load()
	term, err := strconv.ParseUint(r.Stats()["last_log_term"], 10, 64)
	if err != nil {
		return 0, r.LastIndex()
	}
	return term, r.LastIndex()
}

// Recover makes this node the only voter, for a cluster that has lost its quorum for
// good. Everything on its disk counts as committed from now on, also entries that
// never were; what only the lost nodes had is lost. Readers of the Machine go on
// meanwhile. scratch is an empty Machine, which is thrown away.
//
// before is called once that is on disk, and Raft starts when it has returned. Where it is
// not called nothing has changed, and where it is there is no way back, whatever the error.
//
// It must be called on one node of a cluster only. The others must Forget before they
// are heard again.
func (n *Node) Recover(ctx context.Context, scratch Machine, onRecovered func()) error {
	err := n.runOnMonitor(ctx, func() error {
		n.gate.block()
		defer n.gate.unblock()
		if err := n.stopRaft("it is recovered"); err != nil {
			return err
		}
		last := n.raft.Load().LastIndex()
		c := n.raftConfig()
		c.NoSnapshotRestoreOnStart = false // scratch knows nothing yet
		err := n.wrapStores()
		if err == nil {
			// Every entry is wanted here, whatever the newest snapshot holds: where that
			// can not be read, an older one is taken.
			fullLog := &logStore{diskStore: n.rawStore, fence: n.fence, latency: n.latency, snapshotTerm: func(uint64) (uint64, bool) { return 0, false }}
			err = raft.RecoverCluster(c, &fsmAdapter{Machine: scratch}, fullLog, n.stable, n.snaps, n.trans, raft.Configuration{Servers: []raft.Server{{
				Suffrage: raft.Voter, ID: raft.ServerID(n.cfg.ID), Address: n.trans.LocalAddr(),
			}}})
		}
		if err != nil && !n.recoveredFrom(last) {
			return errors.Join(err, n.resumeRaft("it could not be recovered"))
		}
		onRecovered()
		return errors.Join(err, n.resumeRaft("recovered: this node was made the only voter"))
	})
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	return nil
}

// recoveredFrom says whether a snapshot of entry last, or of a later one, has this node
// alone in its configuration. RecoverCluster is done when that snapshot has its name; it
// may fail after that, for it goes on to remove what is older.
func (n *Node) recoveredFrom(last uint64) bool {
	snap, err := n.snaps.newest()
	return err == nil && snap != nil && snap.Index >= last && len(snap.Configuration.Servers) == 1 &&
		snap.Configuration.Servers[0].ID == raft.ServerID(n.cfg.ID)
}

// Forget sets the log, the votes and the snapshots aside, into a folder whose path it
// returns, and starts empty: a node in no cluster, which a leader may add. Readers
// of the Machine see its last state until that leader sends another.
func (n *Node) Forget(ctx context.Context) (backupDir string, err error) {
	err = n.runOnMonitor(ctx, func() error {
		n.gate.block()
		defer n.gate.unblock()
		if err := n.stopRaft("it forgets its log"); err != nil {
			return err
		}
		err := n.moveStoresAside(&backupDir)
		return errors.Join(err, n.resumeRaft("its log was set aside in "+backupDir))
	})
	if err != nil {
		return backupDir, fmt.Errorf("forget the log: %w", err)
	}
	return backupDir, nil
}

// Exclude shuts this node's Raft connections until Include: the cluster goes on without
// it. It does so once, and says whether it was this time.
func (n *Node) Exclude(reason string) bool {
	w := &n.monitor
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.excluded != nil {
		return false
	}
	w.excluded = &Impairment{What: "excluded", Reason: reason, Since: time.Now()}
	n.gate.block()
	n.log.Error("excluded: this node takes no part in decisions any more", "reason", reason)
	return true
}

// Include takes Exclude back. The node must have forgotten its log since, or have been
// recovered: what it was excluded for must not be heard.
func (n *Node) Include(reason string) {
	w := &n.monitor
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.excluded != nil {
		w.excluded = nil
		n.gate.unblock()
		n.log.Info("no longer excluded: this node takes part in decisions again", "reason", reason)
	}
}

func (n *Node) stopRaft(reason string) error {
	if n.fence.isRaised() {
		_, reason, _ := n.fence.state()
		return fmt.Errorf("%w (%s)", ErrFenced, reason)
	}
	w := &n.monitor
	if w.stopReason == "" {
		n.log.Warn("stopping raft inside the process", "reason", reason)
		w.raftIsLeader, w.needsConfirmation = false, false
		w.clearUnreachable()
		n.publishLeadership(false)
		if err := n.raft.Load().shutDown(); err != nil {
			n.log.Warn("stop raft", "reason", err)
		}
	}
	return nil
}

// resumeRaft starts Raft on what the disk now has; where it can not, watch tries on.
func (n *Node) resumeRaft(reason string) error {
	w := &n.monitor
	if err := n.startFromDisk(); err != nil {
		w.stopReason = reason
		return err
	}
	w.stopReason = ""
	w.transfer.record(nil)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastRestart = &Impairment{What: "restarted", Reason: reason, Since: time.Now()}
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
			for _, moved := range names[:i] { // half of it is no log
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

// reopen opens raft.db and the snapshots after they were exchanged.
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

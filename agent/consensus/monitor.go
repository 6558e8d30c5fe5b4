package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// fastCheckInterval is how often the node looks after itself while something is amiss.
	// Else it does so each slowCheckInterval: waking up is most of what a node at rest costs.
	fastCheckInterval = 100 * time.Millisecond
	// slowCheckInterval is how often it does what reads the disk or sorts samples.
	slowCheckInterval = 2 * time.Second
	// stuckTransferTimeouts is how many election time-outs a transfer of leadership
	// may refuse commands; one time-out to send, one to wait, the rest for luck.
	stuckTransferTimeouts = 10
	// restartReportTime is how long Status tells of a fault that has been cured.
	restartReportTime = time.Hour
	// maxTrailing bounds the log kept for others: a million commands are about
	// 200 MiB of raft.db.
	maxTrailing = 1 << 20
)

// monitorState is what the watching goroutine knows. Only what others read is locked.
type monitorState struct {
	raftIsLeader      bool // Raft's own word
	needsConfirmation bool // a fence has ended this leadership; it needs a proof
	confirmation      chan error

	trailing     uint64
	rateIndex    uint64
	rateAt       time.Time
	lowRateSince time.Time // since when fewer commands come than the reserve is made for
	stopReason   string    // why Raft was stopped, while it does not start again

	transfer     transferRefusals
	observer     *raft.Observer
	observations chan raft.Observation

	mu          sync.Mutex
	slowDisk    *Impairment
	lastRestart *Impairment
	// excluded: the cluster goes on without this node; see Exclude.
	excluded    *Impairment
	unreachable map[string]unreachablePeer // peers whose heartbeats fail
	// leaderlessSince is since when no leader is heard; zero while one is.
	leaderlessSince time.Time
}

// transferRefusals notes since when every request is refused for a transfer of
// leadership.
type transferRefusals struct {
	mu    sync.Mutex
	since time.Time
}

func (r *transferRefusals) record(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case !errors.Is(err, raft.ErrLeadershipTransferInProgress):
		r.since = time.Time{}
	case r.since.IsZero():
		r.since = time.Now()
	}
}

func (r *transferRefusals) duration(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.since.IsZero() {
		return 0
	}
	return now.Sub(r.since)
}

func (w *monitorState) impairments() []Impairment {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []Impairment
	if w.excluded != nil {
		all = append(all, *w.excluded)
	}
	if w.slowDisk != nil {
		all = append(all, *w.slowDisk)
	}
	if w.lastRestart != nil && time.Since(w.lastRestart.Since) < restartReportTime {
		all = append(all, *w.lastRestart)
	}
	return all
}

// runMonitor is the node's one goroutine: it turns Raft's word and the fence into
// Leadership, and looks for the faults of Raft that only a fresh start cures.
func (n *Node) runMonitor(ctx context.Context) {
	defer close(n.monitorDone)
	w := &n.monitor
	w.trailing, w.rateAt = n.cfg.Timings.TrailingLogs, time.Now()
	tick, slow := time.NewTicker(fastCheckInterval), time.NewTicker(slowCheckInterval)
	defer tick.Stop()
	defer slow.Stop()
	var leaderCheck <-chan time.Time
	n.checkDiskLatency()
	for {
		var fastTick <-chan time.Time // a ticker that nobody waits for wakes nobody
		if n.needsAttention() {
			fastTick = tick.C
		}
		select {
		case <-ctx.Done():
			n.publishLeadership(false)
			n.raft.Load().DeregisterObserver(w.observer)
			if w.confirmation != nil {
				<-w.confirmation
			}
			return
		case isLeader := <-n.raft.Load().LeaderCh():
			w.raftIsLeader, w.needsConfirmation = isLeader, isLeader && n.fence.isRaised()
			w.clearUnreachable() // of another term, or none of ours
			n.publishLeadership(isLeader && !w.needsConfirmation)
		case <-n.fence.changed:
			if n.fence.isRaised() && w.raftIsLeader {
				w.needsConfirmation = true
				n.publishLeadership(false)
			}
		case <-n.gate.peerClosed:
			leaderCheck = time.After(leaderCheckDelay(n.raft.Load().LastContact(), n.cfg.Timings.Heartbeat))
		case <-leaderCheck:
			if err := checkLeaderNow(n.raft.Load().Raft); err != nil {
				n.log.Warn("a lost leader may be noticed late", "reason", err)
			}
		case o := <-w.observations:
			w.recordObservation(o, time.Now())
		case err := <-w.confirmation:
			w.confirmation = nil
			if err == nil && w.needsConfirmation && !n.fence.isRaised() && n.raft.Load().State() == raft.Leader {
				w.needsConfirmation = false
				n.publishLeadership(true)
			}
		case j := <-n.jobs:
			j.done <- j.run()
		case <-fastTick:
			n.confirmLeadership(ctx)
			n.checkTransfer()
			w.expireUnreachable(time.Now(), unreachableExpiry(n.cfg.Timings))
		case <-slow.C:
			n.checkDiskLatency()
			n.checkTrailing(time.Now())
			n.checkConflict()
			if w.stopReason != "" {
				n.restart(w.stopReason)
			}
		}
	}
}

// needsAttention says whether there is something to look after. It also notes when the time without a
// leader begins, though nobody asks.
func (n *Node) needsAttention() bool {
	w := &n.monitor
	return !n.Leaderless().IsZero() || w.needsConfirmation || w.transfer.duration(time.Now()) > 0 || len(n.Silent()) > 0
}

// publishLeadership tells the reader of Leadership; an older value that it has not read
// is replaced.
func (n *Node) publishLeadership(isLeader bool) {
	if !isLeader && !n.leading.Load() {
		return
	}
	n.leading.Store(isLeader)
	select {
	case <-n.leadership:
	default:
	}
	n.leadership <- isLeader // only watch sends, so there is room
}

// confirmLeadership asks for a commit when a fence has been lifted and Raft still thinks
// that it leads: nobody else was elected, and the term may go on.
func (n *Node) confirmLeadership(ctx context.Context) {
	w := &n.monitor
	r := n.raft.Load()
	if !w.needsConfirmation || w.confirmation != nil || n.fence.isRaised() || r.State() != raft.Leader {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, enqueueTimeout)
	w.confirmation = make(chan error, 1)
	go func() {
		defer cancel()
		w.confirmation <- n.Barrier(ctx)
	}()
}

// Leaderless is since when this node hears no leader; zero while it hears one. While it
// is fenced it hears nobody, though Raft, whose loop waits for the disk, names the last
// one on. Each call looks anew: who was told that a leader is there finds it here too.
func (n *Node) Leaderless() time.Time {
	id, _ := n.Leader()
	if n.fence.isRaised() {
		id = ""
	}
	w := &n.monitor
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case id != "":
		w.leaderlessSince = time.Time{}
	case w.leaderlessSince.IsZero():
		w.leaderlessSince = time.Now()
	}
	return w.leaderlessSince
}

// checkDiskLatency says when heartbeats may wait behind writes for longer than the
// time-outs allow.
func (n *Node) checkDiskLatency() {
	p, limit := n.latency.p999(), n.cfg.Timings.Heartbeat/writesPerHeartbeat
	w := &n.monitor
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case p > limit && w.slowDisk == nil:
		w.slowDisk = &Impairment{What: "slow disk", Since: time.Now(), Reason: fmt.Sprintf(
			"one in a thousand appends takes %v or more, and a heartbeat time-out of %v wants under %v; use a faster disk, or a slower --profile (lan, cloud, wan)",
			p.Round(time.Millisecond), n.cfg.Timings.Heartbeat, limit)}
		n.log.Warn("slow disk", "reason", w.slowDisk.Reason)
	case p <= limit && w.slowDisk != nil:
		w.slowDisk = nil
		n.log.Info("disk is fast enough again")
	}
}

// checkTrailing keeps as many commands for followers that were away as the
// cluster commits in trailingWindow, when that is more than the profile says. After a
// burst the reserve halves each trailingWindow, so that the log shrinks again.
func (n *Node) checkTrailing(now time.Time) {
	w := &n.monitor
	r := n.raft.Load()
	index := r.LastIndex()
	elapsed := now.Sub(w.rateAt)
	if w.rateIndex > 0 && index >= w.rateIndex && elapsed > 0 {
		want := min(uint64(float64(index-w.rateIndex)*float64(trailingWindow)/float64(elapsed)), maxTrailing)
		if w.trailing < want || w.lowRateSince.IsZero() {
			w.lowRateSince = now
		}
		// Below a quarter more it is noise.
		change := want > w.trailing+w.trailing/4
		if shrink := now.Sub(w.lowRateSince) >= trailingWindow; shrink && !change {
			want = max(want, w.trailing/2, n.cfg.Timings.TrailingLogs)
			change = want < w.trailing
			w.lowRateSince = now
		}
		if change && n.cfg.Timings.TrailingLogs >= minScaledTrailing {
			c := r.ReloadableConfig()
			c.TrailingLogs = want
			if err := r.ReloadConfig(c); err == nil {
				w.trailing = want
			}
		}
	}
	w.rateIndex, w.rateAt = index, now
}

// minScaledTrailing is the smallest reserve that is scaled: a shorter one is
// from no profile, and was meant to be short.
const minScaledTrailing = 1000

// checkTransfer cures a leader that refuses everything because a transfer of
// leadership was interrupted and its mark was never taken back
// (hashicorp/raft#696): only a fresh start clears it.
func (n *Node) checkTransfer() {
	r := n.raft.Load()
	refused := n.monitor.transfer.duration(time.Now())
	if refused < stuckTransferTimeouts*n.cfg.Timings.Election || r.State() != raft.Leader || n.fence.isRaised() {
		return
	}
	n.restart(fmt.Sprintf("a transfer of leadership that never ended refused every command for %v", refused.Round(time.Millisecond)))
}

// checkConflict cures a follower whose log disagrees with its newest snapshot:
// see dropConflict.
func (n *Node) checkConflict() {
	if n.fence.isRaised() || n.monitor.stopReason != "" {
		return
	}
	snap, err := n.snaps.newest()
	if err != nil || snap == nil {
		return // listing is logged by the store itself
	}
	if conflict, err := hasConflict(n.rawStore, snap); err != nil || !conflict {
		return
	}
	n.restart(fmt.Sprintf("entry %d of the log is not the one in snapshot %s", snap.Index, snap.ID))
}

// restart runs a fresh Raft on the same stores, transport and machine. Readers
// of the machine notice nothing: what it has applied is not applied again.
func (n *Node) restart(reason string) {
	n.gate.block()
	defer n.gate.unblock()
	w := &n.monitor
	isRetry := w.stopReason != ""
	if err := n.stopRaft(reason); err != nil {
		return // fenced since it was looked at; the next look comes
	}
	if err := n.resumeRaft(reason); err != nil && !isRetry {
		n.log.Error("raft does not start again; it is tried until it does", "reason", err)
	}
}

func (n *Node) startFromDisk() error {
	snap, err := n.snaps.newest()
	if err != nil {
		return err
	}
	if _, err := dropConflict(n.rawStore, snap); err != nil {
		return err
	}
	if snap != nil && snap.Index > n.fsm.applied.Load() {
		if err := restoreInto(n.fsm, n.cfg.Dir, snap); err != nil {
			return err
		}
	}
	n.fsm.replayed.Store(0)
	// The cache may hold what has been dropped.
	if err := n.wrapStores(); err != nil {
		return err
	}
	return n.start()
}

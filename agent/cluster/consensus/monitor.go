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
	// fastCheckInterval is how often the monitor runs while something needs attention. Otherwise it
	// runs only every slowCheckInterval, because wakeups are most of the cost of an idle node.
	fastCheckInterval = 100 * time.Millisecond
	// slowCheckInterval is the interval of the checks that read the disk or sort samples.
	slowCheckInterval = 2 * time.Second
	// stuckTransferTimeouts is for how many election timeouts a leadership transfer may block
	// commands: one to send, one to wait, and the rest as a margin.
	stuckTransferTimeouts = 10
	// restartReportTime is how long Status reports a restart of Raft.
	restartReportTime = time.Hour
	// maxTrailing limits the log retained for followers. A million commands take about 200 MiB in
	// raft.db.
	maxTrailing = 1 << 20
)

// monitorState is the state of the monitor goroutine. mu guards only the fields below it, which
// other goroutines read.
type monitorState struct {
	raftIsLeader      bool // as reported by Raft
	needsConfirmation bool // the node was fenced as leader and must commit an entry to count as leader again
	confirmation      chan error

	trailing     uint64
	rateIndex    uint64
	rateAt       time.Time
	lowRateSince time.Time // since when the command rate has been lower than trailing allows for
	stopReason   string    // why Raft was stopped; set only while it fails to restart

	transfer     transferRefusals
	observer     *raft.Observer
	observations chan raft.Observation

	mu          sync.Mutex
	slowDisk    *Impairment
	lastRestart *Impairment
	// excluded is set while the cluster continues without this node; see Exclude.
	excluded    *Impairment
	unreachable map[string]unreachablePeer // peers whose heartbeats fail
	// leaderlessSince is when contact with a leader was lost. It is zero while there is a leader.
	leaderlessSince time.Time
}

// transferRefusals tracks since when all requests have been rejected because of a leadership
// transfer.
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

func (m *monitorState) impairments() []Impairment {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []Impairment
	if m.excluded != nil {
		all = append(all, *m.excluded)
	}
	if m.slowDisk != nil {
		all = append(all, *m.slowDisk)
	}
	if m.lastRestart != nil && time.Since(m.lastRestart.Since) < restartReportTime {
		all = append(all, *m.lastRestart)
	}
	return all
}

// runMonitor derives Leadership from Raft's state and the fence, and detects the Raft bugs that only a
// restart fixes.
func (n *Node) runMonitor(ctx context.Context) {
	defer close(n.monitorDone)
	mon := &n.monitor
	mon.trailing, mon.rateAt = n.cfg.Timings.TrailingLogs, time.Now()

	tick, slow := time.NewTicker(fastCheckInterval), time.NewTicker(slowCheckInterval)
	defer tick.Stop()
	defer slow.Stop()

	var leaderCheck <-chan time.Time
	n.checkDiskLatency()

	for {
		var fastTick <-chan time.Time // a ticker that is not being read causes no wakeups
		if n.needsAttention() {
			fastTick = tick.C
		}

		select {
		case <-ctx.Done():
			n.publishLeadership(false)
			n.raft.Load().DeregisterObserver(mon.observer)
			if mon.confirmation != nil {
				<-mon.confirmation
			}
			return
		case isLeader := <-n.raft.Load().LeaderCh():
			mon.raftIsLeader, mon.needsConfirmation = isLeader, isLeader && n.fence.isRaised()
			mon.clearUnreachable() // the entries are from another term
			n.publishLeadership(isLeader && !mon.needsConfirmation)
		case <-n.fence.changed:
			if n.fence.isRaised() && mon.raftIsLeader {
				mon.needsConfirmation = true
				n.publishLeadership(false)
			}
		case <-n.gate.peerClosed:
			leaderCheck = time.After(leaderCheckDelay(n.raft.Load().LastContact(), n.cfg.Timings.Heartbeat))
		case <-leaderCheck:
			if err := checkLeaderNow(n.raft.Load().Raft); err != nil {
				n.log.Warn("failed to check for a lost leader; the election may be delayed", "reason", err)
			}
		case o := <-mon.observations:
			mon.recordObservation(o, time.Now())
		case err := <-mon.confirmation:
			mon.confirmation = nil
			if err == nil && mon.needsConfirmation && !n.fence.isRaised() && n.raft.Load().State() == raft.Leader {
				mon.needsConfirmation = false
				n.publishLeadership(true)
			}
		case j := <-n.jobs:
			j.done <- j.run()
		case <-fastTick:
			n.confirmLeadership(ctx)
			n.checkTransfer()
			mon.expireUnreachable(time.Now(), unreachableExpiry(n.cfg.Timings))
		case <-slow.C:
			n.checkDiskLatency()
			n.checkTrailing(time.Now())
			n.checkConflict()
			if mon.stopReason != "" {
				n.restart(mon.stopReason)
			}
		}
	}
}

// needsAttention reports whether the fast checks should run. As a side effect, it records when the
// leader was lost even if there is no other caller of LeaderlessSince.
func (n *Node) needsAttention() bool {
	mon := &n.monitor
	return !n.LeaderlessSince().IsZero() || mon.needsConfirmation || mon.transfer.duration(time.Now()) > 0 || len(n.Silent()) > 0
}

// publishLeadership sends isLeader on the Leadership channel, replacing an unread older value.
func (n *Node) publishLeadership(isLeader bool) {
	if !isLeader && !n.leading.Load() {
		return
	}
	n.leading.Store(isLeader)
	select {
	case <-n.leadership:
	default:
	}
	n.leadership <- isLeader // cannot block: only the monitor sends
}

// confirmLeadership tries to commit an entry if the fence has been lifted and Raft still considers
// this node the leader. Success proves that no other leader was elected, so the term can continue.
func (n *Node) confirmLeadership(ctx context.Context) {
	mon := &n.monitor
	r := n.raft.Load()
	if !mon.needsConfirmation || mon.confirmation != nil || n.fence.isRaised() || r.State() != raft.Leader {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, enqueueTimeout)
	mon.confirmation = make(chan error, 1)
	go func() {
		defer cancel()
		mon.confirmation <- n.Barrier(ctx)
	}()
}

// LeaderlessSince returns when this node lost contact with a leader, or the zero time if it has a
// leader. A fenced node has none, although Raft, whose main loop is blocked on the disk, still
// reports the last one. Every call checks the current state, so the result is consistent with an
// earlier value from Leadership.
func (n *Node) LeaderlessSince() time.Time {
	id, _ := n.Leader()
	if n.fence.isRaised() {
		id = ""
	}
	mon := &n.monitor
	mon.mu.Lock()
	defer mon.mu.Unlock()
	switch {
	case id != "":
		mon.leaderlessSince = time.Time{}
	case mon.leaderlessSince.IsZero():
		mon.leaderlessSince = time.Now()
	}
	return mon.leaderlessSince
}

// checkDiskLatency reports an impairment if heartbeats may queue behind writes for longer than the
// timeouts allow.
func (n *Node) checkDiskLatency() {
	p, limit := n.latency.p999(), n.cfg.Timings.Heartbeat/writesPerHeartbeat
	mon := &n.monitor
	mon.mu.Lock()
	defer mon.mu.Unlock()
	switch {
	case p > limit && mon.slowDisk == nil:
		mon.slowDisk = &Impairment{What: "slow disk", Since: time.Now(), Reason: fmt.Sprintf(
			"one in a thousand appends takes %v or more, but a heartbeat timeout of %v requires less than %v; use a faster disk, or a slower --profile (lan, cloud, wan)",
			p.Round(time.Millisecond), n.cfg.Timings.Heartbeat, limit)}
		n.log.Warn("slow disk", "reason", mon.slowDisk.Reason)
	case p <= limit && mon.slowDisk != nil:
		mon.slowDisk = nil
		n.log.Info("disk latency is back to normal")
	}
}

// checkTrailing retains as many commands for lagging followers as the cluster commits in
// trailingWindow, if that is more than the profile specifies. After a burst, the number is halved
// every trailingWindow, so that the log shrinks again.
func (n *Node) checkTrailing(now time.Time) {
	mon := &n.monitor
	r := n.raft.Load()
	index := r.LastIndex()

	elapsed := now.Sub(mon.rateAt)
	if mon.rateIndex > 0 && index >= mon.rateIndex && elapsed > 0 {
		want := min(uint64(float64(index-mon.rateIndex)*float64(trailingWindow)/float64(elapsed)), maxTrailing)
		if mon.trailing < want || mon.lowRateSince.IsZero() {
			mon.lowRateSince = now
		}

		// Ignore increases of less than a quarter as noise.
		change := want > mon.trailing+mon.trailing/4
		if shrink := now.Sub(mon.lowRateSince) >= trailingWindow; shrink && !change {
			want = max(want, mon.trailing/2, n.cfg.Timings.TrailingLogs)
			change = want < mon.trailing
			mon.lowRateSince = now
		}

		if change && n.cfg.Timings.TrailingLogs >= minScaledTrailing {
			c := r.ReloadableConfig()
			c.TrailingLogs = want
			if err := r.ReloadConfig(c); err == nil {
				mon.trailing = want
			}
		}
	}

	mon.rateIndex, mon.rateAt = index, now
}

// minScaledTrailing is the smallest TrailingLogs that is scaled. No profile has a smaller value, so
// a smaller one was chosen deliberately.
const minScaledTrailing = 1000

// checkTransfer restarts Raft on a leader that rejects all requests because an interrupted
// leadership transfer never cleared its in-progress flag (hashicorp/raft#696). Only a restart
// clears it.
func (n *Node) checkTransfer() {
	r := n.raft.Load()
	refused := n.monitor.transfer.duration(time.Now())
	if refused < stuckTransferTimeouts*n.cfg.Timings.Election || r.State() != raft.Leader || n.fence.isRaised() {
		return
	}
	n.restart(fmt.Sprintf("a stuck leadership transfer blocked all commands for %v", refused.Round(time.Millisecond)))
}

// checkConflict restarts Raft on a follower whose log conflicts with its latest snapshot; see
// dropConflict.
func (n *Node) checkConflict() {
	if n.fence.isRaised() || n.monitor.stopReason != "" {
		return
	}
	snap, err := n.snaps.newest()
	if err != nil || snap == nil {
		return // the store logs errors from listing
	}
	if conflict, err := hasConflict(n.rawStore, snap); err != nil || !conflict {
		return
	}
	n.restart(fmt.Sprintf("log entry %d conflicts with snapshot %s", snap.Index, snap.ID))
}

// restart starts a new Raft instance on the same stores, transport and state machine. Readers of
// the state machine are not affected, because applied entries are not applied again.
func (n *Node) restart(reason string) {
	n.gate.block()
	defer n.gate.unblock()
	mon := &n.monitor
	isRetry := mon.stopReason != ""
	if err := n.stopRaft(reason); err != nil {
		return // the node was fenced after the check; the next check retries
	}
	if err := n.resumeRaft(reason); err != nil && !isRetry {
		n.log.Error("failed to restart raft; retrying", "reason", err)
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

	// Replace the cache, which may hold deleted entries.
	if err := n.wrapStores(); err != nil {
		return err
	}

	return n.start()
}

package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/watchdog"
	"orch/fsm"
)

// The leader replaces the owner of a volume with if_lost: restore once that node has been dead for
// the whole delay. The owner holds a lease for half of it, counted from before it last saw, in a
// state that a quorum confirmed, that it was not dead. The watchdog stops the users when that expires.

const (
	// renewalsPerDelay leaves nine tenths of a lease for a restart of orchd or an election.
	renewalsPerDelay = 20
	// maxRenewalInterval also bounds how long a renewal is tried before the next one.
	maxRenewalInterval = 10 * time.Second
	// leaseRetryInterval is the wait after a failed renewal.
	leaseRetryInterval = 250 * time.Millisecond
	// graceDivisor makes an eighth of the delay the longest grace period, so that the users are killed
	// when three eighths are left.
	graceDivisor = 8
)

// leaseKeeper renews this node's leases.
type leaseKeeper struct {
	self, volumeDir string
	views           *cluster.Views
	peers           *cluster.Peers
	proposer        *cluster.Proposer
	watchdog        *watchdog.Client
	engine          containerEngine
	granted         func() // called after each renewal
	log             *slog.Logger

	failure atomic.Pointer[leaseFailure] // nil after a renewal
}

// leaseFailure is why renewals fail, and since when.
type leaseFailure struct {
	err   error
	since time.Time
}

func newLeaseKeeper(n *Node, eng containerEngine) *leaseKeeper {
	m := n.member
	return &leaseKeeper{
		self: n.cfg.NodeID, volumeDir: n.cfg.VolumeDir, views: m.Views, peers: m.Peers, proposer: m.Proposer,
		watchdog: n.watchdog, engine: eng, granted: func() { n.worker.Wake() }, log: n.log,
	}
}

// enforcedDelay returns the delay that a volume's owner must keep to, or 0 if it needs no lease.
// Until a change is confirmed, the leader may rely on the old delay.
func enforcedDelay(v *fsm.State, key string) time.Duration {
	wanted, confirmed := v.WantedLease(key), v.ConfirmedLease(key)
	return cmp.Or(min(wanted, confirmed), wanted, confirmed)
}

// leaseTerms is what a lease depends on.
type leaseTerms struct {
	epoch         uint64
	delay, wanted time.Duration
	// lost is true if the leader may be counting towards a restore.
	lost bool
}

// neededLeases returns the leases that a node needs, by volume key.
func neededLeases(v *fsm.State, self string) map[string]leaseTerms {
	isLost := func(id string) bool {
		n, member := v.Node(id)
		return !member || n.Status == fsm.NodeDead || n.Status == fsm.NodeLeft
	}
	needed := map[string]leaseTerms{}
	for _, r := range v.Volumes {
		if r.Node == "" || !v.SameLocation(r.Node, self) {
			continue
		}
		if delay := enforcedDelay(v, r.Key); delay > 0 {
			needed[r.Key] = leaseTerms{epoch: r.Epoch, delay: delay, wanted: v.WantedLease(r.Key), lost: isLost(self)}
		}
	}
	return needed
}

// run renews the leases at an interval and when their terms change. Without leases it does nothing.
func (k *leaseKeeper) run(ctx context.Context) error {
	changed, unsubscribe := k.views.Subscribe()
	defer unsubscribe()
	var renewed map[string]leaseTerms
	var due <-chan time.Time
	for isDue := len(k.watchdog.Leases()) > 0; ; {
		if needed := neededLeases(k.views.View(), k.self); isDue || k.failure.Load() == nil && !maps.Equal(needed, renewed) {
			wait := maxRenewalInterval
			for _, terms := range needed {
				wait = min(wait, terms.delay/renewalsPerDelay)
			}
			err := k.renew(ctx, max(wait, cluster.CatchUpTimeout))
			if ctx.Err() != nil {
				return nil
			}
			k.recordResult(err)
			switch renewed, due = needed, nil; {
			case err != nil:
				due = time.After(leaseRetryInterval)
			case len(needed)+len(k.watchdog.Leases()) > 0:
				due = time.After(max(wait, leaseRetryInterval))
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
			isDue = false
		case <-due:
			isDue = true
		}
	}
}

func (k *leaseKeeper) recordResult(err error) {
	switch last := k.failure.Load(); {
	case err != nil && last == nil:
		k.log.Warn("failed to renew the leases of volumes with if_lost: restore; their containers stop when the leases expire", "reason", err)
		k.failure.Store(&leaseFailure{err, time.Now()})
	case err != nil:
		k.failure.Store(&leaseFailure{err, last.since})
	case last != nil:
		k.log.Info("renewed the leases of volumes again", "after", time.Since(last.since).Round(time.Millisecond))
		k.failure.Store(nil)
	}
}

// renew extends the leases, and then confirms those whose delay has changed.
func (k *leaseKeeper) renew(ctx context.Context, timeout time.Duration) error {
	sent := watchdog.Now()
	catchUp, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if k.peers.WaitCaughtUp(catchUp) != nil { // it fails only by timing out
		return errors.New("no contact with a leader that has a quorum")
	}
	v := k.views.Committed()
	leases, needed := k.watchdog.Leases(), neededLeases(v, k.self)
	maps.DeleteFunc(leases, func(key string, l watchdog.Lease) bool {
		_, isNeeded := needed[key]
		return !isNeeded && (enforcedDelay(v, key) == 0 || k.isUnused(ctx, l))
	})
	for key, terms := range needed {
		if terms.lost {
			return errors.New("the leader considers this node dead")
		}
		leases[key] = k.newLease(v.ClusterID, key, terms.delay, sent)
	}
	if err := k.watchdog.SetLeases(ctx, leases); err != nil {
		return err
	}
	k.granted()
	return k.confirm(ctx, v, needed)
}

// isUnused reports whether the lease of a volume that has left this node protects nothing any more.
func (k *leaseKeeper) isUnused(ctx context.Context, l watchdog.Lease) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // the other leases wait for this
	defer cancel()
	users, err := k.engine.VolumeUsers(ctx, l.Labels, l.Dirs)
	return err == nil && len(users) == 0
}

func (k *leaseKeeper) newLease(clusterID, key string, delay time.Duration, from watchdog.Instant) watchdog.Lease {
	return watchdog.Lease{
		Users: watchdog.Users{
			Labels: map[string]string{labelCluster: clusterID, labelNode: k.self}, Dirs: []string{filepath.Join(k.volumeDir, key)},
		},
		Expires: from.Add(delay / 2), Grace: delay / graceDivisor,
		Reason: fmt.Sprintf("the lease of volume %s expired: %s had no contact with a leader for %s (if_lost: restore)", key, k.self, delay/2),
	}
}

func (k *leaseKeeper) confirm(ctx context.Context, v *fsm.State, needed map[string]leaseTerms) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.CatchUpTimeout)
	defer cancel()
	for key, terms := range needed {
		if r, _ := v.Volume(key); r.Node != k.self || v.ConfirmedLease(key) == terms.wanted {
			continue
		}
		_, err := k.proposer.Propose(ctx, fsm.ConfirmLease{Key: key, Node: k.self, Epoch: terms.epoch, Delay: fsm.Duration(terms.wanted)})
		if err != nil && !errors.Is(err, fsm.ErrStale) { // stale terms cause the next renewal
			return fmt.Errorf("confirm the lease of volume %s: %w", key, err)
		}
	}
	return nil
}

// CheckLease implements worker.Watchdog.
func (k *leaseKeeper) CheckLease(key string) error {
	if enforcedDelay(k.views.View(), key) == 0 || k.watchdog.Holds(key) {
		return nil
	}
	err := fmt.Errorf("node %s has no lease for volume %s (if_lost: restore)", k.self, key)
	if failure := k.failure.Load(); failure != nil {
		err = fmt.Errorf("%w: %w", err, failure.err)
	}
	return err
}

// MissingLease implements api.LeaseReporter.
func (k *leaseKeeper) MissingLease(v *fsm.State, row fsm.Container) string {
	if row.Node != k.self || k.failure.Load() == nil { // without a failure, the first renewal is about to succeed
		return ""
	}
	for _, r := range v.RowVolumes(row) {
		if err := k.CheckLease(r.Key); err != nil {
			return err.Error()
		}
	}
	return ""
}

// impairments reports the volumes whose containers cannot run for lack of a lease.
func (k *leaseKeeper) impairments() (out []api.Impairment) {
	failure := k.failure.Load()
	if failure == nil {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(neededLeases(k.views.View(), k.self))) {
		if !k.watchdog.Holds(key) {
			out = append(out, api.Impairment{
				What: "lease", Since: failure.since, Reason: fmt.Sprintf("volume %s has no lease: %v", key, failure.err),
				Meaning: "its containers do not run here, because with if_lost: restore another node may take over; they start again with the lease",
			})
		}
	}
	return out
}

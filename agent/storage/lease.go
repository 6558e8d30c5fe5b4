package storage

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
	"orch/agent/host/watchdog"
	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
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

// LeaseRenewer renews this node's leases.
type LeaseRenewer struct {
	self, volumeDir string
	views           *cluster.Views
	peers           *cluster.Peers
	proposer        *cluster.Proposer
	watchdog        *watchdog.Client
	engine          Engine
	granted         func() // called after each renewal
	log             *slog.Logger

	failure atomic.Pointer[leaseFailure] // nil after a renewal
}

// leaseFailure is why renewals fail, and since when.
type leaseFailure struct {
	err   error
	since time.Time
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

// Run renews the leases at an interval and when their terms change. Without leases it does nothing.
func (lr *LeaseRenewer) Run(ctx context.Context) error {
	changed, unsubscribe := lr.views.Subscribe()
	defer unsubscribe()

	var renewed map[string]leaseTerms
	var due <-chan time.Time
	for isDue := len(lr.watchdog.Leases()) > 0; ; {
		needed := neededLeases(lr.views.View(), lr.self)
		if isDue || (lr.failure.Load() == nil && !maps.Equal(needed, renewed)) {
			wait := maxRenewalInterval
			for _, terms := range needed {
				wait = min(wait, terms.delay/renewalsPerDelay)
			}

			err := lr.renew(ctx, max(wait, cluster.CatchUpTimeout))
			if ctx.Err() != nil {
				return nil
			}

			lr.recordResult(err)
			renewed, due = needed, nil
			switch {
			case err != nil:
				due = time.After(leaseRetryInterval)
			case len(needed)+len(lr.watchdog.Leases()) > 0:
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

func (lr *LeaseRenewer) recordResult(err error) {
	switch last := lr.failure.Load(); {
	case err != nil && last == nil:
		lr.log.Warn("failed to renew the leases of volumes with if_lost: restore; their containers stop when the leases expire", "reason", err)
		lr.failure.Store(&leaseFailure{err, time.Now()})
	case err != nil:
		lr.failure.Store(&leaseFailure{err, last.since})
	case last != nil:
		lr.log.Info("renewed the leases of volumes again", "after", time.Since(last.since).Round(time.Millisecond))
		lr.failure.Store(nil)
	}
}

// renew extends the leases, and then confirms those whose delay has changed.
func (lr *LeaseRenewer) renew(ctx context.Context, timeout time.Duration) error {
	sent := watchdog.Now()
	catchUp, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	if lr.peers.WaitCaughtUp(catchUp) != nil { // it fails only by timing out
		return errors.New("no contact with a leader that has a quorum")
	}

	v := lr.views.Committed()
	leases, needed := lr.watchdog.Leases(), neededLeases(v, lr.self)
	maps.DeleteFunc(leases, func(key string, l watchdog.Lease) bool {
		_, isNeeded := needed[key]
		return !isNeeded && (enforcedDelay(v, key) == 0 || lr.isUnused(ctx, l))
	})

	for key, terms := range needed {
		if terms.lost {
			return errors.New("the leader considers this node dead")
		}
		leases[key] = lr.newLease(v.ClusterID, key, terms.delay, sent)
	}
	if err := lr.watchdog.SetLeases(ctx, leases); err != nil {
		return err
	}

	lr.granted()
	return lr.confirm(ctx, v, needed)
}

// isUnused reports whether the lease of a volume that has left this node protects nothing any more.
func (lr *LeaseRenewer) isUnused(ctx context.Context, l watchdog.Lease) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second) // the other leases wait for this
	defer cancel()
	users, err := lr.engine.VolumeUsers(ctx, l.Labels, l.Dirs)
	return err == nil && len(users) == 0
}

func (lr *LeaseRenewer) newLease(clusterID, key string, delay time.Duration, from watchdog.Instant) watchdog.Lease {
	return watchdog.Lease{
		Users: watchdog.Users{
			Labels: map[string]string{runner.LabelCluster: clusterID, runner.LabelNode: lr.self}, Dirs: []string{filepath.Join(lr.volumeDir, key)},
		},
		Expires: from.Add(delay / 2), Grace: delay / graceDivisor,
		Reason: fmt.Sprintf("the lease of volume %s expired: %s had no contact with a leader for %s (if_lost: restore)", key, lr.self, appspec.FormatDuration(delay/2)),
	}
}

func (lr *LeaseRenewer) confirm(ctx context.Context, v *fsm.State, needed map[string]leaseTerms) error {
	ctx, cancel := context.WithTimeout(ctx, cluster.CatchUpTimeout)
	defer cancel()
	for key, terms := range needed {
		if r, _ := v.Volume(key); r.Node != lr.self || v.ConfirmedLease(key) == terms.wanted {
			continue
		}
		_, err := lr.proposer.Propose(ctx, fsm.ConfirmLease{Key: key, Node: lr.self, Epoch: terms.epoch, Delay: appspec.Duration(terms.wanted)})
		if err != nil && !errors.Is(err, fsm.ErrStale) { // stale terms cause the next renewal
			return fmt.Errorf("confirm the lease of volume %s: %w", key, err)
		}
	}
	return nil
}

// CheckLease implements runner.Watchdog.
func (lr *LeaseRenewer) CheckLease(key string) error {
	if enforcedDelay(lr.views.View(), key) == 0 || lr.watchdog.Holds(key) {
		return nil
	}
	err := fmt.Errorf("node %s has no lease for volume %s (if_lost: restore)", lr.self, key)
	if failure := lr.failure.Load(); failure != nil {
		err = fmt.Errorf("%w: %w", err, failure.err)
	}
	return err
}

// MissingLease implements server.LeaseReporter.
func (lr *LeaseRenewer) MissingLease(v *fsm.State, row fsm.Container) string {
	if row.Node != lr.self || lr.failure.Load() == nil { // without a failure, the first renewal is about to succeed
		return ""
	}
	for _, r := range v.RowVolumes(row) {
		if err := lr.CheckLease(r.Key); err != nil {
			return err.Error()
		}
	}
	return ""
}

// impairments reports the volumes whose containers cannot run for lack of a lease.
func (lr *LeaseRenewer) impairments() (out []api.Impairment) {
	failure := lr.failure.Load()
	if failure == nil {
		return nil
	}
	for _, key := range slices.Sorted(maps.Keys(neededLeases(lr.views.View(), lr.self))) {
		if !lr.watchdog.Holds(key) {
			out = append(out, api.Impairment{
				What: "lease", Subject: key,
				Since: failure.since, Reason: fmt.Sprintf("volume %s has no lease: %v", key, failure.err),
				Meaning: "its containers do not run here, because with if_lost: restore another node may take over; they start again with the lease",
			})
		}
	}
	return out
}

// WatchFreeze implements runner.Watchdog.
func (lr *LeaseRenewer) WatchFreeze(ctx context.Context, labels map[string]string, dirs, ids []string, deadline time.Time) (func(bool), error) {
	return lr.watchdog.WatchFreeze(ctx, watchdog.Users{Labels: labels, Dirs: dirs}, ids, deadline)
}

// StopReason implements runner.Watchdog.
func (lr *LeaseRenewer) StopReason(id string) string { return lr.watchdog.StopReason(id) }

// ForgetStop implements runner.Watchdog.
func (lr *LeaseRenewer) ForgetStop(id string) error { return lr.watchdog.ForgetStop(id) }

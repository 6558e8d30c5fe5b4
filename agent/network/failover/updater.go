// Package failover implements failover for clients. It keeps a DNS name, or a set of movable
// addresses, pointed at the nodes that accept requests.
//
// Only the leader makes changes, and it never publishes an empty set of nodes. It keeps no state
// between terms: it reads the current addresses from the same place that clients do. The package
// knows nothing about DNS or cloud providers.
package failover

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Cluster provides information about the nodes.
type Cluster interface {
	// Nodes returns the nodes that have not left, and whether this node is the leader and should
	// act.
	Nodes(ctx context.Context) (nodes []Node, isLeader bool, err error)
	// VerifyLeader confirms with the other nodes that this node is still the leader.
	VerifyLeader(ctx context.Context) error
}

// Target is the DNS name or set of addresses through which clients find the nodes.
type Target interface {
	// Published returns the published addresses, in the form of Node.Addrs.
	Published(ctx context.Context) ([]string, error)
	// Publish sets exactly the given addresses, and reports whether that changed anything.
	Publish(ctx context.Context, to []string) (changed bool, err error)
}

// Config configures an Updater.
type Config struct {
	Name   string // name of the target, for logs
	Logger *slog.Logger
	// HoldDown is how long a recovered node must be serving before it is published
	// again. It grows for a flapping node.
	HoldDown time.Duration
	// BreaksConnections is true if withdrawing a node breaks its connections. A leaving node then stays
	// published until it is gone.
	BreaksConnections bool
	// Retry and Timeout, if set, replace the delay after a failure and the time limit of an update.
	Retry, Timeout time.Duration
}

// Updater keeps one Target pointed at healthy nodes.
type Updater struct {
	cfg     Config
	cluster Cluster
	target  Target
	probe   func(ctx context.Context, addr string) nodeState

	isLeader    bool
	history     map[string]nodeHistory // by node ID, for the current term
	lastWritten []string               // addresses last written to the target; nil after a read
	lastRead    time.Time              // when the target was last read; zero at the start of a term
	retryAt     time.Time              // no updates until this time, after a failure

	refresh atomic.Bool

	mu           sync.Mutex
	failingSince time.Time // time of the first of the consecutive failures
	reason       string
}

// New returns an Updater. Call Run to start it.
func New(cfg Config, c Cluster, target Target) *Updater {
	return &Updater{cfg: cfg, cluster: c, target: target, probe: probeNode, history: map[string]nodeHistory{}}
}

const (
	// probeInterval is the time between reconciliation passes.
	probeInterval = 500 * time.Millisecond
	// refreshInterval is how often the target is read even without local changes, because it may
	// have been changed externally.
	refreshInterval = 30 * time.Second
	// retryDelay is the delay after a failure.
	retryDelay = 2 * time.Second
	// targetTimeout limits one read or update of the target.
	targetTimeout = 10 * time.Second
)

// Run updates the target until ctx is done.
func (u *Updater) Run(ctx context.Context) error {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			u.recordResult(ctx, u.reconcile(ctx))
		}
	}
}

// Refresh makes the next pass read and update the target, even if no node has changed.
func (u *Updater) Refresh() { u.refresh.Store(true) }

// errSkipped means that a pass did nothing, so the last reported failure remains.
var errSkipped = errors.New("skipped")

func (u *Updater) reconcile(ctx context.Context) error {
	nodes, isLeader, err := u.cluster.Nodes(ctx)
	if err != nil {
		return err
	}

	if isLeader != u.isLeader {
		u.isLeader = isLeader
		u.history = map[string]nodeHistory{}
		u.lastRead = time.Time{}
		u.retryAt = time.Time{}
	}

	if u.refresh.Swap(false) {
		u.lastRead, u.retryAt = time.Time{}, time.Time{}
	}

	if !isLeader {
		return u.checkAccess(ctx)
	}

	observations := u.observe(ctx, nodes)
	if time.Now().Before(u.retryAt) {
		return errSkipped
	}

	if time.Since(u.lastRead) >= refreshInterval {
		if err := u.readTarget(ctx, observations); err != nil {
			return err
		}
	}

	selected := selectNodes(observations, u.cfg.BreaksConnections)
	addrs := addressesOf(observations, selected)
	if len(addrs) == 0 || slices.Equal(addrs, u.lastWritten) {
		return nil
	}

	return u.writeTarget(ctx, observations, selected, addrs)
}

// checkAccess lets a follower verify that it could reach the target. Otherwise a bad key or network
// path would go unnoticed until the leader is lost.
func (u *Updater) checkAccess(ctx context.Context) error {
	if time.Since(u.lastRead) < refreshInterval {
		return errSkipped
	}
	u.lastRead = time.Now()
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	_, err := u.target.Published(ctx)
	return err
}

// readTarget adopts the target's current addresses, which another leader or a user may have set.
func (u *Updater) readTarget(ctx context.Context, observations []observation) error {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	current, err := u.target.Published(ctx)
	if err != nil {
		return err
	}
	u.lastWritten, u.lastRead = nil, time.Now()
	for i := range observations {
		o := &observations[i]
		o.published = slices.ContainsFunc(o.Addrs, func(addr string) bool { return slices.Contains(current, addr) })
		history := u.history[o.ID]
		history.published = o.published
		u.history[o.ID] = history
	}
	return nil
}

func (u *Updater) writeTarget(ctx context.Context, observations []observation, selected, addrs []string) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(u.cfg.Timeout, targetTimeout))
	defer cancel()

	if u.cluster.VerifyLeader(ctx) != nil { // the new leader will do it
		return errSkipped
	}

	changed, err := u.target.Publish(ctx, addrs)
	if err != nil {
		u.lastWritten = nil // the update may have been applied, or part of it
		return err
	}

	u.lastWritten = addrs
	var reasons []any
	for _, o := range observations {
		if published := slices.Contains(selected, o.ID); published != o.published {
			reasons = append(reasons, o.ID, string(o.state))
			u.setPublished(o.ID, published)
		}
	}

	if changed {
		u.cfg.Logger.Info("updated failover addresses", "name", u.cfg.Name, "to", strings.Join(addrs, " "),
			slog.Group("because", reasons...))
	}

	return nil
}

// addressesOf returns the sorted, distinct addresses of the selected nodes.
func addressesOf(observations []observation, selected []string) (addrs []string) {
	for _, o := range observations {
		if slices.Contains(selected, o.ID) {
			addrs = append(addrs, o.Addrs...)
		}
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// recordResult stores the result of a pass. It logs changes rather than every failure.
func (u *Updater) recordResult(ctx context.Context, err error) {
	if errors.Is(err, errSkipped) || ctx.Err() != nil {
		return
	}

	u.mu.Lock()
	defer u.mu.Unlock()

	if err == nil {
		if u.reason != "" {
			u.cfg.Logger.Info("failover updates recovered", "name", u.cfg.Name)
		}
		u.reason, u.failingSince = "", time.Time{}
		return
	}

	u.retryAt = time.Now().Add(cmp.Or(u.cfg.Retry, retryDelay))
	if u.reason == "" {
		u.failingSince = time.Now()
	}
	if text := err.Error(); text != u.reason {
		u.reason = text
		u.cfg.Logger.Error("failed to update failover addresses; will retry", "name", u.cfg.Name, "reason", err)
	}
}

// Impaired reports why the target cannot be updated, and since when. The reason is empty if all is
// well.
func (u *Updater) Impaired() (reason string, since time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.reason, u.failingSince
}

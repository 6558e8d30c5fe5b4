// Package signpost keeps clients away from nodes that take no requests: it has a name, or
// addresses that can move, lead to the others.
//
// It promises that only the leader changes anything, that nobody is ever led to no node at
// all, and that what it did before, or another leader, is read from where clients read it: a
// leader remembers nothing. It knows no DNS and no cloud.
package signpost

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"
)

// Cluster is what is known of the nodes.
type Cluster interface {
	// Nodes are those that have not left. leads says whether it is for this node to act.
	Nodes(ctx context.Context) (nodes []Node, leads bool, err error)
	// Leads asks the others whether this node still leads.
	Leads(ctx context.Context) error
}

// Post is what clients find the nodes by.
type Post interface {
	// Points returns whom it leads to, each as one of a node's To.
	Points(ctx context.Context) ([]string, error)
	// Point has it lead to these and to nobody else, and says whether it did not before.
	Point(ctx context.Context, to []string) (changed bool, err error)
}

// Config of a Keeper.
type Config struct {
	Name   string // of the post, for people
	Logger *slog.Logger
	// Pause is how long a node that is back takes requests before clients are led to it; it
	// grows for one that comes and goes.
	Pause time.Duration
	// Cuts: connections to a node end when nobody is led to it any more, so that one that goes
	// keeps its clients until it has gone.
	Cuts bool
}

// Keeper keeps one post.
type Keeper struct {
	cfg     Config
	cluster Cluster
	target  Post
	probe   func(ctx context.Context, addr string) nodeState

	isLeader    bool
	history     map[string]nodeHistory // of this term, by node
	lastWritten []string               // whom to lead to, the post; nil after it was read
	lastRead    time.Time              // when that was; zero before the first time of a term
	retryAt     time.Time              // until when a failure is left alone

	mu           sync.Mutex
	failingSince time.Time // of the first of the failures that go on
	reason       string
}

// New starts nothing.
func New(cfg Config, c Cluster, p Post) *Keeper {
	return &Keeper{cfg: cfg, cluster: c, target: p, probe: probeNode, history: map[string]nodeHistory{}}
}

const (
	// probeInterval between two looks.
	probeInterval = 500 * time.Millisecond
	// refreshInterval is how often the post is read though nothing has changed here: somebody may have
	// changed it there.
	refreshInterval = 30 * time.Second
	// retryDelay is the wait after a failure.
	retryDelay = 2 * time.Second
	// targetTimeout bounds one change.
	targetTimeout = 10 * time.Second
)

// Run goes on until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			k.recordResult(ctx, k.reconcile(ctx))
		}
	}
}

// errSkipped leaves what was said of the last failure as it is.
var errSkipped = errors.New("waits")

func (k *Keeper) reconcile(ctx context.Context) error {
	nodes, isLeader, err := k.cluster.Nodes(ctx)
	if err != nil {
		return err
	}
	if isLeader != k.isLeader {
		k.isLeader, k.history, k.lastRead, k.retryAt = isLeader, map[string]nodeHistory{}, time.Time{}, time.Time{}
	}
	if !isLeader {
		return k.checkAccess(ctx)
	}
	all := k.observe(ctx, nodes)
	if time.Now().Before(k.retryAt) {
		return errSkipped
	}
	if time.Since(k.lastRead) >= refreshInterval {
		if err := k.readTarget(ctx, all); err != nil {
			return err
		}
	}
	selected := selectNodes(all, k.cfg.Cuts)
	to := addressesOf(all, selected)
	if len(to) == 0 || slices.Equal(to, k.lastWritten) {
		return nil
	}
	return k.writeTarget(ctx, all, selected, to)
}

// checkAccess has a node that does not lead find out whether it could do this if it did: its key or
// its way to the post may be wrong, and it would be seen when a leader is lost.
func (k *Keeper) checkAccess(ctx context.Context) error {
	if time.Since(k.lastRead) < refreshInterval {
		return errSkipped
	}
	k.lastRead = time.Now()
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	_, err := k.target.Points(ctx)
	return err
}

// readTarget takes over what the post says: by another leader, or by a person.
func (k *Keeper) readTarget(ctx context.Context, all []observation) error {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	current, err := k.target.Points(ctx)
	if err != nil {
		return err
	}
	k.lastWritten, k.lastRead = nil, time.Now()
	for i := range all {
		s := &all[i]
		s.In = slices.ContainsFunc(s.To, func(to string) bool { return slices.Contains(current, to) })
		m := k.history[s.ID]
		m.published = s.In
		k.history[s.ID] = m
	}
	return nil
}

func (k *Keeper) writeTarget(ctx context.Context, all []observation, selected, to []string) error {
	ctx, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	if k.cluster.Leads(ctx) != nil { // another one will see to it
		return errSkipped
	}
	changed, err := k.target.Point(ctx, to)
	if err != nil {
		return err
	}
	k.lastWritten = to
	var reasons []any
	for _, s := range all {
		if published := slices.Contains(selected, s.ID); published != s.In {
			reasons = append(reasons, s.ID, string(s.Is))
			k.setPublished(s.ID, published)
		}
	}
	if changed {
		k.cfg.Logger.Info("clients are led elsewhere", "name", k.cfg.Name, "to", strings.Join(to, " "), slog.Group("because", reasons...))
	}
	return nil
}

// addressesOf are what clients are given for these nodes.
func addressesOf(all []observation, selected []string) (to []string) {
	for _, s := range all {
		if slices.Contains(selected, s.ID) {
			to = append(to, s.To...)
		}
	}
	slices.Sort(to)
	return slices.Compact(to)
}

// recordResult keeps what came of a pass; it logs the change, not each failure.
func (k *Keeper) recordResult(ctx context.Context, err error) {
	if errors.Is(err, errSkipped) || ctx.Err() != nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil {
		if k.reason != "" {
			k.cfg.Logger.Info("clients can be led again", "name", k.cfg.Name)
		}
		k.reason, k.failingSince = "", time.Time{}
		return
	}
	k.retryAt = time.Now().Add(retryDelay)
	if k.reason == "" {
		k.failingSince = time.Now()
	}
	if text := err.Error(); text != k.reason {
		k.reason = text
		k.cfg.Logger.Error("clients can not be led elsewhere; tried again until it is done", "name", k.cfg.Name, "reason", err)
	}
}

// Impaired says why and since when clients can not be led, if so.
func (k *Keeper) Impaired() (reason string, since time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.reason, k.failingSince
}

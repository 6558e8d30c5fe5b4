// Package notify reports a cluster's problems to webhooks and chat services.
//
// The leader turns problems and events into notices in the replicated state, and delivers each at
// least once, in order, to every target. Without a leader, the nodes agree on one that reports
// that. No log line, error or command of this package contains a target's URL.
package notify

import (
	"context"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"orch/agent/api/plan"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	passInterval = 5 * time.Second
	// commitTimeout bounds a proposal or a barrier.
	commitTimeout = 5 * time.Second
	// maxCommandsPerPass allows for a change in each of 100 services.
	maxCommandsPerPass = 20
)

// State provides this node's copy of the replicated state.
type State interface {
	View() *fsm.State
	// LeaderView fails unless this node is the leader and can commit.
	LeaderView(context.Context) (*fsm.State, error)
	Subscribe() (<-chan struct{}, func())
}

// Config connects a Notifier to its node.
type Config struct {
	Node string
	Now  func() int64 // cluster time, ms
	// Leader returns the leader, or "", and whether this node still takes part in the cluster.
	Leader  func() (id string, member bool)
	Propose func(context.Context, fsm.Command) (any, error)
	Observe func(context.Context, *fsm.State) Observation
	// Peers returns the status of the other nodes that respond.
	Peers func(context.Context, *fsm.State) map[string]Peer
	// Fenced reports whether this node's disk keeps it out of Raft. It may be nil.
	Fenced func() bool
	// EventReason returns an event's reason as users see it.
	EventReason func(*fsm.State, fsm.Event) string
	Unseal      func(fsm.NotifyTarget) (fsm.NotifyTarget, error)
	// OutageFile keeps the Outage over a restart.
	OutageFile string
	Transport  http.RoundTripper // nil for the default
	Logger     *slog.Logger
}

// Notifier runs on every node.
type Notifier struct {
	cfg    Config
	state  State
	client *http.Client
	outage outageTracker

	deliveries sync.WaitGroup
	delivering sync.Map // has the Created index of each target with a running delivery
}

// New returns a Notifier. Run starts it.
func New(cfg Config, state State) *Notifier {
	return &Notifier{cfg: cfg, state: state, client: &http.Client{
		Transport:     cfg.Transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Run notifies until ctx is done. Without targets, it only waits for one.
func (n *Notifier) Run(ctx context.Context) error {
	defer n.deliveries.Wait()
	changed, unsubscribe := n.state.Subscribe()
	defer unsubscribe()
	n.loadOutage()
	for ctx.Err() == nil {
		if len(n.state.View().Notifications.Targets) > 0 {
			n.runPass(ctx)
			backoff.Sleep(ctx, passInterval)
			continue
		}
		select {
		case <-ctx.Done():
		case <-changed:
		}
	}
	return nil
}

func (n *Notifier) runPass(ctx context.Context) {
	leader, member := n.cfg.Leader()
	if !member {
		return
	}

	n.trackOutage(ctx, leader)
	if leader != n.cfg.Node {
		return
	}

	if err := n.updateAlerts(ctx); err != nil && ctx.Err() == nil {
		n.cfg.Logger.Warn("failed to update the alerts", "reason", err)
	}

	current := n.state.View().Notifications
	for _, t := range current.Targets {
		if !isDue(current, t, n.cfg.Now()) {
			continue
		}
		if _, running := n.delivering.LoadOrStore(t.Created, true); running {
			continue
		}

		n.deliveries.Go(func() {
			defer n.delivering.Delete(t.Created)
			if err := n.deliver(ctx, t); err != nil && ctx.Err() == nil {
				n.cfg.Logger.Info("stopped sending notifications; the leader continues", "target", t.Name, "reason", err)
			}
		})
	}
}

// updateAlerts observes the cluster and commits what follows. It needs no barrier, because a command
// that was planned from outdated alerts is refused.
func (n *Notifier) updateAlerts(ctx context.Context) error {
	v := n.state.View()
	if !v.Notifications.WantsNotices() {
		return nil
	}

	seen, now := n.cfg.Observe(ctx, v), n.cfg.Now()
	seen.Problems = append(recentOOMKills(v, now), seen.Problems...)

	for range maxCommandsPerPass {
		v = n.state.View()
		c, changed := planEvents(v, n.cfg.EventReason, plan.Now{Wall: time.Now(), Cluster: n.cfg.Now()})
		if !changed {
			c, changed = planProblems(v.Notifications, seen, now)
		}
		if !changed {
			break
		}
		if err := n.propose(ctx, c); err != nil {
			return err
		}
	}

	return nil
}

func (n *Notifier) propose(ctx context.Context, c fsm.Command) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	_, err := n.cfg.Propose(ctx, c)
	return err
}

func (n *Notifier) leaderView(ctx context.Context) (*fsm.State, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return n.state.LeaderView(ctx)
}

package chaos

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
)

// recoveryPollInterval is short compared to an election.
const recoveryPollInterval = 20 * time.Millisecond

// recoveryWatcher follows a fault and its recovery as seen by the node that orchctl is connected
// to. Times are zero until the event is observed.
type recoveryWatcher struct {
	c             *api.Client
	isServing     func(ctx context.Context, node string) bool
	target        api.ChaosTarget
	before        api.Row  // the target container before the fault
	knownProblems []string // problems that existed before the fault
	term          uint64
	start         time.Time
	noticed       time.Time
	elected       time.Time
	healthy       time.Time
}

func newRecoveryWatcher(ctx context.Context, c *api.Client, t api.ChaosTarget, isServing func(context.Context, string) bool) (*recoveryWatcher, error) {
	w := &recoveryWatcher{c: c, target: t, isServing: isServing}
	r, err := c.Report(ctx)
	if err != nil {
		return nil, err
	}

	s, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}

	w.knownProblems = cli.StatusProblems(s)
	w.term = r.LastTerm
	if t.From != "" {
		w.term++ // the leadership transfer before the fault takes one term
	}
	if w.before, err = w.targetRow(ctx); err != nil {
		return nil, err
	}

	w.start = time.Now()
	return w, nil
}

// waitForRecovery polls until the cluster has recovered or within has elapsed. done delivers the
// result of injecting the fault.
func (w *recoveryWatcher) waitForRecovery(ctx context.Context, done <-chan error, within time.Duration) error {
	deadline := time.After(within)
	tick := time.NewTicker(recoveryPollInterval)
	defer tick.Stop()

	injected := false
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-done:
			if err != nil {
				return err
			}
			injected, done = true, nil
			if w.target.Fault == api.LeaderKilled {
				w.start = time.Now() // the target responds just before it dies, and may first have had to become the leader
			}
		case <-deadline:
			return nil
		case <-tick.C:
		}

		check := w.checkContainer
		if w.target.Fault == api.LeaderKilled {
			check = w.checkLeader
			if !injected {
				continue
			}
		}
		if recovered, err := check(ctx); err == nil && recovered && injected {
			w.healthy = time.Now()
			return nil
		}
	}
}

// checkLeader records when the leader's loss is noticed and when a new one is elected. The cluster
// has recovered once the killed node has rejoined and serves requests.
func (w *recoveryWatcher) checkLeader(ctx context.Context) (recovered bool, err error) {
	if w.elected.IsZero() {
		r, err := w.c.Report(ctx)
		if err != nil {
			return false, err
		}

		elected := r.LastTerm > w.term && r.Leader != ""
		if w.noticed.IsZero() && (r.Leader != w.target.Node || elected) {
			w.noticed = time.Now()
		}
		if elected {
			w.elected = time.Now()
		}

		return false, nil
	}

	s, err := w.c.Status(ctx)
	if err != nil {
		return false, err
	}

	rejoined := slices.ContainsFunc(s.Nodes, func(n api.NodeInfo) bool {
		return n.ID == w.target.Node && n.Status == fsm.NodeAlive && n.Level > 0
	})

	return rejoined && !slices.ContainsFunc(cli.StatusProblems(s), w.isNewProblem) && w.isServing(ctx, w.target.Node), nil
}

// isNewProblem reports whether a problem appeared after the fault was injected.
func (w *recoveryWatcher) isNewProblem(problem string) bool {
	subject, _, _ := strings.Cut(problem, ":")
	return !slices.ContainsFunc(w.knownProblems, func(f string) bool { return strings.HasPrefix(f, subject+":") })
}

// checkContainer records when the target container stops getting requests. The cluster has
// recovered once the container or its replacement gets them again.
func (w *recoveryWatcher) checkContainer(ctx context.Context) (recovered bool, err error) {
	row, err := w.targetRow(ctx)
	if err != nil {
		return false, err
	}
	if w.noticed.IsZero() && (!row.Status || row.Generation != w.before.Generation) {
		w.noticed = time.Now()
	}
	frozen := w.target.Fault == api.ContainerPaused // a paused container may resume before the pause is noticed
	return row.Status && (frozen || !w.noticed.IsZero()), nil
}

var errContainerGone = errors.New("the container is gone")

func (w *recoveryWatcher) targetRow(ctx context.Context) (api.Row, error) {
	if w.target.Service == "" {
		return api.Row{}, nil
	}
	rows, err := w.c.PS(ctx)
	if err != nil {
		return api.Row{}, err
	}
	i := slices.IndexFunc(rows, func(r api.Row) bool { return r.Service == w.target.Service && r.Number == w.target.Number })
	if i < 0 {
		return api.Row{}, errContainerGone
	}
	return rows[i], nil
}

// secondsUntil returns the seconds from the fault to at, or 0 if at is zero.
func (w *recoveryWatcher) secondsUntil(at time.Time) float64 {
	if at.IsZero() {
		return 0
	}
	return max(at.Sub(w.start), time.Millisecond).Seconds()
}

package control

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// errLeadershipLost is the cause with which a term is canceled.
var errLeadershipLost = errors.New("leadership lost")

// Run runs the control loops whenever leadership reports that this node is the leader, until ctx is
// done or the channel is closed. It must be the channel's only reader. Two consecutive true values
// mean that leadership was lost and regained, so the term ends and a new one starts.
func (c *Control) Run(ctx context.Context, leadership <-chan bool) error {
	defer c.prober.Close()
	stop := func() {}
	defer func() { stop() }()

	for {
		select {
		case <-ctx.Done():
			return nil
		case isLeader, open := <-leadership:
			stop()
			stop = func() {}
			if !open {
				return nil
			}
			if isLeader {
				stop = c.startLeading(ctx)
			}
		}
	}
}

// startLeading starts a term. The returned function ends it and waits for all its goroutines.
func (c *Control) startLeading(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.lead(ctx)
	}()
	return func() {
		cancel(errLeadershipLost)
		<-done
	}
}

// lead runs a term. If the term fails, lead transfers leadership to another node. If that fails
// too, this node is still the leader and retries after a delay.
func (c *Control) lead(ctx context.Context) {
	c.metrics.leading.Set(1)
	defer c.metrics.leading.Set(0)

	log := c.cfg.Logger
	for retries := 0; ; retries++ {
		log.Info("became leader")
		startedAt := time.Now()
		err := c.runTerm(ctx)
		if time.Since(startedAt) > maxTermRetry {
			retries = 0 // the term was stable for a while
		}

		if ctx.Err() != nil {
			log.Info("no longer leader", "reason", context.Cause(ctx))
			return
		}

		c.metrics.failed.Inc()
		log.Error("control loop failed, transferring leadership", "reason", err)

		transferCtx, cancel := context.WithTimeout(ctx, transferTimeout)
		err = c.voters.Transfer(transferCtx, "")
		cancel()
		if err != nil && ctx.Err() == nil {
			log.Error("failed to transfer leadership, retrying as leader", "reason", err)
		}

		select {
		case <-ctx.Done():
			return
		case <-time.After(backoff.Doubled(minTermRetry, retries, maxTermRetry)):
		}
	}
}

// leaderTerm holds the state that lasts for one term of leadership.
type leaderTerm struct {
	*Control
	startIndex uint64                        // applied index after the barrier
	awake      atomic.Pointer[[2]*fsm.State] // the latest argument and result of awakeView

	mu           sync.Mutex
	failingSince time.Time // when commits started failing; zero after a successful one
}

// leaderLoop is one of the leader's control loops. An error from run ends the term.
type leaderLoop struct {
	name string
	run  func(context.Context) error
}

// loops lists all control loops.
func (t *leaderTerm) loops() []leaderLoop {
	return []leaderLoop{
		{"health", newHealthChecker(t).run},
		{"readiness", newReadinessChecker(t).run},
		{"scale", t.scaleLoop},
		{"rows", t.timedPlanLoop(planRolloutAndRows, timeUntilSteady)},
		{"drain", t.drainLoop},
		{"tasks", t.planLoop(planTasks)},
		{"sleep", t.planLoop(planSleep)},
		{"jobs", t.jobsLoop},
		{"previews", t.planLoop(planPreviewRemovals)},
		{"evictions", t.planLoop(planPreviewEvictions)},
		{"volumes", t.planLoop(planMoves)},
		{"restores", t.restoresLoop},
		{"rollbacks", t.planLoop(planDataRollbacks)},
		{"atomic", t.planLoop(planAtomic)},
		{"verify", t.planLoop(planVerifications)},
		{"read-back", t.planLoop(planReadBacks)},
		{"standby", t.planLoop(planStandby)},
		{"nodes", newNodeReconciler(t).run},
		{"keys", t.keysLoop},
		{"reboot", t.rebootLoop},
		{"certificates", t.certificatesLoop},
	}
}

func (c *Control) runTerm(ctx context.Context) error {
	barrierCtx, cancel := context.WithTimeout(ctx, barrierTimeout)
	err := c.proposer.Barrier(barrierCtx)
	cancel()
	if err != nil {
		return fmt.Errorf("barrier: %w", err)
	}
	t := &leaderTerm{Control: c, startIndex: c.views.View().Applied}
	c.leading.Store(true)
	defer t.finish()
	g, ctx := errgroup.WithContext(ctx)
	for _, l := range t.loops() {
		g.Go(func() error { return runLoop(ctx, l) })
	}
	return g.Wait()
}

// finish discards the suspects that were queued for this term.
func (t *leaderTerm) finish() {
	t.leading.Store(false)
	for {
		select {
		case <-t.suspects:
		default:
			return
		}
	}
}

// runLoop runs a loop and adds its name to the error. It turns a panic into an error, so that a bug
// in a control loop does not take down the node's proxy.
func runLoop(ctx context.Context, l leaderLoop) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("loop %s: panic: %v\n%s", l.name, p, debug.Stack())
		}
	}()
	if err := l.run(ctx); err != nil && ctx.Err() == nil {
		return fmt.Errorf("loop %s: %w", l.name, err)
	}
	return nil
}

// runPasses calls pass immediately, and then after each state change, each kick, and the delay that
// pass returned. It returns when ctx is done or pass fails.
func (t *leaderTerm) runPasses(ctx context.Context, kick func() <-chan struct{}, pass func(context.Context) (time.Duration, error)) error {
	changed, unsubscribe := t.views.Subscribe()
	defer unsubscribe()

	for {
		wait, err := pass(ctx)
		if err != nil {
			return err
		}

		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil
		case <-changed:
		case <-kick():
		case <-timer.C:
		}
		timer.Stop()
	}
}

func noKick() <-chan struct{} { return nil }

// planLoop returns a loop that proposes the actions of a plan at each pass.
func (t *leaderTerm) planLoop(plan func(v *fsm.State, now int64) []Action) func(context.Context) error {
	return t.timedPlanLoop(plan, func(_ *fsm.State, _ int64, limit time.Duration) time.Duration { return limit })
}

// timedPlanLoop is planLoop for a plan that knows when its next pass is due, if that is within the limit.
func (t *leaderTerm) timedPlanLoop(plan planFunc,
	dueIn func(v *fsm.State, now int64, limit time.Duration) time.Duration) func(context.Context) error {
	plan = t.skipSleepers(plan)
	return func(ctx context.Context) error {
		images := newImageChecker(&t.cfg)
		defer images.queries.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return t.runPasses(ctx, images.kick, func(ctx context.Context) (time.Duration, error) {
			v, now := t.views.View(), t.cfg.Now()
			return dueIn(v, now, t.cfg.Interval), t.proposeAll(ctx, images.confirmedActions(ctx, v, plan(v, now)))
		})
	}
}

// sleeperPassInterval is how often an idle plan looks at sleeping previews while the state does not change.
const sleeperPassInterval = 30 * time.Second

type planFunc = func(v *fsm.State, now int64) []Action

// skipSleepers makes a plan cheap in an idle cluster with many sleeping previews. While nothing changes,
// it only tries the plan on a view without them. Every action comes from the whole state.
func (t *leaderTerm) skipSleepers(plan planFunc) planFunc {
	var idleAt uint64 // Changed of the last whole state, if its plan was empty
	var next int64
	return func(v *fsm.State, now int64) []Action {
		if v.Changed == idleAt && now < next {
			if awake := t.awakeView(v); awake != v && len(plan(awake, now)) == 0 {
				return nil
			}
		}
		actions := plan(v, now)
		idleAt, next = v.Changed, now+sleeperPassInterval.Milliseconds()
		if len(actions) > 0 {
			next = 0
		}
		return actions
	}
}

// awakeView returns v without the services and the idle volumes of sleeping previews, or v if there are none.
func (t *leaderTerm) awakeView(v *fsm.State) *fsm.State {
	if !slices.ContainsFunc(v.Projects, func(p fsm.Project) bool { return p.Preview.Sleep.Asleep }) {
		return v
	}
	if cached := t.awake.Load(); cached != nil && cached[0] == v {
		return cached[1]
	}
	awake := *v
	awake.Services = nil
	for i := range v.Services {
		if sv := &v.Services[i]; !sv.Asleep || len(v.Rows(sv.Name)) > 0 {
			awake.Services = append(awake.Services, *sv)
		}
	}
	awake.Volumes = slices.DeleteFunc(slices.Clone(v.Volumes), v.VolumeSleeps)
	t.awake.Store(&[2]*fsm.State{v, &awake})
	return &awake
}

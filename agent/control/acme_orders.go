package control

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// acmeOrders tracks the certificate orders in progress in this term.
type acmeOrders struct {
	*leaderTerm
	orderDone chan struct{} // receives a value when an order ends

	mu     sync.Mutex
	active map[string]bool // by name
	wg     sync.WaitGroup
}

// certificatesLoop orders a certificate for every name that needs one.
func (t *leaderTerm) certificatesLoop(ctx context.Context) error {
	if t.cfg.Issuer == nil {
		<-ctx.Done()
		return nil
	}
	o := &acmeOrders{leaderTerm: t, orderDone: make(chan struct{}, 1), active: map[string]bool{}}
	defer o.wg.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	return t.runPasses(ctx, func() <-chan struct{} { return o.orderDone }, o.pass)
}

func (o *acmeOrders) pass(ctx context.Context) (time.Duration, error) {
	v := o.views.View()
	names, removals, recheckIn := planCertificates(v, o.cfg.Now())
	if err := o.proposeAll(ctx, removals); err != nil {
		return 0, err
	}
	for _, name := range names {
		if o.acquire(name) {
			o.wg.Go(func() {
				defer o.release(name)
				o.runOrder(ctx, name)
			})
		}
	}
	return recheckIn, nil
}

// acquire reports whether an order for name may start. If so, the caller must call release.
func (o *acmeOrders) acquire(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.active[name] || len(o.active) >= maxOrders {
		return false
	}
	o.active[name] = true
	return true
}

func (o *acmeOrders) release(name string) {
	o.mu.Lock()
	delete(o.active, name)
	o.mu.Unlock()
	select {
	case o.orderDone <- struct{}{}:
	default:
	}
}

// runOrder orders a certificate and commits the outcome. If the term ends first, the next leader
// finds the unfinished order and starts a new one.
func (o *acmeOrders) runOrder(ctx context.Context, name string) {
	v := o.views.View()
	if orders, _, _ := planCertificates(v, o.cfg.Now()); !slices.Contains(orders, name) {
		return // the pass used a view from before the previous order ended
	}

	begin := beginOrderCommand(v, name, o.cfg.Now())
	if !o.commit(ctx, begin, "certificate order started") {
		return
	}

	orderCtx, cancel := context.WithTimeoutCause(ctx, orderTimeout,
		errors.New("the ACME server did not issue the certificate within "+appspec.FormatDuration(orderTimeout)))
	defer cancel()

	pair, wait, err := o.cfg.Issuer.Issue(orderCtx, v.ACME, name, func(ctx context.Context, token, keyAuth string) error {
		challenge := begin
		challenge.Token, challenge.KeyAuthorization = token, keyAuth
		if !o.commit(ctx, challenge, "serve the ACME challenge on port 80") {
			return context.Cause(ctx)
		}
		o.waitForChallenge(ctx)
		return nil
	})
	if ctx.Err() != nil && err != nil {
		return
	}

	end := fsm.EndOrder{Name: name, Pair: pair}
	if err != nil {
		if orderCtx.Err() != nil {
			err = context.Cause(orderCtx)
		}

		end = failedOrderCommand(begin, o.cfg.Now(), wait, err)
		if serverUnavailable(err) {
			pause := o.cfg.Now() + wait.Milliseconds()
			if level, _ := fsm.RequiredLevel(fsm.EndOrder{PauseUntil: pause}); level <= v.AtLevel() {
				end.PauseUntil = pause
			}
		}
		o.cfg.Logger.Warn("failed to obtain certificate", "name", name, "tries", begin.Tries, "reason", err)
	}

	o.commit(ctx, end, "certificate order finished")
}

// commit proposes c until it is accepted or refused, however long that takes, because servers issue
// only a few certificates per name each week. It returns false if the term ends first.
func (o *acmeOrders) commit(ctx context.Context, c fsm.Command, reason string) bool {
	for {
		if resolved, _ := o.propose(ctx, Action{c, reason}); resolved { // the other loops end a term that cannot commit
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(o.cfg.Interval):
		}
	}
}

// waitForChallenge waits, for at most presentTimeout, until every live node serves the committed
// challenge.
func (o *acmeOrders) waitForChallenge(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, presentTimeout)
	defer cancel()
	for v := o.views.View(); !allServing(v, o.collectReports(ctx, v)); {
		select {
		case <-ctx.Done():
			return
		case <-time.After(drainInterval):
		}
	}
}

// allServing reports whether every live node serves from a state at least as new as v.
func allServing(v *fsm.State, reports map[string]Report) bool {
	return !slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return !isDown(n.Status) && reports[n.ID].Serving < v.Changed })
}

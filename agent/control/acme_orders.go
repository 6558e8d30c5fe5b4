package control

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"orch/fsm"
)

// acmeOrders are those of certificates that go on in this term.
type acmeOrders struct {
	*leaderTerm
	ended chan struct{} // gets a value when one has

	mu     sync.Mutex
	active map[string]bool // by name
	wg     sync.WaitGroup
}

// certificatesLoop sees that every name has one.
func (t *leaderTerm) certificatesLoop(ctx context.Context) error {
	if t.cfg.Issuer == nil {
		<-ctx.Done()
		return nil
	}
	o := &acmeOrders{leaderTerm: t, ended: make(chan struct{}, 1), active: map[string]bool{}}
	defer o.wg.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	return t.runPasses(ctx, func() <-chan struct{} { return o.ended }, o.pass)
}

func (o *acmeOrders) pass(ctx context.Context) (time.Duration, error) {
	v := o.views.View()
	names, forget, again := planCertificates(v, o.cfg.Now())
	if err := o.proposeAll(ctx, forget); err != nil {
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
	return again, nil
}

// acquire says whether an order for a name may begin; then release has to follow.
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
	case o.ended <- struct{}{}:
	default:
	}
}

// runOrder has a certificate made, and notes what has come of it. If the term ends before, the
// next leader finds the order begun, and orders anew.
func (o *acmeOrders) runOrder(ctx context.Context, name string) {
	v := o.views.View()
	if orders, _, _ := planCertificates(v, o.cfg.Now()); !slices.Contains(orders, name) {
		return // the pass went by a table from before the end of the last order
	}
	begin := beginOrderCommand(v, name, o.cfg.Now())
	if !o.commit(ctx, begin, "a certificate is ordered") {
		return
	}
	orderCtx, cancel := context.WithTimeoutCause(ctx, orderTimeout, errors.New("the ACME server has not made it within "+orderTimeout.String()))
	defer cancel()
	pair, wait, err := o.cfg.Issuer.Issue(orderCtx, v.ACME, name, func(ctx context.Context, token, answer string) error {
		challenge := begin
		challenge.Token, challenge.Answer = token, answer
		if !o.commit(ctx, challenge, "port 80 answers for it") {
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
		if pause := o.cfg.Now() + wait.Milliseconds(); serverUnavailable(err) {
			if level, _ := fsm.Needs(fsm.EndOrder{PauseUntil: pause}); level <= v.AtLevel() {
				end.PauseUntil = pause
			}
		}
		o.cfg.Logger.Warn("no certificate", "name", name, "tries", begin.Tries, "reason", err)
	}
	o.commit(ctx, end, "the order has ended")
}

// commit commits what was learned of an order, however long that takes: servers make few
// certificates a week for one name. It returns false when the term ends before.
func (o *acmeOrders) commit(ctx context.Context, c fsm.Command, reason string) bool {
	for {
		if resolved, _ := o.propose(ctx, Action{c, reason}); resolved { // other loops end a term that commits nothing
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(o.cfg.Interval):
		}
	}
}

// waitForChallenge returns once every node that answers serves from a table that has what was noted.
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

// allServing says whether every node that is up serves from a table as new as v.
func allServing(v *fsm.State, reports map[string]Report) bool {
	for _, n := range v.Nodes {
		if !isDown(n.Status) && reports[n.ID].Serving < v.Changed {
			return false
		}
	}
	return true
}

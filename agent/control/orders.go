package control

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"orch/fsm"
)

// orders are those of certificates that go on in this term.
type orders struct {
	*term
	ended chan struct{} // gets a value when one has

	mu    sync.Mutex
	going map[string]bool // by name
	all   sync.WaitGroup
}

// certificates sees that every name has one.
func (t *term) certificates(ctx context.Context) error {
	if t.cfg.Issuer == nil {
		<-ctx.Done()
		return nil
	}
	o := &orders{term: t, ended: make(chan struct{}, 1), going: map[string]bool{}}
	defer o.all.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	return t.every(ctx, func() <-chan struct{} { return o.ended }, o.pass)
}

func (o *orders) pass(ctx context.Context) (time.Duration, error) {
	v := o.views.View()
	names, forget, again := planCertificates(v, o.cfg.Now())
	if err := o.do(ctx, forget); err != nil {
		return 0, err
	}
	for _, name := range names {
		if o.take(name) {
			o.all.Go(func() {
				defer o.release(name)
				o.order(ctx, name)
			})
		}
	}
	return again, nil
}

// take says whether an order for a name may begin; then release has to follow.
func (o *orders) take(name string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.going[name] || len(o.going) >= maxOrders {
		return false
	}
	o.going[name] = true
	return true
}

func (o *orders) release(name string) {
	o.mu.Lock()
	delete(o.going, name)
	o.mu.Unlock()
	select {
	case o.ended <- struct{}{}:
	default:
	}
}

// order has a certificate made, and notes what has come of it. If the term ends before, the
// next leader finds the order begun, and orders anew.
func (o *orders) order(ctx context.Context, name string) {
	v := o.views.View()
	if orders, _, _ := planCertificates(v, o.cfg.Now()); !slices.Contains(orders, name) {
		return // the pass went by a table from before the end of the last order
	}
	began := beginning(v, name, o.cfg.Now())
	if !o.note(ctx, began, "a certificate is ordered") {
		return
	}
	limited, cancel := context.WithTimeoutCause(ctx, orderTimeout, errors.New("the ACME server has not made it within "+orderTimeout.String()))
	defer cancel()
	pair, wait, err := o.cfg.Issuer.Issue(limited, v.ACME, name, func(ctx context.Context, token, answer string) error {
		asked := began
		asked.Token, asked.Answer = token, answer
		if !o.note(ctx, asked, "port 80 answers for it") {
			return context.Cause(ctx)
		}
		o.presented(ctx)
		return nil
	})
	if ctx.Err() != nil && err != nil {
		return
	}
	end := fsm.EndOrder{Name: name, Pair: pair}
	if err != nil {
		if limited.Err() != nil {
			err = context.Cause(limited)
		}
		end = failure(began, o.cfg.Now(), wait, err)
		if pause := o.cfg.Now() + wait.Milliseconds(); serverUnavailable(err) {
			if level, _ := fsm.Needs(fsm.EndOrder{PauseUntil: pause}); level <= v.AtLevel() {
				end.PauseUntil = pause
			}
		}
		o.cfg.Logger.Warn("no certificate", "name", name, "tries", began.Tries, "reason", err)
	}
	o.note(ctx, end, "the order has ended")
}

// note commits what was learned of an order, however long that takes: servers make few
// certificates a week for one name. It returns false when the term ends before.
func (o *orders) note(ctx context.Context, c fsm.Command, reason string) bool {
	for {
		if answered, _ := o.propose(ctx, Action{c, reason}); answered { // other loops end a term that commits nothing
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(o.cfg.Interval):
		}
	}
}

// presented returns once every node that answers serves from a table that has what was noted.
func (o *orders) presented(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, presentTimeout)
	defer cancel()
	for v := o.views.View(); !served(v, o.reports(ctx, v)); {
		select {
		case <-ctx.Done():
			return
		case <-time.After(drainInterval):
		}
	}
}

// served says whether every node that is up serves from a table as new as v.
func served(v *fsm.State, reports map[string]Report) bool {
	for _, n := range v.Nodes {
		if !gone(n.Status) && reports[n.ID].Serving < v.Changed {
			return false
		}
	}
	return true
}

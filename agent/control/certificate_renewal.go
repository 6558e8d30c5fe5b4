package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// planCertificates returns the names to order certificates for now, the actions that remove unused
// certificates, and the time until the next check.
func planCertificates(v *fsm.State, now int64) (orders []string, removals []Action, recheckIn time.Duration) {
	recheckIn = certificateInterval
	wanted := v.ACMENames(now)
	for _, name := range wanted {
		c, exists := v.Certificate(name)
		switch {
		case v.ACME.Directory == "", !exists && len(v.Certificates) >= fsm.MaxCertificates:
		case v.ACME.NextOrder(c) <= now:
			orders = append(orders, name)
		default:
			recheckIn = min(recheckIn, time.Duration(v.ACME.NextOrder(c)-now)*time.Millisecond)
		}
	}

	for _, c := range v.Certificates {
		if at := c.Pair.ExpiringAt(); c.Uploaded && at > now {
			recheckIn = min(recheckIn, time.Duration(min(at-now, recheckIn.Milliseconds()+1))*time.Millisecond)
		}

		// Keep a certificate that is still valid: the service may come back, and servers issue only
		// a few per week.
		automatic := !c.Uploaded && !c.Requested
		hasNoValidPair := c.Pair.Until <= now
		retryDue := c.RetryAt <= now
		if automatic && hasNoValidPair && retryDue && !containsSorted(wanted, c.Names[0]) {
			removals = append(removals, Action{fsm.RemoveCertificate{Names: c.Names, Reason: "no service uses this name"},
				"certificate is unused"})
		}
	}

	return previewOrdersLast(v, orders), limitActions(removals), recheckIn
}

// serverUnavailable reports whether err means that the ACME server accepts no orders for any name.
func serverUnavailable(err error) bool {
	var e interface{ ServerUnavailable() bool }
	return errors.As(err, &e) && e.ServerUnavailable()
}

// containsSorted reports whether a sorted list contains name.
func containsSorted(names []string, name string) bool {
	_, found := slices.BinarySearch(names, name)
	return found
}

// orderBackoff returns the wait after the nth consecutive failed order. Public servers allow five
// failures per name each hour, and this schedule causes at most four.
func orderBackoff(n int) time.Duration {
	delays := [...]time.Duration{time.Minute, 5 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour, 4 * time.Hour, 8 * time.Hour}
	if n > len(delays) {
		return 12 * time.Hour
	}
	return delays[max(n, 1)-1]
}

// interruptedOrderBackoff returns the wait after the nth consecutive order if the leader did not
// finish it. The next leader retries immediately, but only for the first attempts.
func interruptedOrderBackoff(n int) time.Duration {
	if n < 3 {
		return 0
	}
	return orderBackoff(n)
}

// beginOrderCommand returns the command that starts an order.
func beginOrderCommand(v *fsm.State, name string, now int64) fsm.BeginOrder {
	c, _ := v.Certificate(name)
	b := fsm.BeginOrder{Name: name, Tries: c.Tries + 1}
	if wait := interruptedOrderBackoff(b.Tries); wait > 0 {
		b.RetryAt = now + wait.Milliseconds()
	}
	return b
}

// failedOrderCommand returns the command that ends a failed order.
func failedOrderCommand(b fsm.BeginOrder, now int64, wait time.Duration, err error) fsm.EndOrder {
	return fsm.EndOrder{Name: b.Name, RetryAt: now + max(wait, orderBackoff(b.Tries)).Milliseconds(),
		Reason: fsm.ShortenReason(fmt.Sprint(err), len(b.Name)+2)}
}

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

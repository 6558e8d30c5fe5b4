package control

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"orch/fsm"
	"orch/fsm/appspec"
)

// fakeIssuer issues certificates that are valid for an hour of virtual time.
type fakeIssuer struct {
	mu     sync.Mutex
	orders map[string][]time.Time
	// approve, if not nil, is called before issuing and may fail the order.
	approve   func(ctx context.Context, name string) error
	onPresent func(token string)
}

func (i *fakeIssuer) Issue(ctx context.Context, _ fsm.ACME, name string, present Present) (p fsm.KeyPair, wait time.Duration, err error) {
	i.mu.Lock()
	if i.orders == nil {
		i.orders = map[string][]time.Time{}
	}
	i.orders[name] = append(i.orders[name], time.Now())
	i.mu.Unlock()
	if err := present(ctx, "token-"+name, "key-auth"); err != nil {
		return p, 0, err
	}
	if i.onPresent != nil {
		i.onPresent("token-" + name)
	}
	if i.approve != nil {
		if err := i.approve(ctx, name); err != nil {
			return p, 0, err
		}
	}
	return fsm.KeyPair{Chain: []byte(time.Now().String()), Key: "sealed", Issuer: "test", From: nowMillis(),
		Until: nowMillis() + time.Hour.Milliseconds()}, 0, nil
}

func (i *fakeIssuer) orderTimes(name string) []time.Time {
	i.mu.Lock()
	defer i.mu.Unlock()
	return slices.Clone(i.orders[name])
}

// putSite creates a service with the given host names.
func (c *fakeCluster) putSite(hosts ...string) {
	s := testSpec(1)
	s.Hosts = hosts
	c.mustPropose(fsm.PutService{Spec: s})
}

func (c *fakeCluster) leadWithIssuer(node string, i *fakeIssuer) (stop func()) {
	ctl := c.newControl(node)
	ctl.cfg.Issuer = i
	return runControl(c.t, ctl, true)
}

func hasValidCertificate(name string) func(*fsm.State) bool {
	return func(v *fsm.State) bool {
		c, _ := v.Certificate(name)
		return c.Pair.Until > nowMillis() && c.Token == ""
	}
}

var setACMEServer = fsm.SetACME{ACME: fsm.ACME{Directory: "https://acme.example", Key: "sealed"}, By: "alice"}

// Nothing is ordered until an ACME server is set. Then each name gets a certificate, which is
// renewed before the last third of its lifetime for as long as a service uses the name.
func TestCertificatesAreIssuedAndRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, i := newFakeCluster(t, "a", "b"), &fakeIssuer{}
		i.onPresent = func(token string) {
			if r, _ := c.Report(t.Context(), "b"); r.Serving < c.View().Changed {
				t.Errorf("b serves index %d, but %s was committed at %d", r.Serving, token, c.View().Changed)
			}
		}
		ctl := c.newControl("a")
		ctl.cfg.Issuer, ctl.cfg.Interval = i, 20*time.Second // fewer passes of the other loops in five hours
		defer runControl(t, ctl, true)()
		c.putSite("shop.example", "*.shop.example", "10.0.0.1", "www.shop.example")
		c.holdsFor(time.Minute, "no certificate is ordered", func(v *fsm.State) bool { return len(v.Certificates) == 0 })
		c.mustPropose(setACMEServer)
		c.waitUntil(10*time.Second, "a certificate for each name", func(v *fsm.State) bool {
			return len(v.Certificates) == 2 && hasValidCertificate("shop.example")(v) && hasValidCertificate("www.shop.example")(v)
		})
		c.holdsFor(5*time.Hour, "there is a certificate", func(v *fsm.State) bool { x, _ := v.Certificate("shop.example"); return x.Pair.Until > nowMillis() })
		if n := len(i.orderTimes("shop.example")); n != 8 {
			t.Errorf("got %d orders in five hours, want 8 (one every 40 minutes)", n)
		}
		c.mustPropose(fsm.PutCertificate{Names: []string{"*.shop.example"},
			Pair: fsm.KeyPair{Chain: []byte("x"), Key: "x", From: nowMillis(), Until: nowMillis() + 1e9}})
		c.putSite("www.shop.example")
		c.waitUntil(2*time.Hour, "unused certificates are removed", func(v *fsm.State) bool { return len(v.Certificates) == 1 })
	})
}

func TestNextLeaderFinishesInterruptedOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, hung := newFakeCluster(t, "a", "b"), &fakeIssuer{approve: func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() }}
		c.mustPropose(setACMEServer)
		c.putSite("shop.example")
		stop := c.leadWithIssuer("a", hung)
		c.waitUntil(10*time.Second, "the challenge is served", func(v *fsm.State) bool { x, _ := v.Certificate("shop.example"); return x.Token != "" })
		stop()
		defer c.leadWithIssuer("b", &fakeIssuer{})()
		c.waitUntil(10*time.Second, "the next leader obtains the certificate", hasValidCertificate("shop.example"))
	})
}

// Public ACME servers allow five failures per name and hour.
func TestFailedOrdersBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, i := newFakeCluster(t, "a"), &fakeIssuer{approve: func(context.Context, string) error { return errors.New("connection refused") }}
		c.mustPropose(setACMEServer)
		c.putSite("shop.example")
		lead := func() (stop func()) {
			ctl := c.newControl("a")
			ctl.cfg.Issuer, ctl.cfg.Interval = i, 20*time.Second // fewer passes of the other loops in two days
			return runControl(t, ctl, true)
		}
		stop := lead()
		for range 20 { // the backoff must survive leader changes
			time.Sleep(13 * time.Minute)
			stop()
			stop = lead()
		}
		time.Sleep(48 * time.Hour)
		stop()
		times := i.orderTimes("shop.example")
		for n := 4; n < len(times); n++ {
			if times[n].Sub(times[n-4]) < time.Hour {
				t.Errorf("five orders within an hour: %s", times[n-4:n+1])
			}
		}
		if x, _ := c.View().Certificate("shop.example"); x.Reason != "connection refused" || len(times) < 8 || len(times) > 14 {
			t.Errorf("got %d orders and certificate %+v, want 8 to 14 orders and the last error as reason", len(times), x)
		}
		i.approve = nil
		defer c.leadWithIssuer("a", i)()
		c.mustPropose(fsm.RequestCertificate{Name: "shop.example", By: "alice"})
		c.waitUntil(10*time.Second, "a manual request skips the backoff", hasValidCertificate("shop.example"))
	})
}

// In any state, only certificates that are wanted and due are ordered, and no valid or uploaded
// certificate is removed.
func TestCertificatePlanOrdersOnlyWhatIsDue(t *testing.T) {
	names := []string{"a.example", "b.example", "c.b.example", "*.example", "*.b.example"}
	rapid.Check(t, func(t *rapid.T) {
		w := &randomState{t: t, s: &fsm.State{}, now: 1e12}
		_ = w.apply(fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
		for range rapid.IntRange(0, 40).Draw(t, "history") {
			w.now += rapid.Int64Range(0, 1e6).Draw(t, "ms")
			name := rapid.SampledFrom(names).Draw(t, "name")
			pair := fsm.KeyPair{Chain: []byte{byte(w.index)}, Key: "k", From: w.now,
				Until: w.now + rapid.Int64Range(1, 5e6).Draw(t, "life")}
			_ = w.apply(rapid.SampledFrom([]fsm.Command{
				setACMEServer, fsm.SetACME{By: "bob"}, fsm.PutService{Spec: appspec.Spec{Name: "s" + name[:1], Image: "x", Hosts: []string{name}}.WithDefaults()},
				fsm.RemoveService{Name: "s" + name[:1]},
				fsm.RequestCertificate{Name: name}, fsm.PutCertificate{Names: []string{name}, Pair: pair},
				fsm.RemoveCertificate{Names: []string{name}},
				beginOrderCommand(w.s, name, w.now), fsm.EndOrder{Name: name, Pair: pair},
				failedOrderCommand(beginOrderCommand(w.s, name, w.now), w.now, 0, errors.New("no")),
			}).Draw(t, "command"))
		}
		orders, removals, recheckIn := planCertificates(w.s, w.now)
		if recheckIn <= 0 || recheckIn > certificateInterval || !slices.IsSorted(orders) || w.s.ACME.Directory == "" && len(orders) > 0 {
			t.Fatalf("invalid plan: orders = %q, next check in %s", orders, recheckIn)
		}
		for _, name := range orders {
			c, _ := w.s.Certificate(name)
			if p := c.ACMEPair(); c.Uploaded && w.now < c.Pair.ExpiringAt() || c.RetryAt > w.now || name[0] == '*' && p.Until == 0 ||
				c.RetryAt != fsm.RetryNow && p.Until-w.now > (p.Until-p.From)/3+1 {
				t.Fatalf("%s is ordered at %d: %+v", name, w.now, c)
			}
			_ = w.apply(fsm.EndOrder{Name: name, Pair: fsm.KeyPair{Chain: []byte("new"), Key: "k", From: w.now, Until: w.now + 1e6}})
			if err := w.apply(beginOrderCommand(w.s, name, w.now)); err != nil {
				t.Fatalf("cannot order %s: %v", name, err)
			}
			_ = w.apply(fsm.EndOrder{Name: name, Pair: fsm.KeyPair{Chain: []byte("newer"), Key: "k", From: w.now, Until: w.now + 1e6}})
		}
		for _, a := range removals {
			if c, _ := w.s.Certificate(a.Command.(fsm.RemoveCertificate).Names...); c.Uploaded || c.Requested || c.Pair.Until > w.now {
				t.Fatalf("plan removes %+v, which must be kept", c)
			}
			if err := w.apply(a.Command); err != nil {
				t.Fatal(err)
			}
		}
		if orders, removals, _ := planCertificates(w.s, w.now); len(orders)+len(removals) > 0 {
			t.Fatalf("second plan = %q %v, want none", orders, removals)
		}
	})
}

func TestExpiringOwnCertificateIsReplacedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, i := newFakeCluster(t, "a"), &fakeIssuer{}
		c.mustPropose(setACMEServer)
		uploaded := fsm.KeyPair{Chain: []byte("own"), Key: "own", From: nowMillis(), Until: nowMillis() + (8 * time.Minute).Milliseconds()}
		c.mustPropose(fsm.PutCertificate{Names: []string{"shop.example"}, Pair: uploaded})
		c.putSite("shop.example")
		start := time.Now()
		defer c.leadWithIssuer("a", i)()
		c.holdsFor(10*time.Minute, "there is a valid certificate", func(v *fsm.State) bool {
			x, _ := v.Certificate("shop.example")
			return max(x.Pair.Until, x.Fallback.Until) > nowMillis()
		})
		if times := i.orderTimes("shop.example"); len(times) != 1 || times[0].Sub(start) < 6*time.Minute {
			t.Errorf("orders at %v, want one, six minutes after %v", times, start)
		}
	})
}

type unavailableError struct{}

func (unavailableError) Error() string           { return "down for maintenance" }
func (unavailableError) ServerUnavailable() bool { return true }

// unavailableIssuer fails each order with a Retry-After of ten minutes.
type unavailableIssuer struct{ orders atomic.Int32 }

func (i *unavailableIssuer) Issue(context.Context, fsm.ACME, string, Present) (fsm.KeyPair, time.Duration, error) {
	i.orders.Add(1)
	return fsm.KeyPair{}, 10 * time.Minute, unavailableError{}
}

func TestRetryAfterPausesAllNamesUnderTheNextLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, down, up := newFakeCluster(t, "a", "b"), &unavailableIssuer{}, &fakeIssuer{}
		c.mustPropose(setACMEServer)
		c.putSite("first.example")
		leader := c.newControl("a")
		leader.cfg.Issuer = down
		start, stop := time.Now(), runControl(t, leader, true)
		c.waitUntil(10*time.Second, "the order fails", func(v *fsm.State) bool { x, _ := v.Certificate("first.example"); return x.Reason != "" })
		stop()
		c.putSite("first.example", "second.example")
		defer c.leadWithIssuer("b", up)()
		time.Sleep(11 * time.Minute)
		for _, name := range []string{"first.example", "second.example"} {
			if times := up.orderTimes(name); len(times) != 1 || times[0].Sub(start) < 10*time.Minute {
				t.Errorf("%s: orders at %v, want one, ten minutes after %v", name, times, start)
			}
		}
		if n := down.orders.Load(); n != 1 {
			t.Errorf("the unavailable server got %d orders, want 1", n)
		}
	})
}

package control

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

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

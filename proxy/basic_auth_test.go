package proxy

import (
	"context"
	"encoding/base64"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"
)

func adminWithPassword(t *testing.T, password string) map[string]string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return map[string]string{"admin": string(hash)}
}

func basicCredentials(userAndPassword string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(userAndPassword))
}

// newBusyHashQueue returns a queue whose only slot is taken until the test receives from running.
func newBusyHashQueue() *hashQueue {
	q := newHashQueue()
	q.running = make(chan struct{}, 1)
	q.running <- struct{}{}
	return q
}

func alwaysNeeded() bool { return true }

func TestOnlyVerifiedPasswordsSkipTheHashQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newBasicAuth("s", adminWithPassword(t, "ri:ght"))
		for _, c := range []struct {
			credentials string
			idle, busy  error
		}{
			{"admin:ri:ght", nil, nil},
			{"admin:wrong", a.challenge, errHashingBusy},
			{"other:ri:ght", a.challenge, errHashingBusy},
			{"admin", a.challenge, a.challenge},
		} {
			idle := a.check(t.Context(), newHashQueue(), clientKey{}, basicCredentials(c.credentials))
			busy := a.check(t.Context(), newBusyHashQueue(), clientKey{}, basicCredentials(c.credentials))
			if idle != c.idle || busy != c.busy {
				t.Errorf("%s: got %v, then %v with a busy queue; want %v, then %v", c.credentials, idle, busy, c.idle, c.busy)
			}
		}
		if err := a.check(t.Context(), newBusyHashQueue(), clientKey{}, basicCredentials("admin:ri:ght")); err != nil {
			t.Errorf("after wrong passwords: %v, want the right one to stay cached", err)
		}
	})
}

func TestInvalidHashMatchesNoPassword(t *testing.T) {
	a := newBasicAuth("s", map[string]string{"admin": ""})
	if err := a.check(t.Context(), newHashQueue(), clientKey{}, basicCredentials("admin:")); err != a.challenge {
		t.Errorf("check = %v, want a challenge", err)
	}
}

func TestHashQueueLimitsWaitersAndTheirWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newBusyHashQueue()
		expect := func(ctx context.Context, want error, wait time.Duration) {
			start := time.Now()
			err := q.run(ctx, clientKey{}, alwaysNeeded, func() { t.Error("hashed without a free slot") })
			if waited := time.Since(start); err != want || waited != wait {
				t.Errorf("run = %v after %v, want %v after %v", err, waited, want, wait)
			}
		}
		var waiters sync.WaitGroup
		for range maxHashWaiters {
			waiters.Go(func() { expect(t.Context(), errHashingBusy, maxHashWait) })
		}
		synctest.Wait()
		expect(t.Context(), errHashingBusy, 0)
		waiters.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		expect(ctx, errClientGone, time.Second)
	})
}

func TestHashQueueIsFairAndSkipsNeedlessHashes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newBusyHashQueue()
		var flooder, browser clientKey
		for q.shardOf(browser) == q.shardOf(flooder) {
			browser[0]++
		}
		var order []string
		for range 3 {
			go q.run(t.Context(), flooder, alwaysNeeded, func() { order = append(order, "flooder") })
		}
		synctest.Wait()
		verified := false
		for range 3 {
			go q.run(t.Context(), browser, func() bool { return !verified }, func() { order, verified = append(order, "browser"), true })
		}
		synctest.Wait()
		<-q.running
		synctest.Wait()
		if want := []string{"flooder", "browser", "flooder", "flooder"}; !slices.Equal(order, want) {
			t.Errorf("hashes = %v, want %v", order, want)
		}
	})
}

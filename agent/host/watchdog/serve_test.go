package watchdog

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"
)

var discard = slog.New(slog.DiscardHandler)

// fakeEngine has containers that all use the same volume and ignore their stop signal.
type fakeEngine struct {
	mu         sync.Mutex
	containers []Container
	terminated []string
	down       bool
}

func (e *fakeEngine) Find(context.Context, Users) ([]Container, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.down {
		return nil, errors.New("engine unavailable")
	}
	return slices.Clone(e.containers), nil
}

func (e *fakeEngine) Signal(_ context.Context, id string, s Signal) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch i := slices.IndexFunc(e.containers, func(c Container) bool { return c.ID == id }); {
	case i < 0:
	case s == Resume:
		e.containers[i].Paused = false
	case s == Terminate:
		e.terminated = append(e.terminated, id)
	default:
		e.containers = slices.Delete(e.containers, i, i+1)
	}
	return nil
}

// steppedWatcher is a watcher whose clock the test advances, and the client that gives it orders.
type steppedWatcher struct {
	*watcher
	t      *testing.T
	fake   *fakeEngine
	client *Client
	clock  Instant
}

func newSteppedWatcher(t *testing.T, o orders, containers ...Container) *steppedWatcher {
	s := &steppedWatcher{t: t, fake: &fakeEngine{containers: containers}}
	dir := filepath.Join(t.TempDir(), "watchdog")
	s.watcher = &watcher{dir: dir, engine: s.fake, now: func() Instant { return s.clock }, log: discard}
	s.client = Open(Config{Dir: dir, Engine: s.fake, Logger: discard})
	t.Cleanup(s.client.Close)
	s.order(o)
	return s
}

func (s *steppedWatcher) order(o orders) {
	s.t.Helper()
	if err := s.client.change(func(next *orders) { *next = o }); err != nil {
		s.t.Fatal(err)
	}
}

// runUntil runs the passes up to and including the one at that time.
func (s *steppedWatcher) runUntil(end time.Duration) {
	for s.clock < Instant(end) {
		s.clock = s.clock.Add(tick)
		s.refresh()
		s.pass(s.t.Context())
	}
}

func (s *steppedWatcher) want(when string, terminated []string, left ...Container) {
	s.t.Helper()
	if !slices.Equal(s.fake.terminated, terminated) || !slices.Equal(s.fake.containers, left) {
		s.t.Fatalf("%s: terminated %v with %v left, want %v with %v left", when, s.fake.terminated, s.fake.containers, terminated, left)
	}
}

func leaseUntil(expires time.Duration) orders {
	return orders{Leases: map[string]Lease{"data": {Expires: Instant(expires), Grace: 5 * time.Second, Reason: "expired"}}}
}

var db = Container{ID: "db"}

func TestExpiredLeaseStopsAndThenKills(t *testing.T) {
	for _, daemon := range []string{"hangs", "dies", "dies and loses its directory"} {
		t.Run(daemon, func(t *testing.T) {
			s := newSteppedWatcher(t, leaseUntil(time.Minute), db)
			s.runUntil(time.Second)
			if daemon != "hangs" {
				s.client.Close()
			}
			terminated := []string{"db"}
			if daemon == "dies and loses its directory" {
				os.RemoveAll(s.dir)
				terminated = nil // without a record, the exit could pass for a success
			}
			s.runUntil(time.Minute - tick)
			if s.want("before the expiry", nil, db); s.isDone() {
				t.Fatal("the watchdog exits while a container runs")
			}
			s.runUntil(time.Minute)
			s.want("at the expiry", terminated, db)
			s.runUntil(65*time.Second - tick)
			s.want("in the grace period", terminated, db)
			s.runUntil(65 * time.Second)
			s.want("after the grace period", terminated)
			if got := s.client.StopReason("db"); terminated != nil && got != "expired" {
				t.Errorf("StopReason = %q, want the lease's reason", got)
			}

			s.fake.containers = []Container{{ID: "late"}}
			s.runUntil(65*time.Second + recheckInterval)
			s.want("after a start that was in progress", terminated)
			if s.runUntil(67*time.Second + linger); s.isDone() != (daemon != "hangs") {
				t.Errorf("isDone = %t, want the watchdog to stay only for an orchd that may still start containers", s.isDone())
			}
		})
	}
}

func TestRenewedLeaseStopsNothing(t *testing.T) {
	s := newSteppedWatcher(t, leaseUntil(10*time.Second), db)
	s.runUntil(9 * time.Second)
	s.order(leaseUntil(19 * time.Second))
	s.runUntil(18 * time.Second)
	s.want("after a renewal", nil, db)
	s.order(orders{})
	s.runUntil(30 * time.Second)
	if s.want("without a lease", nil, db); !s.isDone() {
		t.Error("the watchdog stays without orders")
	}
}

func TestWatchdogWaitsForTheEngine(t *testing.T) {
	s := newSteppedWatcher(t, leaseUntil(time.Second), db)
	s.client.Close()
	s.fake.down = true
	if s.runUntil(2 * linger); s.isDone() {
		t.Fatal("the watchdog exits without knowing whether containers run")
	}
	s.fake.down = false
	s.runUntil(2*linger + tick)
	s.want("when the engine is back", nil)
}

func TestFreezeEndsAtItsDeadlineOrWithTheDaemon(t *testing.T) {
	ours, foreign := Container{ID: "db", Paused: true}, Container{ID: "paused by a user", Paused: true}
	o := orders{Freezes: map[string]freeze{"f": {IDs: []string{"db"}, Deadline: Instant(10 * time.Second)}}}
	hung := newSteppedWatcher(t, o, ours, foreign)
	hung.runUntil(10*time.Second - tick)
	hung.want("before the deadline", nil, ours, foreign)
	hung.runUntil(10 * time.Second)
	hung.want("at the deadline", nil, db, foreign)

	dead := newSteppedWatcher(t, o, ours, foreign)
	dead.client.Close()
	dead.runUntil(tick)
	dead.want("after orchd died", nil, db, foreign)
}

package watchdog

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowEngine has one container for each directory, and takes a second to signal it. Docker's kill
// also returns only when the container has exited.
type slowEngine struct{ signals atomic.Int32 }

func (*slowEngine) Find(_ context.Context, u Users) ([]Container, error) {
	return []Container{{ID: u.Dirs[0], Paused: true}}, nil
}

func (e *slowEngine) Signal(context.Context, string, Signal) error {
	time.Sleep(time.Second)
	e.signals.Add(1)
	return nil
}

// The leases of a node expire together, and the leader does not wait longer if there are many.
func TestOrdersDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const volumes = 20
		o := orders{Leases: map[string]Lease{}, Freezes: map[string]freeze{"f": {Users: Users{Dirs: []string{"paused"}}, IDs: []string{"paused"}}}}
		for i := range volumes {
			o.Leases[fmt.Sprint(i)] = Lease{Users: Users{Dirs: []string{fmt.Sprint(i)}}}
		}
		s, engine, began := newSteppedWatcher(t, o), &slowEngine{}, time.Now()
		s.engine = engine
		s.runUntil(tick)
		if took, signals := time.Since(began), engine.signals.Load(); took != time.Second || signals != volumes+1 {
			t.Errorf("%d signals took %s, want %d in 1s", signals, took, volumes+1)
		}
	})
}

func TestUserOfSeveralVolumesGetsOneStopSignal(t *testing.T) {
	o := orders{Leases: map[string]Lease{}}
	for i := range 20 {
		o.Leases[fmt.Sprint(i)] = Lease{Grace: time.Minute, Reason: "expired"}
	}
	s := newSteppedWatcher(t, o, db)
	s.runUntil(tick)
	s.want("at the expiry", []string{"db"}, db)
}

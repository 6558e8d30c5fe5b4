package runner_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

// fakeGuard is the Pauser and Watchdog of a test node, whose containers all mount the volume data.
// The engine's mutex guards its fields.
type fakeGuard struct {
	*fakeEngine
	unavailable, noLease error
	watched              int // freezes that the watchdog still has to end
	failingPauses        int // how many of the next pauses fail
	stopReasons          map[string]string
}

func (g *fakeGuard) VolumeUsers(ctx context.Context, labels map[string]string, _ []string) (users []runner.VolumeUser, err error) {
	list, err := g.List(ctx, labels)
	for _, c := range list {
		if holdsPort(c) {
			users = append(users, runner.VolumeUser{ID: c.ID, Name: c.Name, Paused: c.State == "paused"})
		}
	}
	return users, err
}

func (g *fakeGuard) changeState(id, state, event string) (err error) {
	g.locked(func() {
		if c := g.containers[id]; c == nil || !holdsPort(c.Container) {
			err = errors.New("not running")
		} else {
			c.State = state
			g.publish(c, event)
		}
	})
	return err
}

func (g *fakeGuard) Pause(_ context.Context, id string) error {
	fails := false
	g.locked(func() { fails, g.failingPauses = g.failingPauses > 0, g.failingPauses-1 })
	if fails {
		return errors.New("unable to freeze")
	}
	return g.changeState(id, "paused", "pause")
}

func (g *fakeGuard) Resume(_ context.Context, id string) error {
	return g.changeState(id, "running", "unpause")
}

func (g *fakeGuard) WatchFreeze(context.Context, map[string]string, []string, []string, time.Time) (func(bool), error) {
	if g.unavailable != nil {
		return nil, g.unavailable
	}
	g.locked(func() { g.watched++ })
	return func(bool) { g.locked(func() { g.watched-- }) }, nil
}

func (g *fakeGuard) CheckLease(string) (err error) {
	g.locked(func() { err = g.noLease })
	return err
}

func (g *fakeGuard) StopReason(id string) (reason string) {
	g.locked(func() { reason = g.stopReasons[id] })
	return reason
}

func (g *fakeGuard) ForgetStop(id string) error {
	g.locked(func() { delete(g.stopReasons, id) })
	return nil
}

func (g *fakeGuard) container(name string) (c runner.Container) {
	g.locked(func() {
		if found := g.find(name); found != nil {
			c = found.Container
		}
	})
	return c
}

// withGuardedRow runs f on a node on which acts/1 is running.
func withGuardedRow(t *testing.T, f func(h *testNode, g *fakeGuard)) {
	withTestNode(t, func(h *testNode) {
		g := &fakeGuard{fakeEngine: h.engine, stopReasons: map[string]string{}}
		h.edit = func(c *runner.Config) { c.Pauser, c.Watchdog = g, g }
		h.start()
		h.place(1, "n1", 8001)
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		f(h, g)
	})
}

func (tn *testNode) freezeData(limit time.Duration) (func() error, error) {
	return tn.runner.FreezeVolumes(tn.t.Context(), []string{"data"}, time.Now().Add(limit))
}

func (tn *testNode) mustFreeze() func() error {
	tn.t.Helper()
	thaw, err := tn.freezeData(time.Minute)
	if err != nil {
		tn.t.Fatal(err)
	}
	return thaw
}

func (tn *testNode) wantState(g *fakeGuard, number int, want string) {
	tn.t.Helper()
	if got := g.container(tn.containerName(number)).State; got != want {
		tn.t.Fatalf("container %d is %q, want %q", number, got, want)
	}
}

func TestFreezeDefersStartsAndStops(t *testing.T) {
	withGuardedRow(t, func(h *testNode, g *fakeGuard) {
		began, thaw, reports := time.Now(), h.mustFreeze(), h.reports()
		name := h.containerName(1)
		h.place(2, "n1", 8002)
		h.apply(fsm.Drain{Row: h.row(1).Row(), Reason: "test"})
		h.apply(fsm.Stop{Row: h.row(1).Row(), Reason: "test"})
		h.advance(40 * time.Second)
		h.wantState(g, 1, "paused")
		h.wantState(g, 2, "")
		if h.reports() != reports || g.watched != 1 {
			t.Errorf("%d reports and %d watched freezes, want 0 and 1", h.reports()-reports, g.watched)
		}
		if err := errors.Join(thaw(), thaw()); err != nil || g.watched != 0 {
			t.Fatalf("thaw = %v with %d watched freezes, want neither", err, g.watched)
		}
		h.advance(soon)
		h.wantContainers(h.containerName(2) + "=running")
		h.wantRow(2, fsm.Running, "")
		if h.logs.count("container killed") > 0 {
			t.Error("the frozen container was killed, want a graceful stop")
		}
		if !h.runner.FrozenSince(name, began) || h.runner.FrozenSince(name, time.Now()) {
			t.Error("FrozenSince must be true only for times before the thaw")
		}
	})
}

func TestFreezeRetriesFailedPause(t *testing.T) {
	withGuardedRow(t, func(h *testNode, g *fakeGuard) {
		g.locked(func() { g.failingPauses = 2 })
		thaw := h.mustFreeze()
		h.wantState(g, 1, "paused")
		if err := thaw(); err != nil {
			t.Fatal(err)
		}
		g.locked(func() { g.failingPauses = 1000 })
		if _, err := h.freezeData(time.Minute); err == nil || !strings.Contains(err.Error(), "unable to freeze") || g.watched != 0 {
			t.Errorf("freeze = %v with %d watched freezes, want the engine's error and none", err, g.watched)
		}
		h.wantState(g, 1, "running")
	})
}

func TestFreezeWaitsForStartsAndStopsInProgress(t *testing.T) {
	withGuardedRow(t, func(h *testNode, g *fakeGuard) {
		stopping, starting := h.containerName(1), runner.Name(clusterID, fsm.Container{Service: "acts", Number: 2, Generation: 1})
		h.engine.locked(func() {
			h.engine.ignoresStop[stopping], h.engine.startDelay[starting] = true, 5*time.Second
		})
		h.place(2, "n1", 8002)
		h.apply(fsm.Drain{Row: h.row(1).Row(), Reason: "test"})
		h.apply(fsm.Stop{Row: h.row(1).Row(), Reason: "test"})
		h.advance(soon)
		for _, busy := range []string{starting, stopping} { // the start takes 5 s, and the stop 10 s
			if _, err := h.freezeData(4 * time.Second); err == nil || !strings.Contains(err.Error(), busy) {
				t.Fatalf("FreezeVolumes = %v, want it to name %s", err, busy)
			}
		}
		thaw := h.mustFreeze()
		h.wantContainers(starting + "=paused")
		if err := thaw(); err != nil {
			t.Error(err)
		}
	})
}

func TestThawFailsIfTheFreezeWasBroken(t *testing.T) {
	for want, disturb := range map[string]func(h *testNode, g *fakeGuard, c runner.Container){
		"resumed at the deadline": func(h *testNode, g *fakeGuard, _ runner.Container) {
			h.advance(time.Minute)
			h.wantState(g, 1, "running")
		},
		"exited during the copy": func(_ *testNode, g *fakeGuard, c runner.Container) { g.crash(c.Name, 137, "") },
		"ran during the copy": func(h *testNode, g *fakeGuard, c runner.Container) {
			g.Resume(h.t.Context(), c.ID)
			g.Pause(h.t.Context(), c.ID)
		},
		"stranger ran during": func(_ *testNode, g *fakeGuard, _ runner.Container) {
			g.addExternal(runner.Container{Name: "stranger", State: "running", Labels: map[string]string{runner.LabelCluster: clusterID}})
		},
	} {
		withGuardedRow(t, func(h *testNode, g *fakeGuard) {
			thaw := h.mustFreeze()
			h.advance(soon)
			disturb(h, g, g.container(h.containerName(1)))
			h.advance(soon)
			if err := thaw(); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("thaw = %v, want %q", err, want)
			}
			if g.container(h.containerName(1)).State == "paused" {
				t.Errorf("%s: the container is still paused", want)
			}
		})
	}
}

func TestNoFreezeWithoutAWatchdog(t *testing.T) {
	withGuardedRow(t, func(h *testNode, g *fakeGuard) {
		g.unavailable = errors.New("no watchdog")
		if _, err := h.freezeData(time.Minute); !errors.Is(err, g.unavailable) {
			t.Fatalf("FreezeVolumes = %v, want the watchdog's error", err)
		}
		h.wantState(g, 1, "running")
		h.place(2, "n1", 8002)
		h.advance(soon)
		h.wantRow(2, fsm.Running, "")
	})
}

func TestNothingStartsWithoutALease(t *testing.T) {
	withGuardedRow(t, func(h *testNode, g *fakeGuard) {
		setLeaderless := func(on bool) {
			h.setLeader(!on)
			h.mu.Lock()
			defer h.mu.Unlock()
			h.leaderless = on
		}
		setLeaderless(true)
		c, noLease := g.container(h.containerName(1)), errors.New("no lease")
		g.locked(func() { g.noLease, g.stopReasons[c.ID] = noLease, "the lease expired" })
		g.crash(c.Name, 0, "")
		h.advance(time.Minute)
		_, err := h.runner.RunOneOff(t.Context(), h.row(1), runner.OneOffCommand{Words: []string{"sh"}}, func(runner.Spec) (int, error) {
			t.Error("a one-off container was started")
			return 0, nil
		})
		if err == nil || err.Error() != "no lease" {
			t.Errorf("RunOneOff = %v, want the lease's error", err)
		}

		setLeaderless(false)
		h.advance(5 * time.Second)
		h.wantRow(1, fsm.Stopped, "exited: the lease expired")
		h.relaunch(1, "n1", 8001)
		h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
		h.apply(fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: "acts:1", Before: []string{"migrate"},
			Private: true,
			Volumes: []appspec.Volume{{Name: "orders", Target: "/data", Scope: appspec.ScopeNode}}}.WithDefaults()})
		h.apply(fsm.BeginTask{Service: "shop", Build: 1, Node: "n1"})
		h.advance(time.Minute)
		if h.starts() != 1 {
			t.Fatalf("%d starts, want only the one before the lease expired", h.starts())
		}
		g.locked(func() { g.noLease = nil })
		h.advance(5 * time.Second)
		h.wantRow(1, fsm.Running, "")
		if len(taskContainers(h)) != 1 {
			t.Errorf("the before command is %+v, want it to have waited for the lease", h.task())
		}
	})
}

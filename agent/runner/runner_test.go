package runner_test

import (
	"slices"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestWorkerStartsOnlyItsOwnRows(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.place(2, "n2", 8001)
		h.start()
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		h.wantRow(2, fsm.Pending, "")
		h.wantContainers(h.containerName(1) + "=running")
		if r := h.row(1); r.LocalAddr == "" {
			t.Error("the bridge address was not reported")
		}
		if !h.runner.Ready() {
			t.Error("not ready after the first pass")
		}
		h.place(3, "n1", 8002) // the change notification alone must trigger the start
		h.advance(soon)
		h.wantRow(3, fsm.Running, "")
		n := h.reports()
		h.advance(time.Minute)
		if h.reports() != n || h.engine.starts != 2 {
			t.Errorf("at rest: %d reports more, %d starts", h.reports()-n, h.engine.starts)
		}
	})
}

func TestExitIsReportedAndNotRestarted(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.crash(h.containerName(1), 137, "out of memory")
		h.advance(soon)
		h.wantRow(1, fsm.Stopped, "exit code 137: out of memory")
		h.advance(time.Minute)
		h.wantContainers(h.containerName(1) + "=exited")
		if h.engine.starts != 1 {
			t.Errorf("got %d starts, want 1: an exited generation is never restarted", h.engine.starts)
		}
		h.engine.setState(h.containerName(1), "running") // a manual docker start
		h.advance(soon)
		h.wantContainers()
	})
}

// The node restarts the same generation with backoff, and reports it once there is a leader.
func TestExitWithoutLeaderIsRestartedLocally(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.place(2, "n1", 8001)
		h.start()
		h.advance(soon)
		h.apply(fsm.Drain{Row: h.row(2).Row(), Deadline: 1 << 60})
		setLeaderless := func(on bool) { h.setLeader(!on); h.mu.Lock(); h.leaderless = on; h.mu.Unlock() }
		setLeaderless(true)
		h.engine.crash(h.containerName(1), 137, "out of memory")
		h.engine.crash(h.containerName(2), 0, "")
		h.advance(3 * time.Second)
		h.wantContainers(h.containerName(1)+"=running", h.containerName(2)+"=exited") // the draining container is not restarted
		if h.starts() != 3 || len(h.localRestartAddrs()) != 1 {
			t.Errorf("%d starts, moved %q", h.starts(), h.localRestartAddrs())
		}
		h.engine.forceRemove(h.containerName(1)) // removed externally
		h.advance(5 * time.Second)
		h.wantContainers(h.containerName(1)+"=running", h.containerName(2)+"=exited")
		before := h.starts()
		for range 600 { // it keeps crashing
			h.engine.crash(h.containerName(1), 1, "")
			h.advance(time.Second)
		}
		if n := h.starts() - before; n < 8 || n > 20 {
			t.Errorf("got %d starts in ten minutes of crashes, want 8 to 20", n)
		}
		h.advance(2 * time.Minute)
		setLeaderless(false)
		h.advance(5 * time.Second)
		h.wantRow(1, fsm.Running, "")
		if r := h.row(1); r.Generation != 1 || r.LocalAddr != h.localRestartAddrs()[len(h.localRestartAddrs())-1] {
			t.Errorf("%+v, moved to %s", r, h.localRestartAddrs())
		}
		h.wantContainers(h.containerName(1) + "=running")
	})
}

// Docker sends the die event before listings show the exit, and before the port is free.
func TestDieEventIsReportedBeforeListing(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.locked(func() { h.engine.linger = 300 * time.Millisecond })
		h.engine.crash(h.containerName(1), 137, "out of memory")
		h.advance(20 * time.Millisecond)
		h.wantRow(1, fsm.Stopped, "exit code 137: out of memory")
		h.relaunch(1, "n1", 8000)
		h.advance(400 * time.Millisecond)
		h.wantRow(1, fsm.Running, "")
		h.wantContainers(h.containerName(1) + "=running")
		if n := h.logs.count("is in use"); n != 0 {
			t.Errorf("its own port was reported as in use %d times", n)
		}
	})
}

func TestExitWithUnknownCodeIsReported(t *testing.T) {
	for _, linger := range []time.Duration{0, 300 * time.Millisecond} {
		withTestNode(t, func(h *testNode) {
			h.place(1, "n1", 8000)
			h.start()
			h.advance(soon)
			h.engine.locked(func() { h.engine.linger = linger })
			h.engine.crash(h.containerName(1), -1, "")
			h.advance(soon)
			h.wantRow(1, fsm.Stopped, "exited")
		})
	}
}

// An event overrides listings only briefly. A container that was restarted manually without an
// event is then killed, because its exit was already reported.
func TestEventOverridesListingOnlyBriefly(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.locked(func() {
			h.engine.publish(h.engine.find(h.containerName(1)), "die")
			h.engine.dropEvents = true
		})
		h.advance(soon)
		h.wantRow(1, fsm.Stopped, "")
		h.wantContainers(h.containerName(1) + "=running")
		h.advance(4 * time.Second)
		h.wantContainers()
	})
}

// An old event, which a reopened stream may repeat, changes nothing. Neither does a die event that
// is followed by a start.
func TestOldEventsChangeNothing(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		name := h.containerName(1)
		h.engine.locked(func() {
			h.engine.eventSkew = -2 * time.Second
			h.engine.publish(h.engine.find(name), "die")
			h.engine.eventSkew, h.engine.dropEvents = 0, false
			h.engine.listDelay = 50 * time.Millisecond
			h.engine.publish(h.engine.find(name), "pause") // begins a slow listing
		})
		h.advance(20 * time.Millisecond)
		h.engine.locked(func() {
			h.engine.publish(h.engine.find(name), "die")
			h.engine.publish(h.engine.find(name), "start")
		})
		h.advance(5 * time.Second)
		h.wantRow(1, fsm.Running, "")
		h.wantContainers(name + "=running")
	})
}

func TestRelaunchOnTheSamePort(t *testing.T) {
	for _, state := range []string{"running", "paused", "exited", "removing"} {
		withTestNode(t, func(h *testNode) {
			h.place(1, "n1", 8000)
			h.start()
			h.advance(soon)
			if state != "running" {
				h.engine.setState(h.containerName(1), state)
				h.advance(soon)
			}
			if got := h.row(1).Observed; state == "paused" && got != fsm.Running {
				t.Fatalf("paused was reported as %s, want it left to the health check", got)
			}
			h.relaunch(1, "n1", 8000)
			h.advance(soon)
			h.wantRow(1, fsm.Running, "")
			h.wantContainers(h.containerName(1) + "=running")
			if n := h.logs.count("WARN"); n != 0 {
				t.Errorf("%s: %d warnings", state, n)
			}
		})
	}
}

// The image's other ports are reported with the start, to help diagnose a failing health check.
func TestOtherExposedPortsAreReported(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.engine.exposes = "80, 443"
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.wantRow(1, fsm.Running, "the image exposes port 80, 443")
	})
}

func TestExternalRemovalIsReported(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.locked(func() { delete(h.engine.containers, h.engine.find(h.containerName(1)).ID) }) // without an event
		h.advance(3 * time.Second)
		h.wantRow(1, fsm.Stopped, "removed externally")
		h.wantContainers()
	})
}

func TestLostEventDelaysReportByOneInterval(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.locked(func() { h.engine.dropEvents = true })
		h.engine.crash(h.containerName(1), 1, "")
		h.advance(runner.DefaultInterval + soon)
		h.wantRow(1, fsm.Stopped, "exit code 1")
	})
}

func TestEventStormIsRateLimited(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		before, reports := h.engine.lists, h.reports()
		for range 1000 {
			for range 20 {
				h.engine.locked(func() { h.engine.publish(h.engine.find(h.containerName(1)), "exec") })
			}
			h.advance(time.Millisecond)
		}
		if n := h.engine.lists - before; n > 110 {
			t.Errorf("20,000 events in a second caused %d listings", n)
		}
		if h.reports() != reports || h.engine.starts != 1 {
			t.Error("events alone changed something")
		}
	})
}

func TestSlowRowDelaysNoOther(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		for n := range 4 {
			h.place(n+1, "n1", 8000+n)
		}
		h.engine.locked(func() { h.engine.startDelay[h.containerName(1)] = 20 * time.Second })
		h.engine.locked(func() { h.engine.ignoresStop[h.containerName(2)] = true })
		h.start()
		h.advance(soon)
		h.apply(fsm.Drain{Row: h.row(2).Row()})
		h.apply(fsm.Stop{Row: h.row(2).Row()})
		h.advance(soon)
		h.engine.crash(h.containerName(3), 1, "")
		h.advance(soon)
		h.wantRow(3, fsm.Stopped, "exit code 1")
		h.relaunch(3, "n1", 8002)
		h.advance(soon)
		h.wantRow(3, fsm.Running, "")
		h.wantRow(1, fsm.Pending, "")
		h.advance(time.Second)
		h.wantRow(1, fsm.Starting, "") // slow enough to be reported
		h.advance(20 * time.Second)
		h.wantRow(1, fsm.Running, "")
		if !h.rowRemoved(2) {
			t.Error("acts/2 was not stopped")
		}
	})
}

func TestNewGenerationCancelsSlowStart(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.engine.locked(func() { h.engine.startDelay[h.containerName(1)] = 25 * time.Second })
		h.start()
		h.advance(soon)
		h.relaunch(1, "n1", 8000)
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		h.wantContainers(h.containerName(1) + "=running")
		if n := h.logs.count("WARN"); n != 0 {
			t.Errorf("%d warnings", n)
		}
	})
}

func TestDrainKeepsContainerAndStopIsGraceful(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		name := h.containerName(1)
		h.engine.locked(func() { h.engine.ignoresStop[name] = true })
		h.apply(fsm.Drain{Row: h.row(1).Row()})
		h.advance(time.Minute)
		h.wantContainers(name + "=running")
		h.apply(fsm.Stop{Row: h.row(1).Row()})
		h.advance(9 * time.Second) // of a grace of 10 s
		h.wantContainers(name + "=running")
		h.wantRow(1, fsm.Running, "")
		h.advance(2 * time.Second)
		h.wantContainers()
		if !h.rowRemoved(1) {
			t.Error("the row is still there")
		}
	})
}

func TestStopOfPausedAndExitedContainers(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.place(2, "n1", 8001)
		h.place(3, "n1", 8002)
		h.engine.locked(func() { h.engine.startDelay[h.containerName(3)] = 25 * time.Second })
		h.start()
		h.advance(soon)
		h.engine.setState(h.containerName(1), "paused")
		h.apply(fsm.Drain{Row: h.row(2).Row()})
		h.engine.crash(h.containerName(2), 0, "")
		for _, n := range []int{1, 3} {
			h.apply(fsm.Drain{Row: h.row(n).Row()})
			h.apply(fsm.Stop{Row: h.row(n).Row()})
		}
		h.advance(soon)
		h.wantContainers()
		if !h.rowRemoved(1) || !h.rowRemoved(2) || !h.rowRemoved(3) {
			t.Errorf("rows left: %v", h.store.View().Containers)
		}
		if n := h.runner.RowStateCount(); n != 0 {
			t.Errorf("state is kept for %d rows, want none", n)
		}
	})
}

func TestContainerSpecHasEnvLimitsAndLabels(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(soon)
		s := spy.last()
		wantEnv := []string{"A=1", "B=2", "C=http://10.0.0.1:80/x", "ORCH_GENERATION=1", "ORCH_NODE=n1",
			"ORCH_NUMBER=1", "ORCH_PROXY=10.0.0.1:80", "ORCH_SERVICE=acts"}
		if !slices.Equal(s.Env, wantEnv) {
			t.Errorf("env %v, want %v", s.Env, wantEnv)
		}
		if s.MemoryBytes != 256<<20 || s.NanoCPUs != 1e9 || s.PidsLimit != 256 || s.User != "1000:1000" ||
			s.LogMaxSize != "10m" || s.LogMaxFiles != 3 {
			t.Errorf("limits: %+v", s)
		}
		if want := (runner.Mount{Source: "/var/lib/orchd/volumes/data", Target: "/data"}); len(s.Mounts) != 1 || s.Mounts[0] != want {
			t.Errorf("mounts %v, want %v", s.Mounts, want)
		}
		if s.HostIP != "127.0.0.1" || s.HostPort != 8000 || s.ContainerPort != 8000 || s.Image != "acts:1" {
			t.Errorf("address: %+v", s)
		}
		for k, v := range map[string]string{"orch.cluster": clusterID, "orch.node": "n1", "orch.service": "acts",
			"orch.number": "1", "orch.generation": "1"} {
			if s.Labels[k] != v {
				t.Errorf("label %s is %q, want %q", k, s.Labels[k], v)
			}
		}
	})
}

// A service's container options reach the engine, but cannot override the labels that identify the
// container.
func TestContainerOptionsReachEngine(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.apply(fsm.SetLevel{Level: 7, Seen: 1 << 20})
		s := appspec.Spec{
			Name: "acts", Image: "acts:1", Entrypoint: []string{"/x"}, WorkingDir: "/srv", StopSignal: "SIGQUIT", Tmpfs: []string{"/run"}, ReadOnly: new(bool),
			Capabilities: []string{"CHOWN"}, Labels: map[string]string{"team": "photos"},
		}.WithDefaults()
		h.apply(fsm.PutService{Spec: s})
		h.place(1, "n1", 8000)
		spy := &spyEngine{fakeEngine: h.engine}
		h.startWith(spy)
		h.advance(soon)
		got := spy.last()
		if !slices.Equal(got.Entrypoint, s.Entrypoint) || got.WorkingDir != "/srv" || got.StopSignal != "SIGQUIT" ||
			!slices.Equal(got.Tmpfs, s.Tmpfs) || !got.Writable || !slices.Equal(got.Capabilities, s.Capabilities) {
			t.Errorf("the engine gets %+v", got)
		}
		if got.Labels["team"] != "photos" || got.Labels["orch.node"] != "n1" {
			t.Errorf("labels %v", got.Labels)
		}
	})
}

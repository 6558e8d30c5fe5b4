package runner_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// restartingEngine lets the fake engine start containers again. Each run prints one line.
type restartingEngine struct {
	fakeKeptStore
	lineTimes  map[string][]time.Time // of the runs after the first, by ID
	restartErr error
	syncErr    error
}

func (e *restartingEngine) Halt(_ context.Context, id string) error {
	e.waitForLinger(id)
	e.locked(func() { e.exit(id, 137, "") })
	return nil
}

func (e *restartingEngine) Restart(_ context.Context, id string, s runner.Spec) (runner.Container, error) {
	e.mu.Lock()
	defer e.mu.Unlock()

	c := e.containers[id]
	switch {
	case c == nil:
		return runner.Container{}, engine.ErrNotFound
	case holdsPort(c.Container):
		return runner.Container{}, errors.New("it still runs")
	case e.taken[fmt.Sprintf("%s:%d", c.HostIP, c.HostPort)]:
		return runner.Container{}, errPort
	case e.restartErr != nil:
		return runner.Container{}, e.restartErr
	}

	c.Name, c.State = s.Name, "running"
	c.ExitCode, c.Reason = 0, ""
	c.Addr = "172.17.0.9:80"
	c.log += "restarted " + s.Name + "\n"
	e.lineTimes[id] = append(e.lineTimes[id], time.Now())
	e.publish(c, "start")
	return copyContainer(c), nil
}

func (e *restartingEngine) SyncContainers(string) (err error) {
	e.locked(func() { err = e.syncErr })
	return err
}

func (e *restartingEngine) Logs(_ context.Context, id string, o runner.Output, w io.Writer) error {
	e.mu.Lock()
	defer e.mu.Unlock()

	c := e.containers[id]
	if c == nil {
		return engine.ErrNotFound
	}

	times := append([]time.Time{c.Created}, e.lineTimes[id]...)
	for i, line := range slices.Collect(strings.Lines(c.log)) {
		if !times[i].Before(o.Since) {
			fmt.Fprint(w, line)
		}
	}
	return nil
}

// composeNode runs acts/1 as a Compose service that has a file.
type composeNode struct {
	*testNode
	restarter *restartingEngine
	boot      string
	hostIP    string
	first     string // ID of the first container
	spares    int
}

// composeSetup differs from the default only in what is set.
type composeSetup struct {
	level   int
	isSpec  bool
	syncErr error
	change  func(*appspec.Spec)
}

func withComposeNode(t *testing.T, setup composeSetup, f func(h *composeNode)) {
	withTestNode(t, func(tn *testNode) {
		h := &composeNode{testNode: tn, boot: "first", hostIP: "127.0.0.1"}
		h.restarter = &restartingEngine{fakeKeptStore: fakeKeptStore{h.engine}, lineTimes: map[string][]time.Time{},
			syncErr: setup.syncErr}
		h.filesDir, h.crashLogDir = h.t.TempDir(), h.t.TempDir()

		records := h.t.TempDir()
		h.edit = func(cfg *runner.Config) {
			cfg.KeptStore, cfg.Restarter = h.restarter, h.restarter
			cfg.RecordDir, cfg.BootID = records, h.boot
			cfg.HostIP = h.hostIP
		}

		if setup.level == 0 {
			setup.level = fsm.SafeDefaultsLevel
		}
		h.apply(fsm.SetLevel{Level: setup.level, Seen: h.index})
		h.deploy(setup)

		h.startWith(h.restarter)
		h.place(1, "n1", 8000)
		h.advance(soon)
		h.passCheck()
		h.first = h.containerID()
		f(h)
	})
}

func (h *composeNode) deploy(setup composeSetup) {
	spec := appspec.Spec{Name: "acts", Image: "acts:1", Files: []appspec.File{{Target: "/etc/app", Content: "x"}}}
	if setup.change != nil {
		setup.change(&spec)
	}
	h.apply(fsm.PutService{Spec: spec.WithDefaults(), Marks: appspec.SpecMarks{Compose: !setup.isSpec}})
}

func (h *composeNode) passCheck() {
	h.t.Helper()
	h.apply(fsm.SetStatus{Row: h.row(1).Row(), Status: true})
	h.advance(soon)
}

// containerID returns the ID of the container that runs for acts/1.
func (h *composeNode) containerID() (id string) {
	h.t.Helper()
	h.wantRow(1, fsm.Running, "")
	name := h.containerName(1)
	h.engine.locked(func() {
		if c := h.engine.find(name); c != nil && c.State == "running" {
			id = c.ID
		}
	})
	if id == "" {
		h.t.Fatalf("containers are %v, want %s to run", h.engine.names(), name)
	}
	return id
}

func (h *composeNode) wantFirst() {
	h.t.Helper()
	if got := h.containerID(); got != h.first {
		h.t.Fatalf("container = %s, want %s again; all: %v", got, h.first, h.engine.names())
	}
	h.wantContainers(h.containerName(1) + "=running")
}

func (h *composeNode) wantNew() {
	h.t.Helper()
	if got := h.containerID(); got == h.first {
		h.t.Fatalf("container = %s, want a new one", got)
	}
}

// crash makes the container exit, and has the leader start the next generation after a wait.
func (h *composeNode) crash(code int, wait time.Duration) {
	h.t.Helper()
	h.engine.crash(h.containerName(1), code, "")
	h.advance(soon + wait)
	h.wantRow(1, fsm.Stopped, "")
	h.restartRow()
}

func (h *composeNode) restartRow() {
	h.relaunch(1, "n1", 8000)
	h.advance(soon)
}

func (h *composeNode) stopService() {
	h.apply(fsm.StopService{Service: "acts", Stopped: true})
	h.apply(fsm.Stop{Row: h.row(1).Row()})
	h.advance(time.Hour)
}

func (h *composeNode) startService() {
	h.apply(fsm.StopService{Service: "acts"})
	h.place(1, "n1", 8000)
	h.advance(soon)
}

func (h *composeNode) reboot() {
	h.stop()
	h.engine.crash(h.containerName(1), 255, "")
	h.boot += "+1"
	h.startWith(h.restarter)
	h.advance(5 * time.Second)
	h.restartRow()
}

func (h *composeNode) events(kind string) (reasons []string) {
	for _, e := range h.View().Events {
		if e.Kind == kind {
			reasons = append(reasons, e.Reason)
		}
	}
	return reasons
}

func (h *composeNode) wantKeptBecause(reason string) {
	h.t.Helper()
	h.wantNew()
	h.wantKept(h.first)
	if got := h.events(runner.EventKept); len(got) != 1 || !strings.Contains(got[0], reason) {
		h.t.Errorf("events = %q, want one that says %q", got, reason)
	}
}

func TestComposeContainerStartsAgain(t *testing.T) {
	for name, interrupt := range map[string]func(*composeNode){
		"crash":        func(h *composeNode) { h.crash(1, 0) },
		"failed check": (*composeNode).restartRow,
		"graceful stop for a failed check": func(h *composeNode) {
			h.apply(fsm.MarkUnhealthy{Row: h.row(1).Row()})
			h.apply(fsm.RestartUnhealthy{Row: h.row(1).Row()})
			h.apply(fsm.Stop{Row: h.row(1).Row()})
			h.advance(soon)
		},
		"reboot":         (*composeNode).reboot,
		"stop and start": func(h *composeNode) { h.stopService(); h.startService() },
		"crash without a leader": func(h *composeNode) {
			h.leaderless = true
			h.engine.crash(h.containerName(1), 1, "")
			h.advance(time.Minute)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withComposeNode(t, composeSetup{}, func(h *composeNode) {
				file := filepath.Join(h.filesDir, h.containerName(1), "0")
				for range 3 {
					interrupt(h)
					h.wantFirst()
					h.passCheck()
					h.advance(2 * time.Minute)
				}

				h.stop()
				h.startWith(h.restarter)
				h.advance(time.Minute)
				h.wantFirst()
				if runs := len(h.restarter.lineTimes[h.first]); runs != 3 {
					h.t.Errorf("it has started again %d times, want 3", runs)
				}
				if _, err := os.Stat(file); err != nil {
					h.t.Errorf("its file is gone: %v", err)
				}
			})
		})
	}
}

func TestContainerIsReplacedUnlessItIsUnchangedAndFromCompose(t *testing.T) {
	crash := func(h *composeNode) { h.crash(1, 0) }
	for name, tc := range map[string]struct {
		setup     composeSetup
		interrupt func(*composeNode)
	}{
		"spec":             {composeSetup{isSpec: true}, crash},
		"unfinished level": {composeSetup{level: fsm.SafeDefaultsLevel - 1}, crash},
		"another port":     {interrupt: func(h *composeNode) { h.relaunch(1, "n1", 8001) }},
		"another address": {interrupt: func(h *composeNode) {
			h.hostIP = "127.0.0.2"
			h.reboot()
		}},
		"removed externally": {interrupt: func(h *composeNode) {
			h.engine.forceRemove(h.containerName(1))
			h.restartRow()
		}},
		"another build while it is stopped": {interrupt: func(h *composeNode) {
			h.stopService()
			h.stop()
			h.deploy(composeSetup{change: func(s *appspec.Spec) { s.Files = nil }})
			h.startService()
			h.startWith(h.restarter)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withComposeNode(t, tc.setup, func(h *composeNode) {
				leftover := filepath.Join(h.filesDir, h.containerName(1), "written")
				if err := os.WriteFile(leftover, nil, 0o600); err != nil {
					h.t.Fatal(err)
				}

				tc.interrupt(h)
				h.advance(time.Minute)
				h.wantNew()
				h.wantContainers(h.containerName(1) + "=running")
				if _, err := os.Stat(leftover); err == nil {
					h.t.Error("the files of the old container are still there")
				}
			})
		})
	}
}

func TestContainerOfAnEarlierLevelStartsAgainAfterTheUpgrade(t *testing.T) {
	withComposeNode(t, composeSetup{level: fsm.SafeDefaultsLevel - 1}, func(h *composeNode) {
		h.apply(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: h.index})
		h.advance(5 * time.Second)
		h.wantFirst()

		h.crash(1, 0)
		h.wantFirst()
	})
}

// A stale PID file looks like this, and so does a database that is not up yet.
func TestContainerIsReplacedAfterFiveMinutesOfFailedStarts(t *testing.T) {
	for name, interrupt := range map[string]func(*composeNode){
		"crash":                   func(h *composeNode) { h.crash(137, 0) },
		"reboot":                  (*composeNode).reboot,
		"a kill, and then reboot": func(h *composeNode) { h.restartRow(); h.reboot() },
	} {
		t.Run(name, func(t *testing.T) {
			withComposeNode(t, composeSetup{}, func(h *composeNode) {
				interrupt(h)
				for range 9 {
					h.crash(1, 30*time.Second)
					h.wantFirst()
				}

				h.crash(1, 30*time.Second)
				h.wantKeptBecause("its starts failed for 5m")

				for range 25 { // its successors have nothing worth keeping
					h.crash(1, 30*time.Second)
				}
				h.wantKept(h.first)
			})
		})
	}
}

func TestContainerIsReplacedAfterTwoFailedStartsIfItWasKilled(t *testing.T) {
	withComposeNode(t, composeSetup{}, func(h *composeNode) {
		h.restartRow()
		h.crash(1, 0)
		h.wantFirst()

		h.crash(1, 0)
		h.wantKeptBecause("2 starts failed after it was killed")
	})
}

// A start script may say "already running" for a stale PID file, and exit with 0.
func TestServerThatExitsWithCodeZeroBeforeItIsHealthyIsReplaced(t *testing.T) {
	withComposeNode(t, composeSetup{}, func(h *composeNode) {
		h.restartRow()
		h.crash(0, 0)
		h.crash(0, 0)
		h.wantKeptBecause("2 starts failed after it was killed")
	})
}

func TestContainerThatMovesAfterFailedStartsIsKept(t *testing.T) {
	withComposeNode(t, composeSetup{}, func(h *composeNode) {
		h.crash(137, 0)
		h.engine.crash(h.containerName(1), 1, "")
		h.advance(soon)

		h.relaunch(1, "n2", 8000)
		h.advance(time.Minute)
		h.wantKept(h.first)
		if logs, _ := h.runner.CrashLogs("acts", 1, 0); len(logs) != 1 || logs[0].How != "exit code 1" {
			h.t.Errorf("crash logs = %+v, want that of the failed start", logs)
		}
	})
}

func TestContainerIsKeptIfARepairReplacesIt(t *testing.T) {
	for name, tc := range map[string]struct {
		replace  func(*composeNode)
		wantKept bool
	}{
		"its node seemed lost": {func(h *composeNode) { h.relaunch(1, "n2", 8000) }, true},
		"it fails its check alone": {func(h *composeNode) {
			h.apply(fsm.RestartUnhealthy{Row: h.row(1).Row(), Node: "n2"})
			h.apply(fsm.Stop{Row: h.row(1).Row()})
		}, true},
		"it fails requests": {func(h *composeNode) {
			h.apply(fsm.ReportFailing{Row: h.row(1).Row(), Node: "n1", Failing: true})
			h.apply(fsm.Renew{Row: h.row(1).Row(), Node: "n2", Build: h.row(1).Build, Failing: true})
			h.apply(fsm.Stop{Row: h.row(1).Row()})
		}, true},
		"a planned move": {func(h *composeNode) {
			h.apply(fsm.Renew{Row: h.row(1).Row(), Node: "n2", Build: h.row(1).Build})
			h.apply(fsm.Stop{Row: h.row(1).Row()})
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			withComposeNode(t, composeSetup{}, func(h *composeNode) {
				tc.replace(h)
				h.advance(5 * time.Minute)

				if tc.wantKept {
					h.wantKept(h.first)
				} else {
					h.wantContainers()
				}
			})
		})
	}
}

func TestStartsThatDoNotFailNeverReplaceAContainer(t *testing.T) {
	noCheck := func(s *appspec.Spec) { s.Health.Type, s.Private = appspec.HealthNone, true }
	for name, tc := range map[string]struct {
		setup composeSetup
		run   func(*composeNode)
	}{
		"it serves before each crash": {run: func(h *composeNode) { h.passCheck(); h.crash(1, time.Minute) }},
		"it serves before each kill":  {run: func(h *composeNode) { h.passCheck(); h.restartRow() }},
		"it serves before each exit":  {run: func(h *composeNode) { h.passCheck(); h.crash(0, time.Minute) }},
		"it is stopped":               {run: func(h *composeNode) { h.stopService(); h.startService() }},
		"it has no check, and exits with code 0": {composeSetup{change: noCheck}, func(h *composeNode) {
			h.crash(0, time.Minute)
		}},
		"it has no check, and works for a while": {composeSetup{change: noCheck}, func(h *composeNode) {
			h.passCheck()
			h.advance(2 * time.Minute)
			h.crash(1, 0)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withComposeNode(t, tc.setup, func(h *composeNode) {
				for range 10 {
					tc.run(h)
					h.wantFirst()
				}
			})
		})
	}
}

func TestWorkerThatExitsAtOnceIsReplaced(t *testing.T) {
	noCheck := func(s *appspec.Spec) { s.Health.Type, s.Private = appspec.HealthNone, true }
	withComposeNode(t, composeSetup{change: noCheck}, func(h *composeNode) {
		for range 6 {
			h.crash(1, time.Minute)
			h.passCheck() // it counts as healthy as soon as it runs
		}
		h.wantKeptBecause("its starts failed for 5m")
	})
}

func TestContainerThatMayBeDamagedIsReplacedAndKept(t *testing.T) {
	t.Run("power cut before the sync", func(t *testing.T) {
		withComposeNode(t, composeSetup{syncErr: errors.New("still syncing")}, func(h *composeNode) {
			h.crash(1, 0)
			h.wantFirst()

			h.reboot()
			h.wantKeptBecause("before it was written to disk")
		})
	})

	t.Run("the engine cannot start it", func(t *testing.T) {
		withComposeNode(t, composeSetup{}, func(h *composeNode) {
			h.restarter.restartErr = errors.New("layer is missing")
			h.reboot()
			h.wantKeptBecause("layer is missing")
		})
	})
}

func TestContainerWaitsForItsPort(t *testing.T) {
	withComposeNode(t, composeSetup{}, func(h *composeNode) {
		h.engine.locked(func() { h.engine.taken["127.0.0.1:8000"] = true })
		h.crash(1, 0)
		h.advance(10 * time.Minute)
		h.wantRow(1, fsm.Pending, "port 8000 is in use")

		h.engine.locked(func() { clear(h.engine.taken) })
		h.advance(10 * time.Second)
		h.wantFirst()
	})
}

func TestEachRunHasItsOwnCrashLogAndEvent(t *testing.T) {
	withComposeNode(t, composeSetup{}, func(h *composeNode) {
		wantCrashLog := func(text, how string) {
			h.t.Helper()
			logs, err := h.runner.CrashLogs("acts", 1, 0)
			if err != nil || len(logs) != 1 || logs[0].Text != text || logs[0].How != how {
				h.t.Fatalf("crash logs = %+v, %v; want %q after %s", logs, err, text, how)
			}
		}

		text := "started " + h.containerName(1) + "\n"
		for code := 1; code <= 3; code++ { // the leader notices before the node has reported the exit
			h.setLeader(false)
			h.engine.crash(h.containerName(1), code, "")
			h.advance(time.Second)
			h.relaunch(1, "n1", 8000)
			h.setLeader(true)
			h.advance(soon)
			h.passCheck()

			wantCrashLog(text, fmt.Sprint("exit code ", code))
			text = "restarted " + h.containerName(1) + "\n"
		}

		var current strings.Builder
		if err := h.runner.Logs(h.t.Context(), "acts", 1, runner.Output{}, &current); err != nil || current.String() != text {
			h.t.Errorf("log of the generation = %q, %v; want %q", current.String(), err, text)
		}

		before, _ := h.runner.CrashLogs("acts", 1, 0)
		h.stopService()
		h.startService()
		wantCrashLog(before[0].Text, "exit code 3")
		if died := h.events("died"); len(died) != 3 {
			h.t.Errorf("events = %q, want one for each crash", died)
		}
	})
}

func TestContainerWithALimitOnRestartsStaysDownAndKeepsItsFiles(t *testing.T) {
	setup := composeSetup{change: func(s *appspec.Spec) { s.Restart = "on-failure:1" }}
	withComposeNode(t, setup, func(h *composeNode) {
		h.crash(1, 0)
		h.wantFirst()

		name := h.containerName(1)
		h.engine.crash(name, 1, "")
		h.advance(time.Hour)
		h.wantContainers(name + "=exited")
		if !h.rowRemoved(1) {
			h.t.Fatalf("acts/1 = %+v, want it to stay down", h.row(1))
		}

		h.startService()
		h.wantFirst()
	})
}

func TestStoppedContainerGoesWithItsService(t *testing.T) {
	withComposeNode(t, composeSetup{}, func(h *composeNode) {
		name := h.containerName(1)
		h.stopService()
		h.wantContainers(name + "=exited")

		h.apply(fsm.RemoveService{Name: "acts"})
		h.advance(5 * time.Second)
		h.wantContainers()
		if left, _ := os.ReadDir(h.filesDir); len(left) > 0 {
			h.t.Errorf("files = %v, want none", left)
		}
	})
}

func TestOnlyContainersThatAreReplacedHaveASpare(t *testing.T) {
	for _, isSpec := range []bool{false, true} {
		setup := composeSetup{isSpec: isSpec, change: func(s *appspec.Spec) { s.Files = nil }}
		withComposeNode(t, setup, func(h *composeNode) {
			h.stop()
			edit := h.edit
			h.edit = func(cfg *runner.Config) {
				edit(cfg)
				cfg.Image = func(context.Context, fsm.Revision) (string, string, error) { return "sha256:1", "", nil }
				cfg.CreateSpare = func(context.Context, string, runner.Spec) error {
					h.spares++
					return nil
				}
			}

			h.startWith(h.restarter)
			h.advance(time.Minute)
			if (h.spares > 0) != isSpec {
				h.t.Errorf("spec %t: %d spares were created", isSpec, h.spares)
			}
		})
	}
}

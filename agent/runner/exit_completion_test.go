package runner_test

import (
	"strings"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

// withCompletingService runs f once acts/1 is running, with a spec that edit has changed.
func withCompletingService(t *testing.T, edit func(*appspec.Spec), f func(h *testNode)) {
	dir := t.TempDir()
	withTestNode(t, func(h *testNode) {
		spec := appspec.Spec{Name: "acts", Image: "acts:1"}
		edit(&spec)
		h.crashLogDir = dir
		h.apply(fsm.SetLevel{Level: fsm.SafeDefaultsLevel, Seen: h.index})
		h.apply(fsm.PutService{Spec: spec.WithDefaults()})
		h.start()
		h.advance(soon)
		h.place(1, "n1", 8000)
		h.advance(soon)
		h.engine.locked(func() { h.engine.find(h.containerName(1)).log = "one\ntwo\n" })
		f(h)
	})
}

func runOnce(s *appspec.Spec)   { s.RunOnce = true }
func onFailure(s *appspec.Spec) { s.Restart = appspec.RestartOnFailure }

// outcome says what the state records about the exit of acts/1.
func (tn *testNode) outcome() string {
	sv, _ := tn.View().Service("acts")
	if _, failed := sv.FailedRun(); failed {
		return "failed"
	}
	if sv.Completed() {
		return "completed"
	}
	return string(tn.row(1).Observed)
}

func TestExitCodeZeroCompletesOnlyWithoutSignal(t *testing.T) {
	exit := func(h *testNode) { h.engine.crash(h.containerName(1), 0, "") }
	event := func(h *testNode, kind string) {
		h.engine.locked(func() { h.engine.publish(h.engine.find(h.containerName(1)), kind) })
	}
	for name, c := range map[string]struct {
		do                 func(h *testNode)
		runOnce, onFailure string
	}{
		"by itself":   {exit, "completed", "completed"},
		"exit code 3": {func(h *testNode) { h.engine.crash(h.containerName(1), 3, "") }, "failed", "stopped"},
		"docker stop": {func(h *testNode) { event(h, "kill"); h.advance(time.Hour); exit(h) }, "failed", "stopped"},
		"restart of the engine": {func(h *testNode) {
			h.engine.locked(func() { h.engine.dropEvents = true })
			exit(h)
			h.engine.locked(func() { h.engine.dropEvents = false })
			event(h, "resync")
		}, "failed", "stopped"},
		"while orchd is down":      {func(h *testNode) { h.stop(); exit(h); h.start() }, "completed", "stopped"},
		"long after orchd started": {func(h *testNode) { h.stop(); h.start(); h.advance(time.Hour); exit(h) }, "completed", "completed"},
		"reboot": {func(h *testNode) {
			h.stop()
			exit(h)
			h.engine.locked(func() { h.engine.find(h.containerName(1)).Created = time.Unix(0, 0) }) // before any boot
			h.start()
		}, "failed", "stopped"},
		"without a leader": {func(h *testNode) {
			h.mu.Lock()
			h.leader, h.leaderless = false, true
			h.mu.Unlock()
			exit(h)
			h.advance(time.Minute)
			h.setLeader(true)
		}, "completed", "completed"},
		"just before a planned stop": {func(h *testNode) {
			h.setLeader(false)
			exit(h)
			h.advance(soon)
			h.apply(fsm.Stop{Row: h.row(1).Row()})
			h.setLeader(true)
		}, "completed", "completed"},
	} {
		check := func(edit func(*appspec.Spec), want string) {
			t.Run(name, func(t *testing.T) {
				withCompletingService(t, edit, func(h *testNode) {
					c.do(h)
					h.advance(10 * time.Second)
					if got := h.outcome(); got != want || h.starts() != 1 {
						t.Errorf("outcome = %s after %d starts, want %s after 1", got, h.starts(), want)
					}
				})
			})
		}
		check(runOnce, c.runOnce)
		check(onFailure, c.onFailure)
	}
}

func TestOnlyExitsThatOrchOrARebootDidNotCauseStayDown(t *testing.T) {
	exit := func(h *testNode) { h.engine.crash(h.containerName(1), 3, "") }
	event := func(h *testNode, kind string) {
		h.engine.locked(func() { h.engine.publish(h.engine.find(h.containerName(1)), kind) })
	}
	for name, c := range map[string]struct {
		do   func(h *testNode)
		want string
	}{
		"by itself":           {exit, "failed"},
		"with code 0":         {func(h *testNode) { h.engine.crash(h.containerName(1), 0, "") }, "completed"},
		"docker stop":         {func(h *testNode) { event(h, "kill"); exit(h) }, "failed"},
		"while orchd is down": {func(h *testNode) { h.stop(); exit(h); h.start() }, "failed"},
		"without a leader": {func(h *testNode) {
			h.mu.Lock()
			h.leader, h.leaderless = false, true
			h.mu.Unlock()
			exit(h)
			h.advance(time.Minute)
			h.setLeader(true)
		}, "failed"},
		"restart of the engine": {func(h *testNode) {
			event(h, "kill")
			event(h, "resync")
			h.advance(soon)
			h.engine.locked(func() { h.engine.dropEvents = true })
			exit(h)
		}, "stopped"},
		"reboot": {func(h *testNode) {
			h.stop()
			exit(h)
			h.engine.locked(func() { h.engine.find(h.containerName(1)).Created = time.Unix(0, 0) }) // before any boot
			h.start()
		}, "stopped"},
	} {
		t.Run(name, func(t *testing.T) {
			withCompletingService(t, func(s *appspec.Spec) { s.Restart = appspec.RestartNo }, func(h *testNode) {
				c.do(h)
				h.advance(time.Minute)
				if got := h.outcome(); got != c.want || h.starts() != 1 {
					t.Errorf("outcome = %s after %d starts, want %s after 1", got, h.starts(), c.want)
				}
			})
		})
	}
}

func TestOutputOutlivesFinishedContainer(t *testing.T) {
	for code, wantCrashLogs := range map[int]int{0: 0, 3: 1} {
		withCompletingService(t, runOnce, func(h *testNode) {
			h.engine.crash(h.containerName(1), code, "")
			h.advance(10 * time.Second)
			h.wantContainers()
			h.stop()
			h.start()
			var out strings.Builder
			if err := h.runner.Logs(h.t.Context(), "acts", 1, runner.Output{Lines: 1}, &out); err != nil || out.String() != "two\n" {
				t.Errorf("exit code %d: logs = %q, %v; want the last line", code, out.String(), err)
			}
			if logs, err := h.runner.CrashLogs("acts", 1, 0); err != nil || len(logs) != wantCrashLogs {
				t.Errorf("exit code %d: crash logs = %+v, %v; want %d", code, logs, err, wantCrashLogs)
			}
		})
	}
}

package runner_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

// The crash log is kept, and an event reports the exit, even if the leader noticed the failure
// first and has already replaced the container.
func TestCrashLogOutlivesContainer(t *testing.T) {
	dir := t.TempDir()
	withTestNode(t, func(h *testNode) {
		h.crashLogDir = dir
		h.place(1, "n1", 8000)
		h.place(2, "n1", 8001)
		h.start()
		h.advance(soon)
		h.engine.locked(func() { h.engine.find(h.containerName(1)).log = "one\ntwo\nthree\n" })

		h.engine.locked(func() { h.engine.dropEvents = true })
		h.engine.crash(h.containerName(1), 137, "out of memory")
		h.relaunch(1, "n1", 8000) // before the node has reported the exit
		h.engine.locked(func() { h.engine.dropEvents = false })
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		logs, err := h.runner.CrashLogs("acts", 0, 2)
		if err != nil || len(logs) != 1 || logs[0].Text != "two\nthree\n" || logs[0].Number != 1 ||
			logs[0].Generation != 1 || logs[0].How != "exit code 137: out of memory" {
			t.Fatalf("crash logs = %+v, %v; want the last two lines of generation 1", logs, err)
		}
		if n := countDiedEvents(h, "generation 1: exit code 137: out of memory"); n != 1 {
			t.Errorf("got %d events for the exit, want 1", n)
		}

		h.engine.crash(h.containerName(1), 3, "")
		h.advance(soon) // this time the node reports it first
		h.relaunch(1, "n1", 8000)
		h.advance(soon)
		if logs, err = h.runner.CrashLogs("acts", 1, 0); err != nil || len(logs) != 1 || logs[0].Generation != 2 ||
			logs[0].How != "exit code 3" {
			t.Fatalf("the next one: %+v, %v", logs, err)
		}
		if n := countDiedEvents(h, "exit code 3"); n != 1 {
			t.Errorf("got %d events for the second exit, want 1", n)
		}

		h.apply(fsm.Drain{Row: h.row(2).Row()})
		h.apply(fsm.Stop{Row: h.row(2).Row()})
		h.advance(soon)
		if logs, err = h.runner.CrashLogs("acts", 2, 0); err != nil || len(logs) != 0 {
			t.Errorf("crash logs of a stopped container = %+v, %v; want none", logs, err)
		}
		if logs, err = h.runner.CrashLogs("act", 0, 0); err != nil || len(logs) != 0 {
			t.Errorf("crash logs of another service = %+v, %v; want none", logs, err)
		}
	})
	info, err := os.Stat(filepath.Join(dir, "acts-1.json"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
}

// The replacement of an exited container starts without waiting for the read.
func TestCrashLogReadTimesOutOnBusyEngine(t *testing.T) {
	for busy, want := range map[time.Duration]string{3 * time.Second: "bye\n", time.Hour: ""} {
		dir := t.TempDir()
		withTestNode(t, func(h *testNode) {
			h.crashLogDir = dir
			h.place(1, "n1", 8000)
			h.start()
			h.advance(soon)
			h.engine.locked(func() { h.engine.find(h.containerName(1)).log, h.engine.logsDelay = "bye\n", busy })
			h.engine.crash(h.containerName(1), 137, "")
			h.advance(soon)
			h.relaunch(1, "n1", 8000)
			h.advance(soon)
			h.wantRow(1, fsm.Running, "")
			h.advance(5 * time.Second)
			logs, err := h.runner.CrashLogs("acts", 0, 0)
			if err != nil || len(logs) != 1 || logs[0].Text != want || logs[0].How != unexplainedKill {
				t.Errorf("logs after %s: %+v, %v", busy, logs, err)
			}
		})
	}
}

// The hint is in the row's reason, not only in a log. A killed container gets none from its log.
func TestExitReasonIncludesHint(t *testing.T) {
	for code, want := range map[int]string{
		1:   "exit code 1: the root file system is read-only: set tmpfs: [/var/cache] to allow writes there, or read_only: false for everywhere",
		137: unexplainedKill,
	} {
		withTestNode(t, func(h *testNode) {
			h.place(1, "n1", 8000)
			h.start()
			h.advance(soon)
			h.engine.locked(func() { h.engine.find(h.containerName(1)).log = "mkdir \"/var/cache/x\": read-only file system\n" })
			h.engine.crash(h.containerName(1), code, "")
			h.advance(soon)
			if r := h.row(1); r.Observed != fsm.Stopped || r.Reason != want {
				t.Errorf("%s: %q, want %q", r.Observed, r.Reason, want)
			}
		})
	}
}

// The row is replaced while its container still appears to be running.
func TestExitDuringReplacementIsRecorded(t *testing.T) {
	for code, want := range map[int]string{139: "exit code 139", 137: "reset"} {
		dir := t.TempDir()
		withTestNode(t, func(h *testNode) {
			h.crashLogDir = dir
			h.place(1, "n1", 8000)
			h.start()
			h.advance(soon)
			r := h.row(1)
			h.engine.locked(func() {
				h.engine.killExitCode = code
				h.engine.startDelay[strings.Replace(h.containerName(1), "acts-1-1-", "acts-1-2-", 1)] = soon / 2 // a realistic start delay
			})
			h.apply(fsm.Relaunch{Row: r.Row(), Node: "n1", Port: 8000, Reason: "reset"})
			h.advance(soon)
			logs, err := h.runner.CrashLogs("acts", 0, 0)
			if err != nil || len(logs) != 1 || logs[0].How != want {
				t.Errorf("crash logs = %+v, %v; want one with the exit reason", logs, err)
			}
			if n := countDiedEvents(h, "generation 1: exit code 139"); (n == 1) != (code == 139) {
				t.Errorf("code %d: %d events", code, n)
			}
		})
	}
}

// A machine that is short of memory is also slow to start the replacement.
func TestExitIsReportedAfterSlowReplacement(t *testing.T) {
	withTestNode(t, func(h *testNode) {
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.locked(func() {
			h.engine.killExitCode = 137
			h.engine.publish(h.engine.find(h.containerName(1)), "oom")
			h.engine.startDelay[strings.Replace(h.containerName(1), "acts-1-1-", "acts-1-2-", 1)] = 25 * time.Second
		})
		h.relaunch(1, "n1", 8000)
		h.advance(time.Minute)
		if n := countDiedEvents(h, "generation 1: exit code 137: out of memory"); n != 1 {
			t.Errorf("got %d events for the exit, want 1", n)
		}
	})
}

// The container did not exit on its own, so there is no exit code to report.
func TestCrashLogOfHungContainerHasLeadersReason(t *testing.T) {
	dir := t.TempDir()
	withTestNode(t, func(h *testNode) {
		h.crashLogDir = dir
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		r := h.row(1)
		h.apply(fsm.Relaunch{Row: r.Row(), Node: "n1", Port: 8000, Reason: "unresponsive for 30s: timeout 750ms"})
		h.advance(soon)
		logs, err := h.runner.CrashLogs("acts", 0, 0)
		if err != nil || len(logs) != 1 || !strings.HasPrefix(logs[0].How, "unresponsive for 30s") {
			t.Errorf("crash logs = %+v, %v; want one with the leader's reason", logs, err)
		}
		if n := countDiedEvents(h, ""); n != 0 {
			t.Errorf("got %d died events, want none", n)
		}
	})
}

func TestCrashLogsAreLimitedInCountAndSize(t *testing.T) {
	dir := t.TempDir()
	for i := range 150 {
		path := filepath.Join(dir, fmt.Sprintf("old-%d.json", i+1))
		if err := os.WriteFile(path, []byte("{}"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chtimes(path, time.Time{}, time.Unix(int64(i+1), 0)); err != nil {
			t.Fatal(err)
		}
	}
	withTestNode(t, func(h *testNode) {
		h.crashLogDir = dir
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.locked(func() {
			h.engine.find(h.containerName(1)).log = strings.Repeat(strings.Repeat("x", 1023)+"\n", 1<<10)
			h.engine.dropEvents = true
		})
		h.engine.crash(h.containerName(1), 1, "")
		h.relaunch(1, "n1", 8000)
		h.advance(soon)
		if logs, err := h.runner.CrashLogs("acts", 0, 0); err != nil || len(logs) != 1 || len(logs[0].Text) > 256<<10 {
			t.Errorf("got %d crash logs, %v; want one of at most 256 KiB", len(logs), err)
		}
	})
	list, err := os.ReadDir(dir)
	if err != nil || len(list) != 100 {
		t.Errorf("got %d files, %v; want 100", len(list), err)
	}
	if _, err := os.Stat(filepath.Join(dir, "old-150.json")); err != nil {
		t.Errorf("the newest old file was removed: %v", err)
	}
}

func countDiedEvents(h *testNode, reason string) (n int) {
	for _, e := range h.store.View().Events {
		if e.Kind == "died" && strings.Contains(e.Reason, reason) {
			n++
		}
	}
	return n
}

func TestUnhealthyContainerKeepsItsLog(t *testing.T) {
	dir := t.TempDir()
	withTestNode(t, func(h *testNode) {
		h.crashLogDir = dir
		h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		h.engine.locked(func() { h.engine.find(h.containerName(1)).log = "pool exhausted\n" })

		h.apply(fsm.RestartUnhealthy{Row: h.row(1).Row(), Reason: "unhealthy for 5s"})
		h.apply(fsm.Stop{Row: h.row(1).Row(), Reason: "drained"})
		h.advance(time.Minute)

		logs, err := h.runner.CrashLogs("acts", 1, 0)
		if err != nil || len(logs) != 1 || logs[0].Text != "pool exhausted\n" || logs[0].How != "unhealthy for 5s" {
			t.Errorf("crash logs = %+v, %v; want the output and the reason of the restart", logs, err)
		}
		if n := countDiedEvents(h, "generation 1: exit code 0"); n != 0 {
			t.Errorf("got %d events for a crash, want none", n)
		}
	})
}

func TestExitCodeZeroHasItsOwnCause(t *testing.T) {
	for exitCode, want := range []fsm.CauseCode{fsm.CauseExitZero, fsm.CauseOther} {
		withTestNode(t, func(h *testNode) {
			h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
			h.place(1, "n1", 8000)
			h.start()
			h.advance(soon)

			h.engine.crash(h.containerName(1), exitCode, "")
			h.advance(soon)
			if got := h.row(1).Code; got != want {
				t.Errorf("cause of exit code %d = %q, want %q", exitCode, got, want)
			}
		})
	}
}

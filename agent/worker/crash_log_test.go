package worker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

// TestCrashLogOutlivesContainer: what a dead container has printed outlives it, also when the leader was the
// first to notice and began its row anew; the event tells how it ended.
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
		h.relaunch(1, "n1", 8000) // before its node has said a word
		h.engine.locked(func() { h.engine.dropEvents = false })
		h.advance(soon)
		h.wantRow(1, fsm.Running, "")
		logs, err := h.w.LastWords("acts", 0, 2)
		if err != nil || len(logs) != 1 || logs[0].Text != "two\nthree\n" || logs[0].Number != 1 || logs[0].Generation != 1 || logs[0].How != "exit code 137: out of memory" {
			t.Fatalf("%+v, %v", logs, err)
		}
		if n := countDiedEvents(h, "generation 1: exit code 137: out of memory"); n != 1 {
			t.Errorf("%d events tell how it ended", n)
		}

		h.engine.crash(h.containerName(1), 3, "")
		h.advance(soon) // its node is the first
		h.relaunch(1, "n1", 8000)
		h.advance(soon)
		if logs, err = h.w.LastWords("acts", 1, 0); err != nil || len(logs) != 1 || logs[0].Generation != 2 || logs[0].How != "exit code 3" {
			t.Fatalf("the next one: %+v, %v", logs, err)
		}
		if n := countDiedEvents(h, "exit code 3"); n != 1 {
			t.Errorf("%d events of the second death", n)
		}

		h.apply(fsm.Drain{Row: h.row(2).Row()})
		h.apply(fsm.Stop{Row: h.row(2).Row()})
		h.advance(soon)
		if logs, err = h.w.LastWords("acts", 2, 0); err != nil || len(logs) != 0 {
			t.Errorf("one that was stopped has not died: %+v, %v", logs, err)
		}
		if logs, err = h.w.LastWords("act", 0, 0); err != nil || len(logs) != 0 {
			t.Errorf("of another service: %+v, %v", logs, err)
		}
	})
	info, err := os.Stat(filepath.Join(dir, "acts-1.json"))
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
}

// TestCrashLogReadTimesOutOnBusyEngine are waited for, but not for ever. After a container that has
// exited, the next one starts first.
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
			logs, err := h.w.LastWords("acts", 0, 0)
			if err != nil || len(logs) != 1 || logs[0].Text != want || logs[0].How != "exit code 137" {
				t.Errorf("logs after %s: %+v, %v", busy, logs, err)
			}
		})
	}
}

// TestExitReasonIncludesHint, in the table and not in a log alone. None helps what was killed.
func TestExitReasonIncludesHint(t *testing.T) {
	for code, want := range map[int]string{
		1:   "exit code 1: its image is read-only: tmpfs: [/var/cache] lets it write there, read_only: false everywhere",
		137: "exit code 137",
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

// TestExitDuringReplacementIsRecorded: the row was begun anew while its container still seemed to run.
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
				h.engine.startDelay[strings.Replace(h.containerName(1), "acts-1-1-", "acts-1-2-", 1)] = soon / 2 // as a start is
			})
			h.apply(fsm.Relaunch{Row: r.Row(), Node: "n1", Port: 8000, Reason: "reset"})
			h.advance(soon)
			logs, err := h.w.LastWords("acts", 0, 0)
			if err != nil || len(logs) != 1 || logs[0].How != want {
				t.Errorf("%+v, %v", logs, err)
			}
			if n := countDiedEvents(h, "generation 1: exit code 139"); (n == 1) != (code == 139) {
				t.Errorf("code %d: %d events", code, n)
			}
		})
	}
}

// TestCrashLogOfHungContainerHasLeadersReason: the reason is the leader's, for it has not ended by itself.
func TestCrashLogOfHungContainerHasLeadersReason(t *testing.T) {
	dir := t.TempDir()
	withTestNode(t, func(h *testNode) {
		h.crashLogDir = dir
		h.place(1, "n1", 8000)
		h.start()
		h.advance(soon)
		r := h.row(1)
		h.apply(fsm.Relaunch{Row: r.Row(), Node: "n1", Port: 8000, Reason: "silent for 30s: timeout 750ms"})
		h.advance(soon)
		logs, err := h.w.LastWords("acts", 0, 0)
		if err != nil || len(logs) != 1 || !strings.HasPrefix(logs[0].How, "silent for 30s") {
			t.Errorf("%+v, %v", logs, err)
		}
		if n := countDiedEvents(h, ""); n != 0 {
			t.Errorf("%d events say that it died", n)
		}
	})
}

// TestCrashLogsAreLimitedInCountAndSize in number and size.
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
			h.engine.find(h.containerName(1)).log = strings.Repeat("x", 1<<20)
			h.engine.dropEvents = true
		})
		h.engine.crash(h.containerName(1), 1, "")
		h.relaunch(1, "n1", 8000)
		h.advance(soon)
		if logs, err := h.w.LastWords("acts", 0, 0); err != nil || len(logs) != 1 || len(logs[0].Text) > 256<<10 {
			t.Errorf("%d, %v", len(logs), err)
		}
	})
	list, err := os.ReadDir(dir)
	if err != nil || len(list) != 100 {
		t.Errorf("%d files, %v", len(list), err)
	}
	if _, err := os.Stat(filepath.Join(dir, "old-150.json")); err != nil {
		t.Errorf("the newest has gone: %v", err)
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

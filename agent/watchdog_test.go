package agent

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"orch/agent/host/watchdog"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

// The watchdog is a real process here, and finds the process engine's containers by their records.
func TestWatchdogActsOnProcessesWithoutTheDaemon(t *testing.T) {
	dir := testutil.TempDir(t)
	cfg := Config{
		Engine: "process", DataDir: dir, Socket: filepath.Join(dir, "s"), ProcessImages: map[string]string{"sleep": "/bin/sleep"},
		Watchdog: WatchdogConfig{Command: []string{"/proc/self/exe", watchdogArg}},
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	eng, err := newEngine(cfg)
	must(err)
	defer eng.Close()
	users := watchdog.Users{Labels: map[string]string{runner.LabelNode: "n1"}, Dirs: []string{filepath.Join(dir, "data")}}
	c, err := eng.Run(t.Context(), engine.Spec{
		Name: "db", Image: "sleep", Command: []string{"600"}, Labels: users.Labels, HostIP: nextLoopback(), HostPort: 8000,
		ContainerPort: 8000, Mounts: []engine.Mount{{Source: users.Dirs[0], Target: "/data"}},
	})
	must(err)
	defer eng.Kill(context.Background(), c.ID)
	waitForState := func(state string) {
		t.Helper()
		testutil.WaitFor(t, "the container is "+state, func() bool {
			list, _ := eng.List(t.Context(), users.Labels)
			return len(list) == 1 && list[0].State == state
		})
	}
	open := func() *watchdog.Client {
		client, err := openWatchdog(cfg, eng, testutil.Logger(t, 0))
		must(err)
		return client
	}

	client := open()
	_, err = client.WatchFreeze(t.Context(), users, []string{c.ID}, time.Now().Add(time.Hour))
	must(err)
	must(eng.Pause(t.Context(), c.ID))
	waitForState("paused")
	client.Close()
	waitForState("running")

	client = open()
	defer client.Close()
	must(client.ThawOverdue(t.Context()))
	must(client.SetLeases(t.Context(), map[string]watchdog.Lease{"data": {Users: users, Expires: watchdog.Now(), Grace: time.Hour, Reason: "expired"}}))
	waitForState("exited")
	if got := client.StopReason(c.ID); got != "expired" {
		t.Errorf("StopReason = %q, want the lease's reason", got)
	}

	// The watchdog must have read that no order is left before the directory is removed.
	must(client.SetLeases(t.Context(), nil))
	testutil.WaitFor(t, "the watchdog exits", func() bool { return !watchdogRuns(cfg.Socket + watchdogSuffix) })
}

// watchdogRuns reports whether a process has the watchdog's lock open.
func watchdogRuns(dir string) bool {
	files, _ := filepath.Glob("/proc/[0-9]*/fd/*")
	for _, file := range files {
		if target, _ := os.Readlink(file); target == filepath.Join(dir, "watchdog.lock") {
			return true
		}
	}
	return false
}

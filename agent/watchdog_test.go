package agent

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"orch/agent/engine"
	"orch/agent/watchdog"
	"orch/fsm"
	"orch/scripts/testutil"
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
	users := watchdog.Users{Labels: map[string]string{labelNode: "n1"}, Dirs: []string{filepath.Join(dir, "data")}}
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

func TestOwnerEnforcesTheShorterDelay(t *testing.T) {
	const m = time.Minute
	for _, c := range []struct {
		wanted, confirmed, want time.Duration
		status                  fsm.NodeStatus
	}{
		{0, 0, 0, fsm.NodeAlive}, {m, 0, m, fsm.NodeAlive}, {0, m, m, fsm.NodeSuspect},
		{m, 2 * m, m, fsm.NodeDraining}, {2 * m, m, m, fsm.NodeAlive}, {m, m, m, fsm.NodeDead}, {m, m, m, fsm.NodeLeft},
	} {
		volume := fsm.Volume{Name: "data"}
		if c.wanted > 0 {
			volume.IfLost, volume.RestoreAfter = fsm.IfLostRestore, fsm.Duration(c.wanted)
		}
		v := &fsm.State{
			Nodes:    []fsm.Node{{ID: "n1", Status: c.status}, {ID: "n2", Status: fsm.NodeAlive}},
			Services: []fsm.Service{{Name: "db", Spec: fsm.Spec{Volumes: []fsm.Volume{volume}}}},
			Volumes:  []fsm.VolumeRecord{{Key: "data", Node: "n1", Epoch: 7}},
			Backups:  []fsm.BackupRecord{{Key: "data", Lease: fsm.VolumeLease{Epoch: 7, Delay: fsm.Duration(c.confirmed)}}},
		}
		lost := c.status == fsm.NodeDead || c.status == fsm.NodeLeft
		if got := neededLeases(v, "n1")["data"]; got.delay != c.want || got.lost != lost {
			t.Errorf("%+v: terms = %+v, want the delay %s and lost = %t", c, got, c.want, lost)
		}
		if got := neededLeases(v, "n2"); len(got) > 0 {
			t.Errorf("%+v: another node needs %+v, want no lease", c, got)
		}
	}
}

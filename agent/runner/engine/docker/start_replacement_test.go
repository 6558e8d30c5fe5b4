package docker

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
	"orch/scripts/testkit/testutil"
)

// runWithReplacement runs a container, and returns it with the spec of its replacement.
func runWithReplacement(t *testing.T, b enginetest.Fixture) (engine.Container, engine.Spec) {
	t.Helper()
	s := b.Spec(t)
	old := b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	s.Name, s.StartWhenPortFree = s.Name+"-next", true
	s.Env = []string{"WHO=" + s.Name}
	t.Cleanup(func() { b.MustKill(t, s.Name) })
	return old, s
}

// waitForStartAttempt waits until the engine has started a container or recorded why it could not.
func waitForStartAttempt(ctx context.Context, b enginetest.Fixture, name string) (engine.Container, error) {
	for tick := time.Tick(10 * time.Millisecond); ; <-tick {
		if c, err := b.Inspect(ctx, name); err != nil || c.State == engine.StateRunning || c.Reason != "" {
			return c, err
		}
	}
}

// The replacement does not wait for WaitForSlot to return.
func TestReplacementStartsWhenPortIsFree(t *testing.T) {
	t.Parallel()
	b := dockerFixture(t)
	old, s := runWithReplacement(t, b)
	s.WaitForSlot = func() error {
		ctx, cancel := context.WithTimeout(t.Context(), changeTimeout)
		defer cancel()
		for polls, tick := 0, time.Tick(portPollInterval); polls < 20; polls++ {
			<-tick
			if c, err := b.Inspect(ctx, s.Name); err != nil || c.State != engine.StateCreated || c.Reason != "" {
				return fmt.Errorf("replacement = %+v, %v while its port is in use; want it only created", c, err)
			}
		}
		if err := b.Kill(ctx, old.ID); err != nil {
			return err
		}
		_, err := waitForStartAttempt(ctx, b, s.Name)
		return err
	}
	b.MustRun(t, s)
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
}

// The replacement does not start early even if nothing listens on the old container's port.
func TestReplacementNeverOverlapsOldContainer(t *testing.T) {
	t.Parallel()
	b := dockerFixture(t)
	old, s := runWithReplacement(t, b)
	killProxy(t, s)
	var early engine.Container
	s.WaitForSlot = func() (err error) {
		ctx, cancel := context.WithTimeout(t.Context(), changeTimeout)
		defer cancel()
		if early, err = waitForStartAttempt(ctx, b, s.Name); err != nil {
			return err
		}
		return b.Kill(ctx, old.ID)
	}
	if now := b.MustRun(t, s); early.State != engine.StateCreated || now.ID == early.ID {
		t.Errorf("replacement was %+v while the old container ran and is now %+v, want it unstarted and then recreated", early, now)
	}
	enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
}

// killProxy kills the docker-proxy process that listens on a spec's port.
func killProxy(t *testing.T, s engine.Spec) {
	t.Helper()
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		line, _ := os.ReadFile(path)
		if !strings.Contains(string(line), fmt.Sprintf("\x00-host-ip\x00%s\x00-host-port\x00%d\x00", s.HostIP, s.HostPort)) {
			continue
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil && syscall.Kill(pid, syscall.SIGKILL) == nil {
			testutil.WaitFor(t, "the port to be free", func() bool { return portIsFree(s.HostIP, s.HostPort) })
			return
		}
	}
	testutil.Missing(t, "needs root and an engine with docker-proxy")
}

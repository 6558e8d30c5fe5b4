package engine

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

	"orch/scripts/local"
)

// runWithReplacement runs a container, and returns it with the spec of its heir.
func runWithReplacement(t *testing.T, b engineFixture) (Container, Spec) {
	t.Helper()
	s := b.spec(t)
	old := b.run(t, s)
	waitForHello(t, s.addr(), s.Name)
	s.Name, s.Heir = s.Name+"-next", true
	s.Env = []string{"WHO=" + s.Name}
	t.Cleanup(func() { b.kill(t, s.Name) })
	return old, s
}

// waitForStartAttempt waits until the engine has started a container, or has said why not.
func waitForStartAttempt(ctx context.Context, b engineFixture, name string) (Container, error) {
	for tick := time.Tick(10 * time.Millisecond); ; <-tick {
		if c, err := b.Inspect(ctx, name); err != nil || c.State == stateRunning || c.Reason != "" {
			return c, err
		}
	}
}

// TestReplacementStartsWhenPortIsFree, and does not wait for the rest of the room.
func TestReplacementStartsWhenPortIsFree(t *testing.T) {
	t.Parallel()
	b := dockerFixture(t)
	old, s := runWithReplacement(t, b)
	s.Room = func() error {
		ctx, cancel := context.WithTimeout(t.Context(), changeTimeout)
		defer cancel()
		for polls, tick := 0, time.Tick(portPollInterval); polls < 20; polls++ {
			<-tick
			if c, err := b.Inspect(ctx, s.Name); err != nil || c.State != stateCreated || c.Reason != "" {
				return fmt.Errorf("while its port is taken it is %+v, %v", c, err)
			}
		}
		if err := b.Kill(ctx, old.ID); err != nil {
			return err
		}
		_, err := waitForStartAttempt(ctx, b, s.Name)
		return err
	}
	b.run(t, s)
	waitForHello(t, s.addr(), s.Name)
}

// TestReplacementNeverOverlapsOldContainer, even where nobody listens on the port of that.
func TestReplacementNeverOverlapsOldContainer(t *testing.T) {
	t.Parallel()
	b := dockerFixture(t)
	old, s := runWithReplacement(t, b)
	killProxy(t, s)
	var early Container
	s.Room = func() (err error) {
		ctx, cancel := context.WithTimeout(t.Context(), changeTimeout)
		defer cancel()
		if early, err = waitForStartAttempt(ctx, b, s.Name); err != nil {
			return err
		}
		return b.Kill(ctx, old.ID)
	}
	if now := b.run(t, s); early.State != stateCreated || now.ID == early.ID {
		t.Errorf("beside the one before it was %+v, and now it is %+v", early, now)
	}
	waitForHello(t, s.addr(), s.Name)
}

// killProxy ends the process by which Docker listens on the port of a spec.
func killProxy(t *testing.T, s Spec) {
	t.Helper()
	all, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, path := range all {
		line, _ := os.ReadFile(path)
		if !strings.Contains(string(line), fmt.Sprintf("\x00-host-ip\x00%s\x00-host-port\x00%d\x00", s.HostIP, s.HostPort)) {
			continue
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil && syscall.Kill(pid, syscall.SIGKILL) == nil {
			local.Until(t, "nobody listens", func() bool { return portIsFree(s.HostIP, s.HostPort) })
			return
		}
	}
	t.Skip("takes root, and an engine with docker-proxy")
}

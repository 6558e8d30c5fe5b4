package enginetest

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

func testLogsFollowAndTail(t *testing.T, b Fixture) {
	s := b.Spec(t)
	c := b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	var all, tail SyncBuffer
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		if err := b.Logs(t.Context(), c.ID, engine.Output{Follow: true}, &all); err != nil {
			t.Error(err)
		}
	})
	done := make(chan error, 1)
	go func() { done <- b.Logs(ctx, c.ID, engine.Output{Follow: true, Lines: 1}, &tail) }()
	testutil.WaitFor(t, "the lines so far", func() bool {
		return strings.Contains(all.String(), "line 1") && strings.Contains(tail.String(), "line 2")
	})
	if _, err := HTTPGet(HostAddr(s), "/log?line=next"); err != nil {
		t.Fatal(err)
	}
	testutil.WaitFor(t, "the line that follows", func() bool {
		return strings.HasSuffix(all.String(), "next\n") && strings.HasSuffix(tail.String(), "next\n")
	})
	cancel()
	if err := <-done; err != nil {
		t.Fatalf("Logs after cancellation = %v, want nil", err)
	}
	if strings.Contains(tail.String(), "line 1") {
		t.Fatalf("tail = %q, want only the last line", tail.String())
	}
	b.KillExternally(t, c)
	wg.Wait() // the other call returns when the container exits
}

func testLifecycleEvents(t *testing.T, b Fixture) {
	s := b.Spec(t)
	ctx, cancel := context.WithCancel(t.Context())
	start := time.Now()
	events := b.Events(ctx, map[string]string{"case": t.Name()})
	c := b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	if _, err := b.Inspect(ctx, c.ID); err != nil {
		t.Fatal(err)
	}
	await := func(kind string) {
		t.Helper()
		deadline := time.After(time.Minute)
		for {
			select {
			case e := <-events:
				if e.Kind != kind {
					continue // engines differ in the kill and stop events that they add
				}
				if e.ID != c.ID || e.Name != s.Name || !engine.HasLabels(e.Labels, s.Labels) || e.At.Before(start) {
					t.Fatalf("event %+v of container %+v", e, c)
				}
				return
			case <-deadline:
				t.Fatalf("no event %s", kind)
			}
		}
	}
	await("start")
	b.PauseExternally(t, c)
	await("pause")
	b.KillExternally(t, c)
	await("die")
	if err := b.Kill(ctx, c.ID); err != nil {
		t.Fatal(err)
	}
	await("destroy")
	cancel()
	testutil.WaitFor(t, "the end of the events", func() bool {
		select {
		case _, open := <-events:
			return !open
		default:
			return false
		}
	})
}

func testVolume(t *testing.T, b Fixture) {
	dir, err := os.MkdirTemp("", "engine-volume")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	// Not t.TempDir(): its parent is closed to the spec's user.
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	s := b.Spec(t, "DATA=/data/sub")
	s.Mounts = []engine.Mount{{Source: filepath.Join(dir, "volume"), Target: "/data/sub"}}
	if os.Geteuid() == 0 {
		s.User = "10001:10001"
	}
	b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	if _, err := HTTPGet(HostAddr(s), "/write"); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "volume", "written")); err != nil || string(got) != "by "+s.Name {
		t.Fatalf("the volume holds %q, %v", got, err)
	}
}

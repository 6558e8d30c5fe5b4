package enginetest

import (
	"errors"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

func testPauseAndResume(t *testing.T, b Fixture) {
	s := b.Spec(t)
	c := b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	for range 2 { // pausing twice succeeds
		if err := b.Pause(t.Context(), c.ID); err != nil {
			t.Fatal(err)
		}
	}
	testutil.WaitFor(t, "state paused", func() bool { return b.State(t, c.ID) == "paused" })
	for range 2 {
		if err := b.Resume(t.Context(), s.Name); err != nil {
			t.Fatal(err)
		}
	}
	testutil.WaitFor(t, "state running", func() bool { return b.State(t, c.ID) == "running" })
	WaitForHello(t, HostAddr(s), s.Name)
}

func testCrashLeavesContainer(t *testing.T, b Fixture) {
	c := b.MustRun(t, b.Spec(t))
	for range 2 { // crashing twice succeeds
		if err := b.Crash(t.Context(), c.ID); err != nil {
			t.Fatal(err)
		}
		testutil.WaitFor(t, "state exited", func() bool { return b.State(t, c.ID) == "exited" })
	}
	if now, err := b.Inspect(t.Context(), c.ID); err != nil || now.ExitCode != 137 {
		t.Fatalf("after a crash: %+v, %v; want exit code 137", now, err)
	}
	b.MustKill(t, c.ID)
	if err := errors.Join(b.Pause(t.Context(), c.ID), b.Resume(t.Context(), c.ID),
		b.Crash(t.Context(), c.ID)); !errors.Is(err, engine.ErrNotFound) {
		t.Fatalf("removed container: err = %v, want ErrNotFound", err)
	}
}

package enginetest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

func testRunListStop(t *testing.T, b Fixture) {
	s := b.Spec(t)
	before := time.Now()
	c := b.MustRun(t, s)
	if c.State != "running" || c.Name != s.Name || c.Image != s.Image || c.HostIP != s.HostIP || c.HostPort != s.HostPort {
		t.Fatalf("run gave %+v", c)
	}
	if c.Created.Before(before) || c.Created.After(time.Now()) {
		t.Fatalf("Created = %s, want a time during the Run that began at %s", c.Created, before)
	}
	WaitForHello(t, HostAddr(s), s.Name)
	WaitForHello(t, c.Addr, s.Name)
	list, err := b.List(t.Context(), s.Labels)
	if err != nil || len(list) != 1 {
		t.Fatalf("list gave %+v, %v", list, err)
	}
	l := list[0]
	if l.ID != c.ID || l.Name != c.Name || l.Image != c.Image || l.State != c.State || l.Addr != c.Addr ||
		l.HostIP != c.HostIP || l.HostPort != c.HostPort || !engine.HasLabels(l.Labels, s.Labels) || c.Created.Unix() != l.Created.Unix() {
		t.Fatalf("list gave %+v, run %+v", l, c)
	}
	if list, err := b.List(t.Context(), map[string]string{"orch.test": Service.RunID, "case": "another"}); err != nil || len(list) != 0 {
		t.Fatalf("list by a label that is not there gave %+v, %v", list, err)
	}
	for range 2 { // stopping a removed container succeeds
		b.MustStop(t, c.ID, time.Hour) // SIGTERM must end it
	}
	b.WantRemoved(t, c.ID)
}

func testRunTwiceAdopts(t *testing.T, b Fixture) {
	s := b.Spec(t)
	first, second := b.MustRun(t, s), b.MustRun(t, s)
	if first.ID != second.ID || second.Addr != first.Addr {
		t.Fatalf("run gave %+v, then %+v", first, second)
	}
}

func testConcurrentRunsStartOne(t *testing.T, b Fixture) {
	s := b.Spec(t)
	var wg sync.WaitGroup
	ids := make([]string, 4)
	for i := range ids {
		wg.Go(func() {
			c, err := b.Run(t.Context(), s)
			if err != nil {
				t.Error(err)
			}
			ids[i] = c.ID
		})
	}
	wg.Wait()
	slices.Sort(ids)
	if ids = slices.Compact(ids); len(ids) != 1 || ids[0] == "" {
		t.Fatalf("concurrent runs returned the containers %q, want one", ids)
	}
	WaitForHello(t, HostAddr(s), s.Name)
}

func testKillIsIdempotent(t *testing.T, b Fixture) {
	s := b.Spec(t, "DEAF=1")
	c := b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	for range 2 {
		if err := b.Kill(t.Context(), c.ID); err != nil {
			t.Fatal(err)
		}
	}
	b.WantRemoved(t, c.ID)
	b.WantRemoved(t, s.Name)
	again := b.MustRun(t, s) // the name and the port are free immediately
	if again.ID == c.ID {
		t.Fatal("a killed container's ID came back")
	}
}

func testKillPaused(t *testing.T, b Fixture) {
	s := b.Spec(t)
	c := b.MustRun(t, s)
	b.PauseExternally(t, c)
	testutil.WaitFor(t, "state paused", func() bool { return b.State(t, c.ID) == "paused" })
	if err := b.Kill(t.Context(), c.ID); err != nil {
		t.Fatal(err)
	}
	b.WantRemoved(t, c.ID)
}

func testStopPaused(t *testing.T, b Fixture) {
	s := b.Spec(t)
	c := b.MustRun(t, s)
	b.PauseExternally(t, c)
	testutil.WaitFor(t, "state paused", func() bool { return b.State(t, c.ID) == "paused" })
	b.MustStop(t, c.ID, time.Hour) // SIGTERM must end it, although it is paused
	b.WantRemoved(t, c.ID)
}

func testStopKillsAfterGrace(t *testing.T, b Fixture) {
	s := b.Spec(t, "DEAF=1")
	c := b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	start := time.Now()
	b.MustStop(t, c.ID, time.Second)
	if took := time.Since(start); took < 900*time.Millisecond {
		t.Fatalf("Stop returned after %s, before the grace period of 1s had passed", took)
	}
	b.WantRemoved(t, c.ID)
}

func testExitAtStart(t *testing.T, b Fixture) {
	s := b.Spec(t, "EXIT=7")
	if _, err := b.Run(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	testutil.WaitFor(t, "state exited", func() bool { return b.State(t, s.Name) == "exited" })
	list, err := b.List(t.Context(), s.Labels)
	if err != nil || len(list) != 1 || list[0].ExitCode != 7 || list[0].Addr != "" || list[0].HostPort != s.HostPort {
		t.Fatalf("list of a container that exited with 7 gave %+v, %v", list, err)
	}
	var out bytes.Buffer
	if err := b.Logs(t.Context(), s.Name, engine.Output{Follow: true}, &out); err != nil ||
		!strings.Contains(out.String(), "line 2: requested exit 7") {
		t.Fatalf("its logs: %q, %v", out.String(), err)
	}
}

func testRunAfterExit(t *testing.T, b Fixture) {
	s := b.Spec(t)
	first := b.MustRun(t, s)
	b.KillExternally(t, first)
	testutil.WaitFor(t, "state exited", func() bool { return b.State(t, first.ID) == "exited" })
	if c, err := b.Inspect(t.Context(), first.ID); err != nil || c.ExitCode != 137 {
		t.Fatalf("a killed container: %+v, %v; want exit code 137", c, err)
	}
	second := b.MustRun(t, s)
	if second.ID == first.ID || second.State != "running" {
		t.Fatalf("run after an exit gave %+v", second)
	}
	WaitForHello(t, HostAddr(s), s.Name)
}

func testLeftoverCreated(t *testing.T, b Fixture) {
	s := b.Spec(t)
	b.CreateOnly(t, s)
	left, err := b.Inspect(t.Context(), s.Name)
	if err != nil || left.State != "created" {
		t.Fatalf("the leftover is %+v, %v", left, err)
	}
	if c := b.MustRun(t, s); c.ID == left.ID || c.State != "running" {
		t.Fatalf("run over a leftover gave %+v", c)
	}
	WaitForHello(t, HostAddr(s), s.Name)
}

func testStartWhenPortFree(t *testing.T, b Fixture) {
	old := b.Spec(t)
	previous := b.MustRun(t, old)
	WaitForHello(t, HostAddr(old), old.Name)
	for i, before := range []func(){
		func() {}, // still running
		func() { b.PauseExternally(t, previous) },
		func() { b.KillExternally(t, previous) },
		func() { b.MustKill(t, previous.ID) }, // already removed
	} {
		before()
		s := old
		s.Name = fmt.Sprintf("%s-%d", old.Name, i)
		s.Env = []string{"WHO=" + s.Name}
		t.Cleanup(func() { b.MustKill(t, s.Name) })
		s.StartWhenPortFree, s.WaitForSlot = true, func() error { return b.Kill(t.Context(), previous.ID) }
		now, err := b.Run(t.Context(), s)
		if err != nil {
			t.Fatalf("replacement %d: %v", i, err)
		}
		WaitForHello(t, HostAddr(s), s.Name)
		b.WantRemoved(t, previous.ID)
		previous = now
	}
}

func testRunWaitsForSlot(t *testing.T, b Fixture) {
	old := b.Spec(t)
	previous := b.MustRun(t, old)
	s, errNoSlot := old, errors.New("no slot")
	s.Name, s.WaitForSlot = old.Name+"-next", func() error { return errNoSlot }
	s.Env = []string{"WHO=" + s.Name}
	t.Cleanup(func() { b.MustKill(t, s.Name) })
	if _, err := b.Run(t.Context(), s); !errors.Is(err, errNoSlot) {
		t.Fatalf("Run = %v, want the error from WaitForSlot", err)
	}
	b.WantRemoved(t, s.Name)
	s.WaitForSlot = func() error { return b.Kill(t.Context(), previous.ID) }
	b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
}

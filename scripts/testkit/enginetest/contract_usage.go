package enginetest

import (
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// testUsage checks a reader against the engine's own figure.
func testUsage(t *testing.T, b Fixture) {
	s := b.Spec(t)
	b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	read, err := b.OpenUsage(t.Context(), s.Name)
	if err != nil {
		t.Fatal(err)
	}
	var before time.Duration
	testutil.WaitFor(t, "some CPU time", func() bool {
		HTTPGet(HostAddr(s), "/work")
		before, _, _ = read(t.Context())
		return before > 0
	})
	between, err := b.CPUTime(t.Context(), s.Name)
	if err != nil {
		t.Fatal(err)
	}
	after, memory, err := read(t.Context())
	if err != nil || before > between || between > after || memory < 64<<10 || memory > 1<<30 {
		t.Errorf("CPU times %v, %v, %v and %d bytes, %v; want ascending times and a small program's memory", before,
			between, after, memory, err)
	}
}

// testCPUTime checks that the CPU time grows while a container works.
func testCPUTime(t *testing.T, b Fixture) {
	s := b.Spec(t)
	c := b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
	first, err := b.CPUTime(t.Context(), s.Name)
	if err != nil || first < 0 || first > time.Minute {
		t.Fatalf("%s at the start, %v", first, err)
	}
	testutil.WaitFor(t, "0.1s of CPU time", func() bool {
		_, err := HTTPGet(HostAddr(s), "/work")
		now, uerr := b.CPUTime(t.Context(), c.ID)
		return err == nil && uerr == nil && now >= first+100*time.Millisecond
	})
	if _, err := b.CPUTime(t.Context(), "no-such-container"); err == nil {
		t.Error("got a CPU time for a missing container, want an error")
	}
}

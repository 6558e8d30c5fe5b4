package engine

import (
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// testCPUTime checks that the CPU time grows while a container works.
func testCPUTime(t *testing.T, b engineFixture) {
	s := b.spec(t)
	c := b.MustRun(t, s)
	waitForHello(t, hostAddr(s), s.Name)
	first, err := b.CPUTime(t.Context(), s.Name)
	if err != nil || first < 0 || first > time.Minute {
		t.Fatalf("%s at the start, %v", first, err)
	}
	testutil.WaitFor(t, "0.1s of CPU time", func() bool {
		_, err := httpGet(hostAddr(s), "/work")
		now, uerr := b.CPUTime(t.Context(), c.ID)
		return err == nil && uerr == nil && now >= first+100*time.Millisecond
	})
	if _, err := b.CPUTime(t.Context(), "no-such-container"); err == nil {
		t.Error("got a CPU time for a missing container, want an error")
	}
}

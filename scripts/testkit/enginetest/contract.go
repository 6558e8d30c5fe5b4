package enginetest

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

// RunContract runs the tests that every engine must pass.
func RunContract(t *testing.T, b Fixture) {
	cases := []struct {
		name string
		run  func(t *testing.T, b Fixture)
	}{
		{"RunThenListThenStop", testRunListStop},
		{"RunTwiceAdopts", testRunTwiceAdopts},
		{"ConcurrentRunsStartOne", testConcurrentRunsStartOne},
		{"KillIsImmediateAndIdempotent", testKillIsIdempotent},
		{"KillPaused", testKillPaused},
		{"StopPaused", testStopPaused},
		{"StopWaitsForGraceThenKills", testStopKillsAfterGrace},
		{"ExitAtStart", testExitAtStart},
		{"RunAfterExitRecreates", testRunAfterExit},
		{"LeftoverCreatedIsRecreated", testLeftoverCreated},
		{"PortHeldByContainer", testPortHeldByContainer},
		{"PortHeldByProcess", testPortHeldByProcess},
		{"NoImage", testNoImage},
		{"NameHeldByForeignContainer", testNameHeldByForeignContainer},
		{"InvalidSpecs", testInvalidSpecs},
		{"NotFound", testNotFound},
		{"LogsFollowAndTail", testLogsFollowAndTail},
		{"ExecReturnsResult", testExecReturnsResult},
		{"HungExecIsKilled", testHungExecIsKilled},
		{"AttachStreamsInput", testAttachStreamsInput},
		{"Usage", testUsage},
		{"CPUTime", testCPUTime},
		{"PauseAndResume", testPauseAndResume},
		{"CrashLeavesTheContainer", testCrashLeavesContainer},
		{"LifecycleEvents", testLifecycleEvents},
		{"Volume", testVolume},
		{"VolumeUsers", testVolumeUsers},
		{"RunWaitsForSlot", testRunWaitsForSlot},
		{"StartWhenPortFree", testStartWhenPortFree},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) { c.run(t, b) })
	}
}

// Spec returns a spec with a name unique to this test and a free port. The container is removed
// when the test ends.
func (f Fixture) Spec(t *testing.T, env ...string) engine.Spec {
	t.Helper()
	name := "orch-engine-" + Service.RunID + "-" + strings.ToLower(filepath.Base(t.Name()))
	s := engine.Spec{
		Name: name, Image: f.Image, Env: append([]string{"WHO=" + name}, env...),
		Labels: map[string]string{"orch.test": Service.RunID, "case": t.Name()},
		HostIP: Service.Addr, HostPort: testutil.ReservePort(), ContainerPort: 8000,
		MemoryBytes: 64 << 20, NanoCPUs: 1e9, PidsLimit: 64,
	}
	t.Cleanup(func() { f.MustKill(t, s.Name) })
	return s
}

func (f Fixture) MustKill(t *testing.T, id string) {
	if err := f.Kill(context.WithoutCancel(t.Context()), id); err != nil {
		t.Error(err)
	}
}

// MustStop stops a container. It fails the test instead of waiting for a grace period of an hour.
func (f Fixture) MustStop(t *testing.T, id string, grace time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := f.Stop(ctx, id, grace); err != nil {
		t.Fatal(err)
	}
}

func (f Fixture) MustRun(t *testing.T, s engine.Spec) engine.Container {
	t.Helper()
	c, err := f.Run(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (f Fixture) State(t *testing.T, id string) string {
	t.Helper()
	c, err := f.Inspect(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return c.State
}

func (f Fixture) WantRemoved(t *testing.T, id string) {
	t.Helper()
	if c, err := f.Inspect(t.Context(), id); !errors.Is(err, engine.ErrNotFound) {
		t.Fatalf("inspect of a removed container: %+v, %v; want ErrNotFound", c, err)
	}
}

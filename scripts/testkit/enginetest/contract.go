package enginetest

import "testing"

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
		{"AttachWithTerminalAndOverrides", testAttachWithTerminalAndOverrides},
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

package fsm

import (
	"flag"
	"runtime/debug"
	"testing"

	"orch/scripts/testkit/testutil"
)

// TestMain makes garbage collections rarer. The tests keep little memory and copy a state for each command, so
// the collector would run most of the time. Benchmarks keep the default.
func TestMain(m *testing.M) {
	flag.Parse()
	testutil.FixPropertyCases()
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(800)
	}
	m.Run()
}

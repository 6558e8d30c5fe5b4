package fsm

import (
	"flag"
	"runtime/debug"
	"testing"
)

// TestMain makes garbage collections rarer. The tests keep little memory and copy a state for each command, so
// the collector would run most of the time. Benchmarks keep the default.
func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(800)
	}
	m.Run()
}

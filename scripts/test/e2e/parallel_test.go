package e2e

import (
	"strings"
	"sync"
	"testing"
	"time"
)

// More busy clusters than this starve each other on two cores. Tests that mostly wait have their
// own slots, because with -parallel alone they would either occupy the busy tests' slots or run
// last.
var (
	busySlots  = make(chan struct{}, 3)
	idleSlots  = make(chan struct{}, 2)
	heavySlots = make(chan struct{}, 2) // in addition to one of the others
)

// runParallel runs a test in parallel with a limited number of others.
func runParallel(t *testing.T) {
	t.Helper()
	acquireSlot(t, busySlots)
}

// runParallelIdle is like runParallel, for a test that mostly waits for one of orch's timers.
func runParallelIdle(t *testing.T) {
	t.Helper()
	acquireSlot(t, idleSlots)
}

// limitHeavyTests waits until few other tests use the race detector or flood their nodes. More of
// them at once would cost the clusters their leaders.
func limitHeavyTests(t *testing.T) {
	heavySlots <- struct{}{}
	t.Cleanup(func() { <-heavySlots })
}

// aloneReason is why a test cannot run beside others.
type aloneReason string

const (
	needsHostFirewall aloneReason = "it changes or inspects this machine's firewall"
	isBenchmark       aloneReason = "it measures time"
	needsAllCores     aloneReason = "its nodes would starve those of other tests"
)

// runAlone runs a test before the parallel ones.
func runAlone(t *testing.T, reason aloneReason) {
	t.Helper()
	t.Log("runs alone, because", reason)
	scheduled.add(t)
}

func acquireSlot(t *testing.T, slots chan struct{}) {
	t.Helper()
	scheduled.add(t)
	t.Parallel()
	slots <- struct{}{}
	began := time.Now()
	t.Cleanup(func() {
		t.Attr("own-time", time.Since(began).Round(time.Second/10).String()) // without the wait; see scripts/run/stages
		<-slots
	})
}

// scheduled has the tests that have said how they run.
var scheduled testSet

// requireScheduled keeps a test from running alone by omission, and from coming to depend on that.
func requireScheduled(t *testing.T) {
	t.Helper()
	if !scheduled.has(t) {
		t.Fatal("call runParallel, runParallelIdle or runAlone before starting a cluster")
	}
}

// testSet is a set of running tests, each with its subtests.
type testSet struct{ names sync.Map }

func (s *testSet) add(t *testing.T) {
	s.names.Store(t.Name(), true)
	t.Cleanup(func() { s.names.Delete(t.Name()) })
}

func (s *testSet) has(t *testing.T) bool {
	for name := t.Name() + "/"; strings.Contains(name, "/"); {
		name = name[:strings.LastIndex(name, "/")]
		if _, ok := s.names.Load(name); ok {
			return true
		}
	}
	return false
}

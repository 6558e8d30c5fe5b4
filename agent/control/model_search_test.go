package control

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

const (
	// fixedSeeds is the number of seeds in TestModelKeepsItsPromises.
	fixedSeeds = 50
	// fixedForkEvery is their modelStats.forkEvery.
	fixedForkEvery = 24
	// maxShrinkSteps ends the shrinking after about a minute.
	maxShrinkSteps = 3_000_000
)

// history is a list of steps; see model_step_test.go.
type history []string

// run returns the first broken promise, if any. A panic in the product is one too.
func (h history) run(stats *modelStats) (m *clusterModel, broken violation) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case violation:
			broken = p
		default:
			broken = violation{"no panic", fmt.Sprintf("%v\n%s", p, debug.Stack())}
		}
	}()
	m = newClusterModel(stats)
	for _, line := range h {
		m.runStep(line)
		m.checkWaysBack()
	}
	m.settle()
	m.checkFollower()
	return m, broken
}

// shrink returns a history that breaks the same promise, and from which no step, option or noise can be dropped.
func (h history) shrink(promise string) history {
	spent := newModelStats()
	try := func(candidate history) bool {
		if spent.steps > maxShrinkSteps {
			return false
		}
		_, broken := candidate.run(spent)
		if broken.promise == promise {
			h = candidate
		}
		return broken.promise == promise
	}
	spent.forkEvery = 0
	if !try(h) { // it fails only on a fork
		spent.forkEvery = 1
	}
	for size := 0; size != len(strings.Join(h, "")); {
		size = len(strings.Join(h, ""))
		for chunk := max(1, len(h)/2); chunk >= 1; chunk /= 2 {
			for end := len(h); end >= chunk; end -= chunk {
				try(slices.Delete(slices.Clone(h), end-chunk, end))
			}
		}
		for i := range h {
			words, required := strings.Fields(h[i]), 2
			for _, k := range allStepKinds() {
				if k.verb == words[0] {
					required = 1 + len(k.arguments)
				}
			}
			for at := len(words) - 1; at >= required; at-- {
				candidate, fewer := slices.Clone(h), slices.Delete(slices.Clone(words), at, at+1)
				if candidate[i] = strings.Join(fewer, " "); try(candidate) {
					words = fewer
				}
			}
		}
	}
	return h
}

// report fails a test with the shrunk form of a history that has broken a promise.
func (h history) report(t *testing.T, name, promise string) {
	t.Helper()
	short := h.shrink(promise)
	m, broken := short.run(newModelStats())
	t.Errorf("%s breaks %q: %s\nWith the fix, save these steps in agent/control/testdata/histories:\n\n%s\n\n%s",
		name, broken.promise, broken.detail, strings.Join(short, "\n"), m.describe(60))
}

func TestModelKeepsItsPromises(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t) // it has one goroutine
	stats := newModelStats()
	stats.forkEvery = fixedForkEvery
	histories := []history{ // for what the seeds reach only by chance
		{"apply db if-lost verify keep-one", "wait 70s", "cut-off owner", "until finishrestore", "recover", "isolate", "wait 20s", "intrude"},
		{"apply web migrate", "until begintask", "power-off n1"},
		{"deploy web built", "wait 20s", "deploy web built", "wait 40s", "prune n1 n2", "leave n3", "wait 40s"},
		{"preview a", "wait 20s", "drain n1 5m", "drain n2 5m", "drain n3 5m"},
		{"apply db", "wait 20s", "deploy db migrate no-checkpoint", "wait 8s", "deploy db", "wait 8s",
			"rollback-data oldest"},
		{"apply db", "wait 20s", "deploy db", "wait 8s", "rollback-data newest", "until beginstandby",
			"block-repository target", "wait 70s"},
		{"apply db", "wait 20s", "deploy db", "wait 8s", "rollback-data newest", "until finishrestore",
			"until advancedatarollback", "rollback-data undo"},
	}
	fixed := len(histories)
	for seed := range uint64(fixedSeeds) {
		histories = append(histories, historiesOf(seed)...)
	}
	for i, h := range histories {
		if i == fixed { // the seeds must reach the paths by themselves
			clear(stats.paths)
		}
		if _, broken := h.run(stats); broken.promise != "" {
			h.report(t, "a fixed history", broken.promise)
			return
		}
	}
	t.Logf("%d steps have reached: %v", stats.steps, stats.paths)
	for _, loop := range modelLoops {
		if stats.changes[loop.name] == 0 {
			t.Errorf("the loop %s has changed nothing in any history", loop.name)
		}
	}
	for _, promise := range []string{promiseData, promiseOneWriter, promiseStandby, promiseFencing, promiseIsolation, promiseKeep, promiseInvariants,
		promiseTurns, promiseDrain, promiseServing, promiseSameState, promiseJobs, promiseReplicas, promiseMigration, promiseVerdict, promiseStopped,
		promiseWorkers,
		promiseSide, promiseSetAside, promiseUndo, promiseCheckpoint, promiseSchedule, promiseRollback, promiseQuiet,
		promiseHealthy, promiseFailover, promiseFinished, promiseCapacity, promiseSteady, promiseWayAccepted,
		promiseWayCode, promiseWayData, promiseSuccessor, promiseLastCopy, promiseVariables, promiseAtomic,
		promiseSharedFailure, promiseRepaired, promiseRequests, promisePorts, promiseSharedCode, promiseRestartPolicy,
		promiseProtections, promiseUnpassed} {
		if stats.checks[promise] == 0 {
			t.Errorf("no history has tested %q", promise)
		}
	}
	paths := []string{"late checkpoint", "failed upload", "lost checkpoint", "project rollback", "migration undone",
		"half restored", "rollback given up", "stale rollback plan", "upload decided after a checkpoint",
		"update with one wait", "env set", "env cp", "env rollback", "variables return with their service",
		"removal by down", "removal by service rm", "action waits for an image", "leader undoes half an apply",
		"leader undoes a failed apply", "recovery from a fault", "capacity of a worker",
		"rollback for failed requests", "rollback for a closed port", "late port awaited",
		"rollback for another service's migration", "container stays down with no",
		"container stays down with on-failure:2", "protection kept by rollback", "protection kept by rollbackproject"}
	for _, way := range []string{"with code", "with data", "with part of the data", "to a renamed volume",
		"past a removed service", "past a service added again", "after a node has left", "after a prune"} {
		paths = append(paths, "way back "+way)
	}
	for _, phase := range []string{"stopping", "saving", "restoring", "starting"} {
		paths = append(paths, "election while "+phase, "fault while "+phase, "undo while "+phase)
	}
	for _, path := range paths {
		if stats.paths[path] == 0 {
			t.Errorf("no history has reached %q, only %v", path, stats.paths)
		}
	}
}

func TestModelHasEveryLoop(t *testing.T) {
	var real, modelled []string
	for _, loop := range (&leaderTerm{Control: &Control{}}).loops() {
		real = append(real, loop.name)
	}
	for _, loop := range modelLoops {
		modelled = append(modelled, loop.name)
	}
	if !slices.Equal(real, modelled) {
		t.Errorf("modelLoops = %v, want the loops of a leader: %v", modelled, real)
	}
}

func TestModelIsDeterministic(t *testing.T) {
	testutil.WithoutRace(t)
	forked, plain := newModelStats(), newModelStats() // a fork must leave no trace
	forked.forkEvery, plain.forkEvery = fixedForkEvery, 0
	for _, seed := range []uint64{0, 1, 4} {
		first, _ := generateHistory(seed).run(forked)
		second, _ := generateHistory(seed).run(plain)
		if !reflect.DeepEqual(first.s, second.s) {
			t.Errorf("seed %d ends in two states:\n%s\n%s", seed, first.describe(5), second.describe(5))
		}
	}
}

func TestFailingHistoryShrinks(t *testing.T) {
	testutil.WithoutRace(t)
	h := history{"apply web job ready", "wait 8s 5", "apply db", "elect", "wait 1s", "no-such-verb", "drain n1 5m", "wait 8s"}
	_, broken := h.run(newModelStats())
	if short := h.shrink(broken.promise); broken.promise == "" || !slices.Equal(short, history{"no-such-verb"}) {
		t.Errorf("shrunk history for %q = %q, want only the step that fails", broken.promise, short)
	}
}

// TestModelOnNewSeeds is 'make simulate-faults'. It reports the first history that breaks each promise.
func TestModelOnNewSeeds(t *testing.T) {
	if os.Getenv("MODEL_MINUTES") == "" {
		testutil.NotApplicable(t, "run 'make simulate-faults'")
	}
	minutes, err := strconv.ParseFloat(os.Getenv("MODEL_MINUTES"), 64)
	if err != nil || !(minutes >= 0) {
		t.Fatalf("invalid MINUTES %q: expected a number, such as 10", os.Getenv("MODEL_MINUTES"))
	}
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("MODEL_SEED"), fmt.Sprint(time.Now().UnixMilli())), 10, 64)
	if err != nil {
		t.Fatalf("invalid SEED %q: expected a whole number, such as 7", os.Getenv("MODEL_SEED"))
	}
	t.Logf("first seed: %d", first)
	stats, began, seed, reported := newModelStats(), time.Now(), first, map[string]bool{}
	for ; seed == first || time.Since(began).Minutes() < minutes; seed++ {
		for _, h := range historiesOf(seed) {
			if _, broken := h.run(stats); reported[broken.promise] {
				t.Errorf("seed %d breaks %q too: %.200s", seed, broken.promise, broken.detail)
			} else if broken.promise != "" {
				reported[broken.promise] = true
				h.report(t, fmt.Sprintf("'make simulate-faults MINUTES=0 SEED=%d'", seed), broken.promise)
			}
		}
	}
	t.Logf("reached: %v", stats.paths)
	t.Logf("%d seeds, %d steps, %.0f steps a second", seed-first, stats.steps, float64(stats.steps)/time.Since(began).Seconds())
}

// TestModelReplaysPastFailures runs the shrunk steps of each fault that was fixed.
func TestModelReplaysPastFailures(t *testing.T) {
	testutil.WithoutRace(t)
	files, _ := filepath.Glob("testdata/histories/*")
	if len(files) == 0 {
		t.Fatal("testdata/histories is empty")
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			var h history
			for line := range strings.Lines(strings.TrimPrefix(string(text), "\ufeff")) {
				if step, _, _ := strings.Cut(line, "#"); strings.TrimSpace(step) != "" {
					h = append(h, strings.TrimSpace(step))
				}
			}
			if len(h) == 0 {
				t.Fatal("the file has no steps")
			}
			if m, broken := h.run(newModelStats()); broken.promise != "" {
				t.Errorf("breaks %q: %s\n%s", broken.promise, broken.detail, m.describe(len(m.log)))
			}
		})
	}
}

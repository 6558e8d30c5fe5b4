package control

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// The model has two workers: "cron" has no volume, and "consumer" shares that of "files".

const promiseWorkers = "22: a worker has no more containers than replicas"

// orphanMargin (ms) allows for the passes in which a node finds a container without a row, stops it and sees it exit.
const orphanMargin = 4 * maxRoundGap

// workerWords are valid in steps, but not among their choices, because those decide what the other seeds generate.
var workerWords = []string{
	"cron", "consumer", "start-first", "after-consumer", "parallel", "long-job", "hourly", "pauseworker",
}

func makeWorker(s *appspec.Spec, replicas int) {
	s.Scale = appspec.Scale{Min: replicas, Max: 4}
	s.Health.Command = []string{"true"}
	s.Source.Marks.AllowsWorker = true
}

// reportListening stands for probes.ListeningReporter.
func (n *modelNode) reportListening(row fsm.Container) {
	sv, _ := n.view.Service(row.Service)
	if row.Observed == fsm.Running && sv.Listening == "" && sv.Spec.MayBeWorker() {
		n.report(fsm.ReportListening{Node: n.id, Service: row.Service, Number: row.Number, Created: row.Created,
			Listening: fsm.ListeningNever})
	}
}

// stopsFirst reports whether a revision may have to do without a stand-in.
func (m *clusterModel) stopsFirst(s appspec.Spec) bool {
	return m.s.StopsFirst(s) || (s.MayBeWorker() && s.Rollout.Order != appspec.StartFirst)
}

// workerLimit returns the most replicas that a plan which is still on its way may have seen. ok is false if such a
// plan may not have known that the service is a worker.
func (m *clusterModel) workerLimit(service string) (replicas int, ok bool) {
	for _, e := range slices.Backward(m.log) {
		sv, _ := e.state.Service(service)
		if !sv.IsWorker() {
			return 0, false
		}

		replicas = max(replicas, sv.Decision.Desired)
		if e.state.Stamp < m.now-4*maxProposalDelay {
			break
		}
	}
	return replicas, true
}

// checkWorkerRows checks that no row is added beyond the replicas, counting those that are being stopped.
func (m *clusterModel) checkWorkerRows(c fsm.Place) {
	limit, ok := m.workerLimit(c.Service)
	if !ok {
		return
	}

	m.stats.checks[promiseWorkers]++
	if rows := m.s.Rows(c.Service); c.StandIn || len(rows) > limit {
		m.fail(promiseWorkers, "%s has %d rows and %d replicas after %+v", c.Service, len(rows), limit, c)
	}
}

// checkWorkerContainers checks that a worker's container starts only while each of the others has a row of its own.
func (m *clusterModel) checkWorkerContainers(started *modelContainer) {
	if _, ok := m.workerLimit(started.spec.Name); !ok {
		return
	}

	m.stats.checks[promiseWorkers]++
	for _, n := range m.nodes {
		for _, c := range n.containers {
			if c.exited || c.command != "" || c.spec.Name != started.spec.Name || c.hasRow(m.s) {
				continue
			}

			if !m.outlivesDeadNode(n, c) {
				m.fail(promiseWorkers, "%s starts while generation %d of %s runs on %s", started, c.row.Generation, c, n.id)
			}
			m.stats.paths["worker beside that of a dead node"]++
		}
	}
}

func (c *modelContainer) hasRow(v *fsm.State) bool {
	row, _ := v.Container(c.row.Service, c.row.Number)
	return row.Created == c.row.Created && row.Generation == c.row.Generation
}

// outlivesDeadNode is the exception to promiseWorkers: a container has lost its row while its node was down, and
// the node has not been back for long enough to stop it.
func (m *clusterModel) outlivesDeadNode(n *modelNode, c *modelContainer) bool {
	last := len(m.log) - 1 // the last entry with its row
	for !c.hasRow(m.log[last].state) {
		last--
	}
	lostAt := m.log[last+1].state.Stamp

	wasDown := false // in a state that the plan may have seen
	for _, e := range slices.Backward(m.log[:last+1]) {
		record, isMember := e.state.Node(n.id)
		wasDown = wasDown || !isMember || isDown(record.Status)
		if e.state.Stamp < lostAt-4*maxProposalDelay {
			break
		}
	}

	backAt := max(lostAt, n.changedAt, m.electedAt)
	stoppedBy := backAt + orphanDelay + time.Duration(c.spec.Grace).Milliseconds() + orphanMargin
	return wasDown && (!n.hasLeader() || m.now < stoppedBy)
}

// generateWorkerHistory puts changes and faults into the phases of other changes.
func generateWorkerHistory(seed uint64) history {
	g := &historyGenerator{Rand: rand.New(rand.NewPCG(seed, 2))}
	g.noise = pick(g, 0, 0.5, 1)
	g.services = strings.Fields(pick(g, "cron", "cron", "cron web", "files consumer", "files consumer cron"))
	g.volumes = []string{"files"}

	g.chances = map[string]float64{"stop-first": pick(g, 0, 0, 0.25), "quiesce-stop": 0.5}
	for _, option := range rareOptions {
		g.chances[option] = 0
	}
	for _, service := range g.services {
		g.addVerb("apply", service)
	}
	g.addWait("wait", "20s")

	g.chances["crash"] = 0.15
	g.chances["unhealthy"] = 0.1
	isParallel := seed/4%3 == 0
	for range 6 + g.IntN(10) {
		verb := pick(g, "apply", "apply", "apply", "rollback", "restart", "scale", "scale", "stop", "start", "remove",
			"drain", "undrain", "move", "move", "backup", "restore", "reboot", "elect", "kill-daemon", "power-off",
			"cut-off", "slow-down", "recover", "recover", "crash", "hang", "break", "lose-dependency")
		g.addVerb(verb)
		if verb == "apply" && isParallel {
			g.steps[len(g.steps)-1] += " parallel"
		}

		if phases := strings.Fields(phasesAfter[verb]); len(phases) > 0 && g.IntN(2) == 0 {
			g.addWait(pick(g, "until", "hold"), append(phases, "pauseworker")...)
		} else {
			g.addWait("wait", "200ms", "2s", "8s", "20s", "70s")
		}
	}
	return g.steps
}

// runWorkerSteps runs steps that are separated by commas, and fails the test if they break a promise.
func runWorkerSteps(t *testing.T, m *clusterModel, steps string) {
	t.Helper()
	testutil.WithoutRace(t)
	defer func() {
		if p := recover(); p != nil {
			t.Fatalf("%v\n%s", p, m.describe(40))
		}
	}()

	for step := range strings.SplitSeq(steps, ", ") {
		m.runStep(step)
	}
}

// countCommands counts the accepted commands of a type for which matches is true.
func countCommands[C fsm.Command](m *clusterModel, matches func(C) bool) (count int) {
	for _, e := range m.log {
		if c, ok := e.command.(C); ok && e.refusal == nil && matches(c) {
			count++
		}
	}
	return count
}

func TestWorkerGetsNoStandIn(t *testing.T) {
	isStandIn := func(c fsm.Place) bool { return c.StandIn }

	for _, steps := range []string{
		"apply SPEC, wait 60s",
		"apply SPEC, wait 60s, rollback cron, wait 60s",
		"restart cron, wait 60s",
		"drain n1 5m, wait 60s",
		"lose-dependency cron, wait 60s",
		"kill-daemon n1, wait 200s",
	} {
		for spec, wantsStandIn := range map[string]bool{"cron": false, "cron start-first": true} {
			t.Run(spec+": "+steps, func(t *testing.T) {
				m := newClusterModel(newModelStats())
				runWorkerSteps(t, m, strings.ReplaceAll("apply SPEC, wait 20s, "+steps, "SPEC", spec))

				if got := countCommands(m, isStandIn); (got > 0) != wantsStandIn {
					t.Errorf("stand-ins = %d, want any: %t\n%s", got, wantsStandIn, m.describe(30))
				}
				if rows := m.s.Rotation(clusterName(modelProject, "cron")); len(rows) < 3 {
					t.Errorf("%d containers run, want 3\n%s", len(rows), m.describe(30))
				}
			})
		}
	}
}

func TestBrokenUpdateStopsOnlyOneOfThreeWorkers(t *testing.T) {
	for _, version := range []string{"crash", "unhealthy", "crash parallel"} {
		t.Run(version, func(t *testing.T) {
			m := newClusterModel(newModelStats())
			runWorkerSteps(t, m, "apply cron, wait 20s, apply cron "+version+", wait 400s")

			sv, _ := m.s.Service(clusterName(modelProject, "cron"))
			if r := sv.Newest(); r.From != 1 || r.Outcome != fsm.Good {
				t.Errorf("newest revision = %+v, want a finished rollback to 1", r)
			}

			wasReplaced := func(row fsm.Container) bool { return row.Generation > 1 }
			untouched := slices.DeleteFunc(m.s.Rows(sv.Name), wasReplaced)
			if len(untouched) != 2 {
				t.Errorf("%d containers kept running, want 2\n%s", len(untouched), m.describe(30))
			}
		})
	}
}

func TestOtherWorkersWaitUntilTheFirstIsSteady(t *testing.T) {
	m := newClusterModel(newModelStats())
	isAny := func(fsm.Renew) bool { return true }

	runWorkerSteps(t, m, "apply cron, wait 20s, apply cron, wait 9s")
	if got := countCommands(m, isAny); got != 1 {
		t.Errorf("%d containers were replaced within rollout.steady, want 1", got)
	}

	runWorkerSteps(t, m, "wait 30s")
	if got := countCommands(m, isAny); got != 3 {
		t.Errorf("%d containers were replaced, want 3\n%s", got, m.describe(30))
	}
}

func TestFailingWorkerIsLeftAloneForFiveMinutes(t *testing.T) {
	for _, fault := range []string{"lose-dependency cron", "break cron all", "hang cron n1"} {
		t.Run(fault, func(t *testing.T) {
			m := newClusterModel(newModelStats())
			isAny := func(fsm.RestartUnhealthy) bool { return true }

			runWorkerSteps(t, m, "apply cron single, wait 20s, "+fault+", wait 290s")
			if rows := m.s.Rows(clusterName(modelProject, "cron")); len(rows) != 1 || rows[0].Generation != 1 {
				t.Errorf("rows = %+v, want only the first container", rows)
			}

			runWorkerSteps(t, m, "wait 60s")
			if got := countCommands(m, isAny); got != 1 {
				t.Errorf("restarts with a stop signal = %d, want 1\n%s", got, m.describe(30))
			}
		})
	}
}

func TestWorkerIsNotAddedWhileAnotherFinishesItsJob(t *testing.T) {
	m := newClusterModel(newModelStats())
	runWorkerSteps(t, m, "apply cron single long-job, wait 20s, stop cron, wait 20s, start cron, wait 200s")

	if rows := m.s.Rotation(clusterName(modelProject, "cron")); len(rows) != 1 || rows[0].Since < modelStart+120_000 {
		t.Errorf("rows = %+v, want one that started after the job", rows)
	}
}

// longestOutage returns the longest time for which a service that had served had no container in rotation.
func (m *clusterModel) longestOutage(service string) (longest time.Duration) {
	var servedUntil int64
	for i, e := range m.log[1:] {
		if len(m.log[i].state.Rotation(service)) > 0 {
			servedUntil = e.state.Stamp
		} else if servedUntil != 0 {
			longest = max(longest, time.Duration(e.state.Stamp-servedUntil)*time.Millisecond)
		}
	}
	return longest
}

func TestSiteServesWhileItsWorkerFinishesAJob(t *testing.T) {
	for _, steps := range []string{
		"move files n3", "drain owner 10s", "restore files", "backup files", "reboot n1",
		"deploy files, wait 200s, rollback-data newest",
	} {
		// The control is a service that is not known to be a worker.
		for spec, wantsOutage := range map[string]bool{"consumer": false, "consumer start-first": true} {
			t.Run(spec+": "+steps, func(t *testing.T) {
				m := newClusterModel(newModelStats())
				files := "apply files hourly"
				if steps == "backup files" {
					files += " quiesce-stop"
				}
				runWorkerSteps(t, m, files+", wait 20s, apply "+spec+" long-job, wait 20s, "+steps+", wait 400s")

				outage := m.longestOutage(clusterName(modelProject, "files"))
				if outage == 0 || (outage > 90*time.Second) != wantsOutage {
					t.Errorf("the site paused for %s, want the time of the job: %t\n%s", outage, wantsOutage, m.describe(60))
				}
				if rows := m.s.Rotation(clusterName(modelProject, "consumer")); len(rows) != 1 {
					t.Errorf("%d workers run afterwards, want 1\n%s", len(rows), m.describe(30))
				}
			})
		}
	}
}

func TestWorkerResumesWhenItsMoveIsAborted(t *testing.T) {
	for _, delay := range []string{"1s", "99s"} {
		m := newClusterModel(newModelStats())
		runWorkerSteps(t, m, "apply files hourly, apply consumer long-job, wait 20s, move files n3, until pauseworker, "+
			"wait "+delay+", move files n1, wait 140s")

		if outage := m.longestOutage(clusterName(modelProject, "files")); outage != 0 {
			t.Errorf("the site paused for %s, want no pause", outage)
		}
		if rows := m.s.Rotation(clusterName(modelProject, "consumer")); len(rows) != 1 || rows[0].Generation != 2 {
			t.Errorf("rows = %+v, want the worker's second container", rows)
		}
	}
}

func TestRebootStopsAWorkerBeforeTheSiteThatDependsOnIt(t *testing.T) {
	m := newClusterModel(newModelStats())
	runWorkerSteps(t, m, "apply consumer long-job, wait 20s, apply files hourly after-consumer, wait 30s, "+
		"reboot n1, wait 400s")

	if outage := m.longestOutage(clusterName(modelProject, "files")); outage == 0 || outage >= longJobTime {
		t.Errorf("the site paused for %s, want only the time of the boot", outage)
	}
}

func TestWorkerThatNeverPassesBacksOffAndLeavesItsNode(t *testing.T) {
	m := newClusterModel(newModelStats())
	runWorkerSteps(t, m, "apply cron, wait 90s, crash cron n1")
	for range 12_000 {
		for _, c := range m.node("n1").containers {
			c.hung = true
		}
		runWorkerSteps(t, m, "wait 200ms")
	}

	rows := m.s.Rotation(clusterName(modelProject, "cron"))
	if len(rows) != 3 || len(m.s.RowsOn("n1")) > 0 {
		t.Errorf("%d containers are healthy, want 3 and none on n1\n%s", len(rows), m.describe(30))
	}
	if countCommands(m, func(fsm.BackOff) bool { return true }) == 0 {
		t.Error("the restarts had no backoff")
	}
}

func TestWorkerThatStartsWithoutItsQueueIsLeftAloneForFiveMinutes(t *testing.T) {
	m := newClusterModel(newModelStats())
	runWorkerSteps(t, m, "apply cron single, wait 20s, lose-dependency cron blocks-start, wait 5s, crash cron n1, wait 290s")

	if rows := m.s.Rows(clusterName(modelProject, "cron")); len(rows) != 1 || rows[0].Generation != 2 {
		t.Errorf("rows = %+v, want the container that followed the crash", rows)
	}
}

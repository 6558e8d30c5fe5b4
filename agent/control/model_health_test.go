package control

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// The promises about containers that run, but fail their health check.
const (
	promiseSharedFailure = "a shared failure stops no serving container early"
	promiseRepaired      = "a container that only a restart cures is restarted"
)

// Times in ms. They repeat the documented values, so that a wrong constant in the plans breaks a promise.
const (
	sharedFailureWait = 300_000
	noStandInWait     = 30_000
	longestRepairWait = 600_000
	// repairMargin is how long after its time in the table a container may still run: for an election, the
	// checks and a drain.
	repairMargin = 40_000
	// maxNoticeDelay is how late a container may notice that its dependency has left or returned.
	maxNoticeDelay = 2000
)

// dependencyOutage is the latest failure of something that all containers of a service query in their check.
type dependencyOutage struct {
	began, ended int64 // ended is 0 while it lasts
	// countsFrom is began, or the start of an earlier outage whose end the cluster may have missed.
	countsFrom int64

	frozen      bool // HTTP checks time out
	staggered   bool // the containers notice its start and its end at different times
	blocksStart bool // a new container does not listen
}

func (o dependencyOutage) isActive(now int64) bool {
	return o.began != 0 && (o.ended == 0 || now < o.ended+maxNoticeDelay)
}

// allStepKinds adds verbs that are not in stepKinds, because a longer list there would change what seeds generate.
func allStepKinds() []stepKind {
	return slices.Concat(stepKinds(), updateStepKinds(), []stepKind{
		{verb: "lose-dependency", arguments: [][]string{serviceArgument}, fault: true,
			options: []string{"frozen", "staggered", "blocks-start"}, run: onService((*clusterModel).loseDependency)},
		{verb: "restore-dependencies", run: func(m *clusterModel, _ []string) { m.restoreDependencies() }},
		{verb: "break", arguments: [][]string{serviceArgument, {"first", "last", "all"}}, fault: true,
			run: onService((*clusterModel).breakContainers)},
		{verb: "afflict", arguments: [][]string{serviceArgument, {string(overloaded), string(rateLimited)}}, fault: true,
			run: onService((*clusterModel).afflictContainers)},
		{verb: "report-failing", arguments: [][]string{serviceArgument, nodeArgument},
			run: onService((*clusterModel).reportFailing)},
	})
}

func (m *clusterModel) loseDependency(sv fsm.Service, options []string) {
	last := m.outages[sv.Name]
	if last.isActive(m.now) {
		return
	}

	next := dependencyOutage{
		began:       m.now,
		countsFrom:  m.now,
		frozen:      slices.Contains(options, "frozen"),
		staggered:   slices.Contains(options, "staggered"),
		blocksStart: slices.Contains(options, "blocks-start"),
	}
	if last.began != 0 && slices.ContainsFunc(m.s.Rows(sv.Name), health.HasFailedCheck) {
		next.countsFrom = last.countsFrom
	}
	m.outages[sv.Name] = next
}

func (m *clusterModel) restoreDependencies() {
	clear(m.updates.requests.inOutage)
	for name, o := range m.outages {
		if o.ended == 0 {
			o.ended = m.now
			m.outages[name] = o
		}
	}
}

func (m *clusterModel) hasDependencyOutage() bool {
	isActive := func(o dependencyOutage) bool { return o.isActive(m.now) }
	return slices.ContainsFunc(slices.Collect(maps.Values(m.outages)), isActive)
}

// breakContainers makes current containers fail their check until they are restarted.
func (m *clusterModel) breakContainers(sv fsm.Service, args []string) {
	rows := m.s.Rows(sv.Name)
	if len(rows) == 0 {
		return
	}

	switch args[0] {
	case "first":
		rows = rows[:1]
	case "last":
		rows = rows[len(rows)-1:]
	}

	for _, row := range rows {
		if c := m.node(row.Node).containerOf(row); c != nil {
			c.broken = true
		}
	}
}

// afflictContainers gives the current containers a condition that only their health check minds.
func (m *clusterModel) afflictContainers(sv fsm.Service, args []string) {
	for _, row := range m.s.Rows(sv.Name) {
		if c := m.node(row.Node).containerOf(row); c != nil {
			c.affliction = condition(args[0])
		}
	}
}

// reportFailing is not a fault, so the replacement must keep the promises of an update.
func (m *clusterModel) reportFailing(sv fsm.Service, args []string) {
	n := m.node(args[0])
	if rows := n.view.Rotation(sv.Name); len(rows) > 1 && n.hasLeader() {
		m.propose(n.id, fsm.ReportFailing{Row: rows[0].Row(), Node: n.id, Failing: true})
	}
}

// checkRowHealth rejects the combinations of fields that have a state, but that no history should lead to.
func (m *clusterModel) checkRowHealth(c fsm.Command) {
	for _, row := range m.s.Containers {
		state := row.Health()
		hasRun := row.Observed == fsm.Running || row.Observed == fsm.Stopped
		isEarly := !hasRun && state != fsm.RowStarting && state != fsm.RowBackingOff
		isUnresponsiveFromStart := state == fsm.RowUnresponsive && !row.WasHealthy && !health.HasFailedCheck(row)

		if isEarly || isUnresponsiveFromStart {
			m.fail(promiseInvariants, "after %s, a row is %q: %+v", commandName(c), state, row)
		}
	}
}

// checkSharedFailure checks a plan when it is made, because the faults may change while its commands are delayed.
func (m *clusterModel) checkSharedFailure(plan []Action) {
	if len(plan) == 0 || !m.hasDependencyOutage() {
		return
	}

	v := m.s
	for _, a := range plan {
		after, _, err := fsm.Apply(v, v.Applied+1, m.term, m.now, a.Command)
		if err != nil {
			continue
		}

		for _, row := range v.Containers {
			next, _ := after.Container(row.Service, row.Number)
			if next != row && m.lacksOnlyDependency(row) {
				m.checkSpared(a.Command, row, v, after)
			}
		}
		v = after
	}
}

// lacksOnlyDependency reports whether promiseSharedFailure covers a row.
func (m *clusterModel) lacksOnlyDependency(row fsm.Container) bool {
	sv, _ := m.s.Service(row.Service)
	if !sv.BuildWasGood(row.Build) || sv.SpecOf(row).HasScope(appspec.ScopeReplica) {
		return false
	}

	n, _ := m.s.Node(row.Node)
	hasServed := row.Status || health.HasFailedCheck(row)
	if !hasServed || row.Desired != fsm.Running || isDown(n.Status) {
		return false
	}

	wasFoundDead := row.Observed != fsm.Running || row.Health() == fsm.RowBackingOff
	condition := m.conditionOf(m.leader.node, row)
	return !wasFoundDead && (condition == dependencyDown || condition == dependencyFrozen)
}

// checkSpared checks a command that changes such a row.
func (m *clusterModel) checkSpared(c fsm.Command, row fsm.Container, before, after *fsm.State) {
	m.stats.checks[promiseSharedFailure]++
	sv, _ := before.Service(row.Service)

	switch c.(type) {
	case fsm.Relaunch, fsm.BackOff:
		m.fail(promiseSharedFailure, "%s kills %s/%d", commandName(c), row.Service, row.Number)

	case fsm.SetStatus, fsm.MarkUnhealthy:
		o := m.outages[sv.Name]
		allFail := o.ended == 0 && m.now >= o.began+maxNoticeDelay
		if allFail && countServing(after, sv) < countServing(before, sv) {
			m.fail(promiseSharedFailure, "%s takes %s/%d out of rotation", commandName(c), row.Service, row.Number)
		}

	case fsm.RestartUnhealthy:
		m.checkRestartIsDue(sv, row, after)

	case fsm.Drain, fsm.Renew:
		n, _ := before.Node(row.Node)
		isForced := sv.Stopped || sv.Removing || (n.DrainDeadline != 0 && m.now >= n.DrainDeadline)
		if row.Status && m.startsFirst(sv) && !isForced && countServing(after, sv) == 0 {
			m.fail(promiseSharedFailure, "%s stops the last container of %s", commandName(c), sv.Name)
		}
	}
}

func (m *clusterModel) checkRestartIsDue(sv fsm.Service, row fsm.Container, after *fsm.State) {
	o := m.outages[sv.Name]
	hasStandIn := m.startsFirst(sv) && slices.ContainsFunc(m.s.Rows(sv.Name), func(other fsm.Container) bool {
		n, _ := m.s.Node(other.Node)
		return other.StandIn && other.Number != row.Number && other.Desired == fsm.Running && !isDown(n.Status)
	})

	due := o.countsFrom + noStandInWait
	path := "shared failure without a stand-in"
	if hasStandIn {
		due = o.countsFrom + sharedFailureWait
		path = "shared failure with a stand-in"
	}
	if sv.IsWorker() {
		due = o.countsFrom + sharedFailureWait
		path = "shared failure of a worker"
	}
	if sv.UnhealthyRestartAt >= row.UnhealthySince {
		due = sv.UnhealthyRestartAt + sharedFailureWait
		path = "second restart in a shared failure"
	}
	m.stats.paths[path]++

	if m.now < due {
		m.fail(promiseSharedFailure, "%s/%d is restarted %d ms early", row.Service, row.Number, due-m.now)
	}
	if hasStandIn && countServing(after, sv) == 0 {
		m.fail(promiseSharedFailure, "%s/%d is restarted, but its stand-in does not answer", row.Service, row.Number)
	}
}

// startsFirst reports whether every revision of a service can have a stand-in on any node.
func (m *clusterModel) startsFirst(sv fsm.Service) bool {
	return !slices.ContainsFunc(sv.Revisions, func(r fsm.Revision) bool {
		return m.stopsFirst(r.Spec) || len(r.Spec.Volumes) > 0
	})
}

// countServing ignores readiness checks, which the dependency fails too.
func countServing(v *fsm.State, sv fsm.Service) (count int) {
	for _, row := range v.Rows(sv.Name) {
		if row.Status && row.Desired == fsm.Running {
			count++
		}
	}
	return count
}

// condition is the truth about a container, which the leader has to infer from the results of its checks.
type condition string

const (
	working          condition = "working"
	noRoute          condition = "no route"
	notListening     condition = "not listening"
	hanging          condition = "hanging"
	badImage         condition = "bad image"
	brokenInside     condition = "broken"
	brokenCheck      condition = "broken check"
	dependencyDown   condition = "dependency down"
	dependencyFrozen condition = "dependency frozen"
	overloaded       condition = "overloaded"
	rateLimited      condition = "rate-limited"
)

// conditionOf returns the condition of a row's container, as it matters to a node that checks it.
func (m *clusterModel) conditionOf(from *modelNode, row fsm.Container) condition {
	owner := m.node(row.Node)
	isCutOff := owner != from && (owner.cutOff || from.cutOff)
	if !owner.powered || isCutOff {
		return noRoute
	}

	c := owner.containerOf(row)
	switch {
	case c == nil || c.exited:
		return notListening
	case m.now < c.startedAt+startupTime:
		m.busy = true
		return notListening
	case c.hung || owner.isFrozen(c.keys()):
		return hanging
	case isBadImage(c.spec.Image):
		return badImage
	case c.broken:
		return brokenInside
	case hasTrait(c.spec.Image, failsOwnCheck):
		return brokenCheck
	}
	return cmp.Or(c.affliction, m.conditionOfDependency(c))
}

func (m *clusterModel) conditionOfDependency(c *modelContainer) condition {
	o := m.outages[c.spec.Name]
	noticed := m.now
	if o.staggered && c.startedAt < o.began {
		noticed -= int64(c.row.Number%3) * maxNoticeDelay / 2
	}

	hasBegun := o.began != 0 && noticed >= o.began
	hasEnded := o.ended != 0 && noticed >= o.ended
	switch {
	case !hasBegun || hasEnded:
		return working
	case o.blocksStart && c.startedAt > o.began:
		return notListening
	case o.frozen && c.spec.Protocol != appspec.TCP:
		return dependencyFrozen
	}
	return dependencyDown
}

// rawResult returns what the prober makes of a container in a condition. A web server does not have the default
// health path, and the other services are checked as by a command.
func rawResult(c condition, s appspec.Spec) error {
	timeout := time.Duration(s.Health.Timeout)
	switch c {
	case noRoute:
		return probe.AsUnhealthy(&probe.DialError{Err: syscall.EHOSTUNREACH}, timeout)
	case notListening:
		return probe.AsUnhealthy(&probe.DialError{Err: syscall.ECONNREFUSED}, timeout)
	case hanging, dependencyFrozen, overloaded:
		return probe.AsUnhealthy(context.DeadlineExceeded, timeout)
	}

	if s.Protocol == appspec.TCP {
		exitCodes := map[condition]int{badImage: 2, brokenInside: 1, brokenCheck: 1, dependencyDown: 1}
		return ExecResult{Code: exitCodes[c]}.failure("health.command", timeout)
	}

	statuses := map[condition]int{working: 404, badImage: 500, brokenInside: 500, dependencyDown: 503, rateLimited: 429}
	return probe.StatusFailure(s, "container", statuses[c], "")
}

// probe is the health check of a row, as a node runs it for the leader.
func (m *clusterModel) probe(from *modelNode, row fsm.Container) error {
	return ignoreMissingDefaultPath(rawResult(m.conditionOf(from, row), specOf(m.s, row)))
}

// healthPass stands for healthChecker.pass. All checks of a round end at once.
func (l *modelLeader) healthPass(v *fsm.State, now int64) []Action {
	h, at := l.health, time.UnixMilli(now)
	h.syncWatches(v, at)
	h.round++

	for _, row := range v.Containers {
		if w := h.watches[rowKeyOf(row)]; w != nil {
			l.checkHealth(v, w, now)
		}
	}

	releaseHeldFailures(h.watches, at.Add(failureHold))
	for _, w := range h.watches {
		if w.history.Doubt.NeedsOpinion {
			w.history.Doubt.Owner = l.askOwner(w.row)
		}
	}

	return planHealth(v, h.observations(), now, 0)
}

func (l *modelLeader) checkHealth(v *fsm.State, w *rowWatch, now int64) {
	s := specOf(v, w.row)
	result := probeResult{began: now}
	condition := working
	if !s.RunOnce {
		condition = l.m.conditionOf(l.node, w.row)
		result.err = rawResult(condition, s)
	}

	if sv, _ := v.Service(w.row.Service); len(sv.CalledPorts) > 0 {
		result.awaitedPort = l.health.findAwaitedPort(context.Background(), v, w.row, sv, result.err)
	}
	l.m.notePortWait(w.row)

	if condition == overloaded { // as the proxies report
		w.lastServed = now
	}

	w.round = l.health.round
	if l.health.recordCheck(w, l.health.describeCheck(v, w, result), time.UnixMilli(now)) == health.Unknown {
		return
	}

	l.probeServing(w, condition)
	l.m.busy = l.m.busy || (w.history.Fails() && w.history.Failures <= health.MaxTimeouts)
}

// probeServing stands for startServingProbe.
func (l *modelLeader) probeServing(w *rowWatch, c condition) {
	w.serving = sideProbe[health.Serving]{}
	if w.history.Passes() {
		return
	}

	result := health.ServesNothing
	if c == dependencyDown || c == dependencyFrozen || c == brokenInside {
		result = health.ServesSomething
	}
	w.serving.shared = &sideProbeResult{}
	w.serving.shared.value.Store(result)
}

func (l *modelLeader) askOwner(row fsm.Container) health.Opinion {
	owner := l.m.node(row.Node)
	switch {
	case !l.getsAnswer(owner):
		return health.OwnerUnreachable
	case l.m.probe(owner, row) == nil:
		return health.OwnerDisagrees
	}
	return health.OwnerAgrees
}

// historiesOf returns the history of a seed. Every fourth seed has a second history about health checks, as many
// have one about updates, and as many one about workers.
func historiesOf(seed uint64) []history {
	switch seed % 4 {
	case 1:
		return []history{generateHistory(seed), generateHealthHistory(seed)}
	case 2:
		return []history{generateHistory(seed), generateUpdateHistory(seed)}
	case 3:
		return []history{generateHistory(seed), generateWorkerHistory(seed)}
	}
	return []history{generateHistory(seed)}
}

// generateHealthHistory makes dependencies fail and containers break, and puts other steps into each phase.
func generateHealthHistory(seed uint64) history {
	g := &historyGenerator{Rand: rand.New(rand.NewPCG(seed, 1))}
	g.noise = pick(g, 0, 0.5, 1)
	g.services = strings.Fields(pick(g, "web", "web", "web", "db", "files", "web db", "db worker", "web etcd"))
	g.volumes = []string{"db"}
	if slices.Contains(g.services, "files") {
		g.volumes = []string{"files"}
	}

	g.chances = map[string]float64{"stop-first": pick(g, 0, 0, 0.5)}
	for _, option := range rareOptions {
		g.chances[option] = 0
	}
	for _, service := range g.services {
		g.addVerb("apply", service)
	}
	g.addWait("wait", "20s")

	g.chances["crash"] = 0.1
	g.chances["unhealthy"] = 0.1
	for range 1 + g.IntN(3) {
		g.addHealthFault(pick(g, "lose-dependency", "lose-dependency", "break"))
		g.addWait("wait", "200ms", "2s", "8s", "40s", "70s", "340s")
		g.steps = append(g.steps, "restore-dependencies", "recover")
		g.addWait("wait", "1s", "3s", "20s")
	}

	g.addHealthFault(pick(g, "break", "break", "report-failing"))
	return g.steps
}

func (g *historyGenerator) addHealthFault(verb string) {
	g.addVerb(verb)
	for range g.IntN(4) {
		if phases := strings.Fields(phasesAfter[verb]); len(phases) > 0 && g.IntN(2) == 0 {
			g.addWait(pick(g, "until", "hold"), phases...)
		} else {
			g.addWait("wait", "200ms", "2s", "8s", "20s", "31s")
		}

		verb = pick(g, "elect", "elect", "apply", "apply", "rollback", "restart", "scale", "drain", "undrain", "move",
			"backup", "reboot", "deploy", "rollback-project", "rollback-data", "kill-daemon", "power-off", "cut-off",
			"slow-down", "crash", "hang", "break", "lose-dependency", "report-failing")
		g.addVerb(verb)
	}
}

// The promises must allow for any mix of faults, so only this test shows that a simple repair is quick.
func TestModelRestartsUnhealthyContainersOnTime(t *testing.T) {
	testutil.WithoutRace(t)
	for _, c := range []struct {
		service, steps string
		restarts       int
	}{
		{"web", "lose-dependency web staggered, wait 3s, restore-dependencies, wait 20s", 0},
		{"web", "lose-dependency web frozen, wait 140s, elect, wait 140s", 0},
		{"web", "lose-dependency web, wait 170s, elect, wait 170s", 1},
		{"web single", "lose-dependency web blocks-start, wait 340s", 0},
		{"db", "lose-dependency db, wait 300s", 1},
		{"db", "lose-dependency db, wait 380s", 2},
		{"web", "break web first, wait 20s", 1},
		{"web", "break web all, wait 40s", 2},
		{"db", "break db all, wait 20s, elect, wait 25s", 1},
		{"web", "report-failing web n2, wait 20s", 1},
		{"web", "afflict web overloaded, wait 340s", 0},
		{"web", "afflict web rate-limited, wait 170s, elect, wait 170s", 0},
	} {
		t.Run(c.steps, func(t *testing.T) {
			m := newClusterModel(newModelStats())
			for step := range strings.SplitSeq("apply "+c.service+", wait 20s, "+c.steps, ", ") {
				m.runStep(step)
			}

			restarts := 0
			for _, e := range m.log {
				switch command := e.command.(type) {
				case fsm.RestartUnhealthy, fsm.Renew:
					restarts++
				case fsm.Relaunch:
					if command.Row.Number == 1 { // a stand-in may be unable to start
						t.Errorf("the first container was killed: %s", command.Reason)
					}
				}
			}
			if restarts != c.restarts {
				t.Errorf("restarts = %d, want %d\n%s", restarts, c.restarts, m.describe(30))
			}
		})
	}
}

func TestModelServesAgainAfterARestartInASharedFailure(t *testing.T) {
	for _, restart := range []string{"move db n2", "backup db", "drain owner 5m", "crash db owner"} {
		m := newClusterModel(newModelStats())
		steps := history{"apply db quiesce-stop", "wait 20s", "lose-dependency db", "wait 8s", restart, "wait 25s"}
		for _, step := range steps {
			m.runStep(step)
		}

		rows := m.s.Rotation(clusterName(modelProject, "db"))
		if len(rows) != 1 {
			t.Errorf("after %q, %d containers serve, want 1\n%s", restart, len(rows), m.describe(20))
		}
	}
}

func TestModelPlacesOneStandInDuringALongSharedFailure(t *testing.T) {
	m := newClusterModel(newModelStats())
	for _, step := range []string{"apply web", "wait 20s", "lose-dependency web", "wait 1000s"} {
		m.runStep(step)
	}

	standIns := 0
	for _, e := range m.log {
		if place, ok := e.command.(fsm.Place); ok && place.StandIn {
			standIns++
		}
	}
	if standIns != 1 {
		t.Errorf("stand-ins = %d, want 1\n%s", standIns, m.describe(30))
	}
}

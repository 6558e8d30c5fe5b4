package control

import (
	"errors"
	"maps"
	"slices"
	"time"

	"orch/fsm"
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
	// repairLimit allows for one such wait, a backoff, and the restarts of the other containers.
	repairLimit = sharedFailureWait + 120_000
	// maxNoticeDelay is how late a container may notice that its dependency has left or returned.
	maxNoticeDelay = 2000
)

var (
	errDependencyDown   = &Unhealthy{Reason: "status 503", responded: true}
	errDependencyFrozen = &Unhealthy{Reason: "timed out", Silent: true}
	errBrokenContainer  = &Unhealthy{Reason: "status 500", responded: true}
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
	return append(stepKinds(), []stepKind{
		{verb: "lose-dependency", arguments: [][]string{serviceArgument}, fault: true,
			options: []string{"frozen", "staggered", "blocks-start"}, run: onService((*clusterModel).loseDependency)},
		{verb: "restore-dependencies", run: func(m *clusterModel, _ []string) { m.restoreDependencies() }},
		{verb: "break", arguments: [][]string{serviceArgument, {"first", "last", "all"}}, fault: true,
			run: onService((*clusterModel).breakContainers)},
		{verb: "report-failing", arguments: [][]string{serviceArgument, nodeArgument},
			run: onService((*clusterModel).reportFailing)},
	}...)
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
	if last.began != 0 && slices.ContainsFunc(m.s.Rows(sv.Name), fsm.Container.IsUnhealthy) {
		next.countsFrom = last.countsFrom
	}
	m.outages[sv.Name] = next
}

func (m *clusterModel) restoreDependencies() {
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

// reportFailing is not a fault, so the replacement must keep the promises of an update.
func (m *clusterModel) reportFailing(sv fsm.Service, args []string) {
	n := m.node(args[0])
	if rows := n.view.Rotation(sv.Name); len(rows) > 1 && n.hasLeader() {
		m.propose(n.id, fsm.ReportFailing{Row: rows[0].Row(), Node: n.id, Failing: true})
	}
}

// probeApplication is the health check of a reachable container with a working image.
func (m *clusterModel) probeApplication(c *modelContainer) error {
	if c.broken {
		return errBrokenContainer
	}

	o := m.outages[c.spec.Name]
	noticed := m.now
	if o.staggered && c.startedAt < o.began {
		noticed -= int64(c.row.Number%3) * maxNoticeDelay / 2
	}

	hasBegun := o.began != 0 && noticed >= o.began
	hasEnded := o.ended != 0 && noticed >= o.ended
	switch {
	case !hasBegun || hasEnded:
		return nil
	case o.blocksStart && c.startedAt > o.began:
		return &Unhealthy{Reason: "connection refused", dialFailed: true}
	case o.frozen && c.spec.Protocol != fsm.TCP:
		return errDependencyFrozen
	}
	return errDependencyDown
}

func isDependencyError(err error) bool {
	return errors.Is(err, errDependencyDown) || errors.Is(err, errDependencyFrozen)
}

// probeServing stands for startServingProbe. checkErr is the result of the row's health check.
func (l *modelLeader) probeServing(w *rowWatch, checkErr error) {
	w.serving = sideProbe[servingState]{}
	if checkErr == nil {
		return
	}

	result := servesNothing
	if isDependencyError(checkErr) || errors.Is(checkErr, errBrokenContainer) {
		result = servesSomething
	}
	w.serving.shared = &sideProbeResult{}
	w.serving.shared.value.Store(result)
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
	if !sv.BuildWasGood(row.Build) || sv.SpecOf(row).HasScope(fsm.ScopeReplica) {
		return false
	}

	n, _ := m.s.Node(row.Node)
	hasServed := row.Status || row.IsUnhealthy()
	if !hasServed || row.Desired != fsm.Running || isDown(n.Status) {
		return false
	}

	wasFoundDead := row.Observed != fsm.Running || row.RetryAt > row.Since
	return !wasFoundDead && isDependencyError(m.probe(m.leader.node, row))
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
		return m.s.StopsFirst(r.Spec) || len(r.Spec.Volumes) > 0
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

// awaitRepairs waits until no broken container runs on a node that the leader can reach.
func (m *clusterModel) awaitRepairs() {
	deadline := m.now + repairLimit
	for {
		n, c := m.findBrokenContainer()
		if c == nil {
			return
		}

		m.stats.checks[promiseRepaired]++
		if m.now < deadline {
			m.wait(20*time.Second, 0)
			continue
		}

		if n.hasLeader() {
			m.fail(promiseRepaired, "%s is still broken %d s after the other faults have ended", c, repairLimit/1000)
		}
		return
	}
}

func (m *clusterModel) findBrokenContainer() (*modelNode, *modelContainer) {
	for _, n := range m.nodes {
		for _, c := range n.containers {
			if c.broken && !c.exited {
				return n, c
			}
		}
	}
	return nil, nil
}

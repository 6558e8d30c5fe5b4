package control

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The promises about a cluster whose faults have ended.
const (
	promiseQuiet    = "no plan keeps proposing"
	promiseHealthy  = "a service is healthy, or says why not"
	promiseFailover = "a service without data does not wait for a lost machine"
	promiseFinished = "what has begun ends"
)

const (
	// quietTime is longer than every timer of the model's specs, and than replaceAfter.
	quietTime = 150 * time.Second
	// settleLimit begins after the wait between two attempts at a move.
	settleLimit = 12 * time.Minute
	// maxSettleProposals ends a history early in which a plan proposes at every pass.
	maxSettleProposals = 500
	// previewRemovalTime is enough to drain a preview's containers and delete its volumes.
	previewRemovalTime = 15 * time.Second
)

// settle ends the faults, and checks the cluster twice: as the history has left it, and after a user has
// undone the drains, replaced the lost data and applied working versions.
func (m *clusterModel) settle() {
	lost := slices.IndexFunc(m.nodes, func(n *modelNode) bool { return !n.powered && n.bootsAt == 0 })
	for i, n := range m.nodes {
		if i != lost {
			m.recoverNode(n)
		}
		for _, c := range n.containers {
			c.hung, c.affliction = false, ""
			c.broken = c.broken && !c.spec.LimitsRestarts() // only a user would restart it
		}
	}
	m.restoreDependencies()
	m.awaitRepairs()
	if lost >= 0 {
		m.checkWithoutOneNode()
		m.recoverNodes(nil)
		m.awaitRepairs() // there may have been no leader without that node
	}
	m.awaitRollback()
	m.waitUntilQuiet()
	m.awaitRollback() // its command may have been on its way
	m.checkAtomicEnded()
	if m.checkSettled() {
		return
	}
	for range 4 { // each repair may have to wait for the one before
		m.noteFault() // abandoning data and undoing drains are not the subject here
		m.repair()
		if m.waitUntilQuiet(); m.checkSettled() {
			return
		}
	}
	m.fail(promiseHealthy, "the user's repairs do not help")
}

// checkWithoutOneNode checks the services that need nothing from a machine that stays off.
func (m *clusterModel) checkWithoutOneNode() {
	independent := func(sv fsm.Service) bool {
		return len(sv.Spec.Volumes)+len(sv.Spec.DependsOn) == 0 && !sv.Spec.RunOnce && !m.hasCause(sv)
	}
	if m.s.Reboot.Active() || !slices.ContainsFunc(m.s.Services, independent) {
		return
	}
	m.wait(quietTime, 0)
	running := slices.DeleteFunc(slices.Clone(m.s.Nodes), func(n fsm.Node) bool { return !schedulable(n) })
	if m.leader == nil || len(running) < len(m.nodes)-1 {
		return
	}
	for _, sv := range m.s.Services {
		if !independent(sv) {
			continue
		}
		m.stats.checks[promiseFailover]++
		for try := 0; m.problemOf(sv) != "" && try < 30; try++ { // it may be rebalanced just now
			m.wait(time.Second, 0)
			sv, _ = m.s.Service(sv.Name)
		}
		if problem := m.problemOf(sv); problem != "" {
			m.fail(promiseFailover, "%s %s", sv.Name, problem)
		}
	}
}

func (m *clusterModel) waitUntilQuiet() {
	began, last, seen := m.now, m.now, len(m.log)
	for _, r := range m.s.Volumes {
		began = max(began, moveRetryAt(r))
	}
	var culprit logEntry
	proposals := 0
	for m.now < max(last+quietTime.Milliseconds(), began+30_000) || m.s.Reboot.Active() {
		if m.now-began > settleLimit.Milliseconds() || proposals > maxSettleProposals {
			m.fail(promiseQuiet, "%s still proposes %s after %d s", culprit.source, commandName(culprit.command), (m.now-began)/1000)
		}
		m.recoverStoppedNodes()
		m.wait(30*time.Second, 0)
		for ; seen < len(m.log); seen++ {
			if e := m.log[seen]; !m.isRoutine(e, m.log[seen-1]) {
				culprit, last, proposals = e, e.state.Stamp, proposals+1
			}
		}
	}
	m.stats.checks[promiseQuiet]++
}

// recoverStoppedNodes starts the nodes that have finished leaving.
func (m *clusterModel) recoverStoppedNodes() {
	for _, n := range m.nodes {
		if !n.powered && n.bootsAt == 0 {
			m.recoverNode(n)
		}
	}
}

// isRoutine reports whether a command belongs to what a quiet cluster does forever: jobs, backups, and
// the restarts of containers that cannot run.
func (m *clusterModel) isRoutine(e, previous logEntry) bool {
	if e.command.Kind() == fsm.KindReportResponses {
		return true
	}
	if !m.isLoop(e.source) { // a node may report what has changed
		return e.refusal == nil && e.state.Changed != previous.state.Changed
	}
	if e.refusal != nil { // of two replicas that are ready in one pass, the state lets one freeze
		return e.command.Kind() == fsm.KindFreezeStandby && previous.command.Kind() == fsm.KindFreezeStandby && previous.state.Stamp == e.state.Stamp
	}
	before := previous.state
	var row fsm.Row
	switch c := e.command.(type) {
	case fsm.BeginJob, fsm.BeginStandby, fsm.FreezeStandby:
		return true
	case fsm.PauseWorker:
		row = c.Row
	case fsm.Stop:
		row = c.Row
	case fsm.SetStatus:
		row = c.Row
	case fsm.SetReadiness:
		row = c.Row
	case fsm.Relaunch:
		row = c.Row
	case fsm.BackOff:
		row = c.Row
	case fsm.RestartUnhealthy:
		container, found := before.Container(c.Row.Service, c.Row.Number)
		return found && isBadImage(container.Image) && isRunningWorker(before, container)
	}
	container, found := before.Container(row.Service, row.Number)
	_, restarts := e.command.(fsm.Relaunch)
	cannotRun := isBadImage(container.Image) || !m.isObtainable(container.Image)
	return found && (cannotRun || slices.ContainsFunc(before.RowVolumes(container), func(r fsm.VolumeRecord) bool {
		_, method := before.StandbyGroup(r.Key)
		return r.Missing || method == appspec.QuiesceStop && !restarts
	}))
}

// checkSettled reports whether all is well. What is not must have a cause, and the status must name it.
// It looks several times, because a container may be stopped for a copy, or be between two restarts.
func (m *clusterModel) checkSettled() (well bool) {
	healthy, caused, explained := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for range 40 {
		open := false
		for _, sv := range m.s.Services {
			if healthy[sv.Name] = healthy[sv.Name] || m.problemOf(sv) == ""; !healthy[sv.Name] {
				open, caused[sv.Name], explained[sv.Name] = true, caused[sv.Name] || m.hasCause(sv), explained[sv.Name] || m.saysWhy(sv)
			}
		}
		if !open {
			break
		}
		m.wait(500*time.Millisecond, 0)
	}
	well = !m.hasDrainedNode() && len(m.lostVolumes()) == 0
	for _, sv := range m.s.Services {
		m.stats.checks[promiseHealthy]++
		switch well = well && healthy[sv.Name]; {
		case healthy[sv.Name]:
		case !caused[sv.Name]:
			m.fail(promiseHealthy, "%s %s, without a cause", sv.Name, m.problemOf(sv))
		case !explained[sv.Name]:
			m.fail(promiseHealthy, "%s %s, and nothing says why", sv.Name, m.problemOf(sv))
		}
	}
	if well {
		m.checkFinished()
	}
	return well
}

// problemOf says how a service differs from its spec, or returns "".
func (m *clusterModel) problemOf(sv fsm.Service) string {
	rows, wanted := m.s.Rows(sv.Name), sv.Decision.Desired
	switch {
	case sv.Removing:
		return "is not removed"
	case sv.Stopped || sv.Completed():
		wanted = 0
	case sv.HasDownContainer():
		return "has a container that stays down"
	case sv.Newest().Outcome != fsm.Good:
		return "is not rolled out"
	}
	if len(rows) != wanted || countHealthy(rows) != wanted {
		return fmt.Sprintf("has %d healthy of %d containers, and wants %d", countHealthy(rows), len(rows), wanted)
	}
	if slices.ContainsFunc(rows, func(row fsm.Container) bool { return row.Build != sv.Newest().Build || row.OnDefaultNetwork }) {
		return "has outdated containers"
	}
	return ""
}

func (m *clusterModel) hasDrainedNode() bool {
	return slices.ContainsFunc(m.s.Nodes, func(n fsm.Node) bool { return n.Drained() })
}

// lostVolumes returns the volumes whose data are nowhere, or that never got their copy.
func (m *clusterModel) lostVolumes() []fsm.VolumeRecord {
	return slices.DeleteFunc(slices.Clone(m.s.Volumes), func(r fsm.VolumeRecord) bool {
		return !r.Missing && (r.Node != "" || m.s.Claimable(r))
	})
}

// hasCause reports whether something that a user has to repair can explain a service's problem.
func (m *clusterModel) hasCause(sv fsm.Service) bool {
	return !m.isObtainable(sv.Spec.Image) || m.hasCauseBesideImage(sv)
}

func (m *clusterModel) hasCauseBesideImage(sv fsm.Service) bool {
	p, _ := m.s.Project(sv.Spec.Project)
	if p.Preview.Sleep.NoRoom != "" || isBadRevision(sv.Newest()) || m.hasRunFailedByFault(sv) || m.hasDrainedNode() {
		return true
	}
	if m.awaitsStoppedMigration(sv) || m.keepsBrokenCheck(sv) {
		return true
	}
	for name := range sv.Spec.DependsOn {
		if other, exists := m.s.Service(name); !exists || other.Stopped || m.problemOf(other) != "" {
			return true
		}
	}
	return slices.ContainsFunc(m.lostVolumes(), func(lost fsm.VolumeRecord) bool {
		return slices.ContainsFunc(m.s.VolumeGroup(lost.Key), func(r fsm.VolumeRecord) bool { return slices.Contains(m.s.VolumeUsers(r.Name()), sv.Name) })
	})
}

// saysWhy looks where 'orchctl status' and 'orchctl ps' do.
func (m *clusterModel) saysWhy(sv fsm.Service) bool {
	_, failed := sv.FailedRun()
	_, blocked := m.s.DependencyWait(sv)
	return failed || blocked || sv.HasDownContainer() || sv.Newest().Outcome == fsm.Failed && sv.Newest().Reason != "" || UnplacedRows(m.s, m.now)[sv.Name].Reason != "" ||
		slices.ContainsFunc(m.s.Rows(sv.Name), func(row fsm.Container) bool { return !row.Status && row.Reason != "" }) ||
		slices.ContainsFunc(Upcoming(m.s, m.now, nil), func(p Pending) bool {
			return strings.Contains(p.What+p.Reason, sv.Name) && !strings.HasSuffix(p.Reason, "updated and healthy")
		})
}

// checkFinished checks a cluster in which all services are well.
func (m *clusterModel) checkFinished() {
	m.stats.checks[promiseFinished]++
	var left []string
	for _, r := range m.s.Volumes {
		if _, restoring := m.s.RestoreOf(r.Key); r.Moving() || restoring {
			left = append(left, "the move or restore of "+r.Key)
		}
	}
	for _, key := range m.s.BackupKeys() {
		r, _ := m.s.Volume(key)
		if b, _ := m.s.BackupRecord(key); r.State != fsm.VolumeNew && m.now-b.History.Newest.At > 2*backupInterval.Milliseconds() {
			left = append(left, "a backup of "+key)
		}
	}
	for _, sv := range m.s.Services {
		for name := range sv.Spec.Jobs {
			if runs := sv.Job(name).Runs; !sv.Stopped && (len(runs) == 0 || m.now-runs[len(runs)-1].Began > quietTime.Milliseconds()) {
				left = append(left, "a run of the job of "+sv.Name)
			}
		}
	}
	for _, p := range m.s.Projects {
		if p.IsPreview() && m.now > p.Preview.Expires+quietTime.Milliseconds() {
			left = append(left, "the removal of "+p.Name)
		}
	}
	if len(m.s.Trust.Authorities) > 1 || len(m.s.Trust.Gossip) > 1 {
		left = append(left, "the key rotation")
	}
	if len(m.voters) != len(m.nodes) || slices.ContainsFunc(m.voters, func(v Voter) bool { return !v.Voter }) {
		left = append(left, "the change of voters")
	}
	if len(left) > 0 {
		m.fail(promiseFinished, "still waiting for %s", strings.Join(left, ", "))
	}

	m.checkRemovalsEnd()
}

// checkRemovalsEnd waits for the previews that are being removed, because one may have expired just now.
func (m *clusterModel) checkRemovalsEnd() {
	for _, p := range m.s.Projects {
		if !p.Preview.Removing {
			continue
		}

		m.wait(previewRemovalTime, 0)
		if _, exists := m.s.Project(p.Name); exists {
			m.fail(promiseFinished, "still waiting for the removal of %s", p.Name)
		}
	}
}

// repair does what the status asks of a user.
func (m *clusterModel) repair() {
	for _, n := range m.s.Nodes {
		if n.Status == fsm.NodeDraining {
			m.request(fsm.SetNodeStatus{ID: n.ID, Seen: n.Index, Status: fsm.NodeAlive})
		}
		m.request(fsm.DrainNode{ID: n.ID})
	}
	m.wait(time.Second, 0)
	for _, r := range m.lostVolumes() {
		if from, readable := m.s.StandbyOf(r.Key); !readable || !m.restoreFrom(from) {
			m.request(fsm.MoveVolume{Key: r.Key, Seen: r.Index, To: m.nodeOfGroup(r), Abandon: true})
		}
		m.wait(5*time.Second, 0)
	}
	for _, sv := range m.s.Services {
		switch p, _ := m.s.Project(sv.Spec.Project); {
		case m.problemOf(sv) == "" || sv.Removing:
		case p.IsPreview():
			m.request(fsm.RemovePreview{Parent: p.Preview.Parent, Name: p.Preview.Name})
		case isBadRevision(sv.Newest()) || sv.Newest().Outcome == fsm.Failed || len(sv.Spec.DependsOn) > 0,
			!m.isObtainable(sv.Spec.Image), sv.HasDownContainer(), m.awaitsStoppedMigration(sv):
			spec := sv.Spec
			spec.Image, spec.Before, spec.DependsOn = m.unique("good"), nil, nil
			m.request(resolved(fsm.PutService{Spec: spec}))
		}
	}
}

// nodeOfGroup returns where a lost volume starts again: with those that it is mounted with.
func (m *clusterModel) nodeOfGroup(lost fsm.VolumeRecord) string {
	for _, r := range append(m.s.VolumeGroup(lost.Key), lost) {
		if r.Node != "" && (!r.Missing || r.Key == lost.Key) {
			return r.Node
		}
	}
	return m.nodes[0].id
}

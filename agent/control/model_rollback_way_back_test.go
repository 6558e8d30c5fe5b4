package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The promises about what 'orchctl history' shows.
const (
	promiseWayAccepted = "a way back that history shows is accepted"
	promiseWayCode     = "a way back ends with the code of its deployment"
	promiseWayData     = "a way back ends with the data of its deployment, or names what it lacks"
)

// modelWay is one rollback that the history offers.
type modelWay struct {
	*plan.WayBackInfo
	to       uint64
	withData bool
}

func (w modelWay) String() string {
	return fmt.Sprintf("rollback --to %d --with-data=%t (%s)", w.to, w.withData, w.Summary)
}

// cancels reports whether it only ends a rollback that has replaced no data.
func (w modelWay) cancels() bool { return w.withData && len(w.Volumes) == 0 }

func (m *clusterModel) shownWays() (ways []modelWay) {
	for _, d := range plan.Deployments(m.s, modelProject, plan.Now{Cluster: m.now}) {
		if d.WayBack.Code {
			ways = append(ways, modelWay{WayBackInfo: d.WayBack, to: d.Number})
		}
		if d.WayBack.Data {
			ways = append(ways, modelWay{WayBackInfo: d.WayBack, to: d.Number, withData: true})
		}
	}
	return ways
}

// commandOf names the volumes that the printed command does.
func (m *clusterModel) commandOf(w modelWay) fsm.Command {
	base := m.s.History(modelProject).Latest().Number
	if !w.withData {
		return fsm.RollBackProject{Project: modelProject, To: w.to, Base: base, Request: "way-back"}
	}
	return fsm.BeginDataRollback{Project: modelProject, To: w.to, Base: base,
		Volumes: strings.Split(w.DataCommand, " --volume ")[1:]}
}

// checkpointOf returns the checkpoint that a way restores, and whether orchctl would first wait for its upload.
func (m *clusterModel) checkpointOf(w modelWay) (c fsm.Checkpoint, uploading bool) {
	h := m.s.History(modelProject)
	for _, c := range h.Checkpoints {
		if w.withData && fsm.CheckpointName(c.ID) == w.Checkpoint {
			return c, m.s.CheckpointStatus(h, c.ID, m.now) == fsm.CheckpointUploading
		}
	}
	return fsm.Checkpoint{}, false
}

// checkWaysBack runs after each step. It checks each way on the state, and runs it on a fork of the cluster if the
// deployments, the images or the nodes have changed since it last did.
func (m *clusterModel) checkWaysBack() {
	h := m.s.History(modelProject)
	situation := fmt.Sprint(h.Latest().Number, h.Latest().Result(), h.Rollback.Phase)
	for _, n := range m.nodes {
		situation += fmt.Sprint(n.powered, n.images.prunedAt, m.wasRemoved(n.id))
	}
	for _, w := range m.shownWays() {
		m.checkWay(w)
		key := situation + w.String()
		if m.triedWays[key] || m.stats.forkEvery == 0 {
			continue
		}
		m.triedWays[key] = true
		isNew := func(path string) bool { return m.stats.paths[path] == 0 }
		if len(m.triedWays)%m.stats.forkEvery == 0 || slices.ContainsFunc(m.casesOf(w), isNew) {
			m.runOnFork(w)
		}
	}
}

// checkWay compares the revisions that a way leads to, or the content of its checkpoint, with the release.
func (m *clusterModel) checkWay(w modelWay) {
	m.stats.checks[promiseWayAccepted]++
	release := m.releases[w.to]
	checkpoint, uploading := m.checkpointOf(w)
	after, _, err := fsm.Apply(m.s, m.s.Applied+1, m.term, m.now, m.commandOf(w))
	if release == nil || (err != nil && !uploading) {
		m.fail(promiseWayAccepted, "%s is a removal, or is refused: %v", w, err)
	}
	if w.cancels() {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(release.services)) {
		s := release.services[name]
		if s.removed || !m.hasService(name) {
			if !w.withData || !slices.Contains(w.Removed, name) {
				m.fail(promiseWayCode, "%s does not say that %s was removed", w, name)
			}
		} else if w.withData {
			m.checkCoverage(w, s.spec)
		}
	}
	for _, v := range checkpoint.Volumes {
		if v.Backup != "" && slices.Contains(w.Volumes, v.Key) {
			m.checkVersion(w, v.Key, m.checkpoints.find(v.Backup).version)
		}
	}
	if !w.withData {
		m.checkCodeOf(w, after.ProjectServices(modelProject))
	}
}

func (m *clusterModel) checkCoverage(w modelWay, spec appspec.Spec) {
	named := slices.Concat(w.Volumes, w.MissingVolumes, w.ExcludedVolumes)
	for _, v := range spec.Volumes {
		if m.releases[w.to].versions[v.Key(1)] != 0 && !slices.Contains(named, v.Name) {
			m.fail(promiseWayData, "%s neither restores nor names %s", w, v.Name)
		}
	}
}

// checkVersion checks that data contain the writes of a release. checkRestoredData rules out later migrations.
func (m *clusterModel) checkVersion(w modelWay, key string, version int) {
	want, known := m.releases[w.to].versions[key]
	if !known {
		return
	}
	m.stats.checks[promiseWayData]++
	ancestor := version
	for ancestor > want {
		ancestor = m.data.parents[ancestor-1]
	}
	if ancestor != want {
		m.fail(promiseWayData, "%s gives %s version %d, which does not descend from %d", w, key, version, want)
	}
}

func (m *clusterModel) checkCodeOf(w modelWay, services []fsm.Service) {
	m.stats.checks[promiseWayCode]++
	for _, sv := range services {
		if w.cancels() && sv.StartPending { // it did not run before the rollback either
			continue
		}
		if problem := m.releases[w.to].difference(sv); problem != "" {
			m.fail(promiseWayCode, "after %s, %s", w, problem)
		}
	}
}

// runOnFork holds the fork to every other promise too.
func (m *clusterModel) runOnFork(w modelWay) {
	f := m.fork()
	clear(f.outages)
	defer func() {
		m.stats.steps += f.stats.steps
		switch p := recover().(type) {
		case nil:
		case violation:
			m.fail(p.promise, "%s\nThat was on a fork at index %d, for %s:\n%s", p.detail, m.s.Applied, w, f.describe(40))
		default:
			panic(p)
		}
	}()
	if obstacle := f.takeWay(w); obstacle != "" {
		m.stats.paths["way back "+obstacle]++
		return
	}
	for _, path := range m.casesOf(w) {
		m.stats.paths[path]++
	}
}

// takeWay ends the faults, and follows a rollback until its containers run. It returns why that did not come about,
// if the cluster could not have known when it showed the way.
func (m *clusterModel) takeWay(w modelWay) (obstacle string) {
	for _, n := range m.nodes {
		if record, member := m.s.Node(n.id); member && record.Status != fsm.NodeLeft {
			m.recoverNode(n)
		}
		for _, c := range n.containers {
			c.hung = false
			c.broken = false
		}
	}
	isShown := func() bool {
		return slices.ContainsFunc(m.shownWays(), func(other modelWay) bool {
			sameVolumes := !w.withData || other.DataCommand == w.DataCommand
			return other.to == w.to && other.withData == w.withData && sameVolumes
		})
	}
	m.awaitNone(promiseWayAccepted, func() string {
		if _, uploading := m.checkpointOf(w); uploading {
			return "its checkpoint is not uploaded"
		}
		return ""
	})
	if !isShown() {
		return "closed during the upload"
	}
	m.maintainLeader(userSource)
	m.refreshImages()
	if !isShown() {
		return "refused after a prune"
	}
	if err := m.commit(userSource, m.commandOf(w)); err != nil {
		m.fail(promiseWayAccepted, "%v", err)
	}
	if !w.withData && w.Current {
		return "that changes nothing"
	}
	m.awaitNone(promiseRollback, func() string { return plan.RollbackProgress(m.s, modelProject) })
	if last := m.s.History(modelProject).Latest(); last.EndedEarly() && !w.cancels() {
		if len(m.lostVolumes()) > 0 {
			return "given up for a lost disk"
		}
		m.fail(promiseWayData, "it is given up: %s", last.Reason)
	}
	isLost := func(sv fsm.Service) bool { return !m.isObtainable(sv.Spec.Image) }
	if w.cancels() && slices.ContainsFunc(m.s.Services, isLost) { // or the project could not even be applied again
		return "canceled after a prune"
	}
	m.awaitNone(promiseWayCode, func() string { return m.containerDifference(w) })
	hasFailed := func(sv fsm.Service) bool { return m.failedOnBadImage(w, sv) }
	m.checkCodeOf(w, slices.DeleteFunc(slices.Clone(m.s.ProjectServices(modelProject)), hasFailed))
	for _, key := range w.Volumes {
		if version, known := m.data.expected[key]; known && w.withData { // each write checks that it finds this one
			m.checkVersion(w, key, version)
		}
	}
	return ""
}

// failedOnBadImage reports whether a way without data has led a service to an image that cannot run. The history must
// then show the rollback as failed, and the service must have returned to a good revision.
func (m *clusterModel) failedOnBadImage(w modelWay, sv fsm.Service) bool {
	image := m.releases[w.to].services[sv.Name].spec.Image
	if w.withData || !isBadImage(image) || sv.StartPending {
		return false
	}
	rollback := m.s.History(modelProject).Latest()
	entry, _ := rollback.Service(sv.Name)
	showsFailure := rollback.To == w.to && rollback.Result() == fsm.Failed
	triedImage := slices.ContainsFunc(sv.Revisions, func(r fsm.Revision) bool {
		return r.Number == entry.Rollout && r.Spec.Image == image && r.Outcome == fsm.Failed
	})
	returnedToGood := slices.ContainsFunc(sv.Revisions, func(r fsm.Revision) bool {
		return r.Number == sv.Newest().From && r.Outcome == fsm.Good
	})
	return showsFailure && triedImage && returnedToGood
}

// awaitNone lets the cluster run until a problem is gone.
func (m *clusterModel) awaitNone(promise string, problem func() string) {
	for began := m.now; problem() != ""; {
		if m.now-began > rollbackLimit.Milliseconds() {
			m.fail(promise, "after %s: %s", rollbackLimit, problem())
		}
		m.wait(time.Duration(max(1000, (m.now-began)/2))*time.Millisecond, 0)
	}
}

// containerDifference names a service of the project whose containers on the nodes do not run its spec.
func (m *clusterModel) containerDifference(w modelWay) string {
	stopsAll := w.withData && !w.cancels()
	for _, sv := range m.s.ProjectServices(modelProject) {
		var got, want []string
		runsOnMember := false
		for _, n := range m.nodes {
			for _, c := range n.containers {
				if c.spec.Name == sv.Name && c.command == "" && !c.exited {
					got = append(got, c.spec.Image)
					runsOnMember = runsOnMember || !m.wasRemoved(n.id)
				}
			}
		}
		if !sv.Stopped && !sv.Removing && !sv.Spec.RunOnce {
			want = []string{sv.Spec.Image}
		}
		got = slices.Compact(got)
		keepsReplicas := !stopsAll && m.s.ReplicaOut(sv, 0) != "" // none that works stops while another is out
		awaitsData := (!runsOnMember || keepsReplicas) && m.awaitsRemovedNode(sv)
		if !slices.Equal(got, want) && !m.hasCauseBesideImage(sv) && !awaitsData {
			return fmt.Sprintf("%s runs %q, want %q", sv.Name, got, want)
		}
		if m.keepsCrashingReplica(sv) && !m.hasCauseBesideImage(sv) {
			return sv.Name + " keeps a replica that cannot run"
		}
	}
	return ""
}

// awaitsRemovedNode reports whether a service waits, and says why, because 'orchctl node rm' has removed a failed
// node with one of its volumes. Only the user may restore or abandon those data.
func (m *clusterModel) awaitsRemovedNode(sv fsm.Service) bool {
	isOnRemovedNode := func(r fsm.VolumeRecord) bool {
		_, mounted := sv.Spec.Volume(r.Name())
		return mounted && r.Node != "" && m.wasRemoved(r.Node)
	}
	return m.promises.faulty && slices.ContainsFunc(m.s.Volumes, isOnRemovedNode) && m.saysWhy(sv)
}

// keepsCrashingReplica reports whether a replica on a member still has an earlier image that cannot run. Replacing
// that replica stops nothing that works, so it must not wait for the others.
func (m *clusterModel) keepsCrashingReplica(sv fsm.Service) bool {
	return sv.Spec.HasScope(appspec.ScopeReplica) && slices.ContainsFunc(m.s.Rows(sv.Name), func(row fsm.Container) bool {
		return isBadImage(row.Image) && row.Image != sv.Spec.Image && !m.wasRemoved(row.Node)
	})
}

func (m *clusterModel) wasRemoved(node string) bool {
	record, exists := m.s.Node(node)
	return !exists || record.Status == fsm.NodeLeft
}

// casesOf returns the paths that count once a way has been followed to its end.
func (m *clusterModel) casesOf(w modelWay) (paths []string) {
	isUnused := func(key string) bool {
		return !slices.ContainsFunc(m.s.Services, func(sv fsm.Service) bool { _, ok := sv.Spec.Volume(key); return ok })
	}
	isAbsent := func(name string) bool { return !m.hasService(name) }
	hasLeft := func(n fsm.Node) bool { return n.Status == fsm.NodeLeft }
	wasPruned := func(n *modelNode) bool { return n.images.prunedAt != 0 }
	for path, reached := range map[string]bool{
		"with code":                  !w.withData,
		"with data":                  w.withData,
		"with part of the data":      w.withData && w.Partial,
		"to a renamed volume":        w.withData && len(w.Removed) == 0 && slices.ContainsFunc(w.Volumes, isUnused),
		"past a removed service":     slices.ContainsFunc(w.Removed, isAbsent),
		"past a service added again": slices.ContainsFunc(w.Removed, m.hasService),
		"after a node has left":      len(m.s.Nodes) < len(m.nodes) || slices.ContainsFunc(m.s.Nodes, hasLeft),
		"after a prune":              slices.ContainsFunc(m.nodes, wasPruned),
	} {
		if reached {
			paths = append(paths, "way back "+path)
		}
	}
	return paths
}

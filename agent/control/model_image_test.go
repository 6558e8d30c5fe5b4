package control

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// The promises about images.
const (
	promiseSuccessor = "no container is stopped before its successor's image is on its node"
	promiseLastCopy  = "no node leaves with the last copy of an image or a checkpoint"
)

// The times of agent/images/imagestore, in ms.
const (
	imageCheckInterval = 30_000
	imageFetchPatience = 2000 // until a node reports a failure
)

const (
	builtMark    = "-built" // in the name of an image that no registry has
	digestPrefix = "sha256:"
)

var errNoImage = errors.New("no node has the image")

// modelImages are a node's images, by name. The node follows the rules of agent/images/imagestore.
type modelImages struct {
	engine map[string]bool
	pins   map[modelPin]bool
	// unnoticed are those that were removed since the daemon last looked.
	unnoticed    map[string]bool
	fetchedSince map[string]int64
	prunedAt     int64
	idleAt       uint64 // State.Changed at the last pass that had nothing to do
}

func newModelImages() modelImages {
	return modelImages{
		engine: map[string]bool{}, pins: map[modelPin]bool{},
		unnoticed: map[string]bool{}, fetchedSince: map[string]int64{},
	}
}

func isBuiltImage(image string) bool { return strings.Contains(image, builtMark) }

// resolved adds what the API finds out about the image.
func resolved(put fsm.PutService) fsm.PutService {
	put.Fingerprint = put.Spec.Image
	if !isBuiltImage(put.Spec.Image) {
		put.Digest = digestPrefix + put.Spec.Image
	}
	return put
}

// prune is 'docker image prune -a'.
func (n *modelNode) prune() {
	maps.DeleteFunc(n.images.engine, func(image string, _ bool) bool {
		if slices.ContainsFunc(n.containers, func(c *modelContainer) bool { return !c.exited && c.spec.Image == image }) {
			return false
		}
		if n.isPinned(image) {
			return false
		}
		n.images.unnoticed[image] = true
		return true
	})
	n.images.prunedAt = n.m.now
}

// pruneNodes prunes the named nodes, or all.
func (m *clusterModel) pruneNodes(names []string) {
	for _, n := range m.nodes {
		if n.powered && (len(names) == 0 || slices.Contains(names, n.id)) {
			n.prune()
		}
	}
}

// isObtainable reports whether a registry or a member really has an image.
func (m *clusterModel) isObtainable(image string) bool {
	return !isBuiltImage(image) || slices.ContainsFunc(m.nodes, func(n *modelNode) bool {
		record, member := m.s.Node(n.id)
		return member && record.Status != fsm.NodeLeft && n.images.engine[image]
	})
}

// fetchImage makes one attempt, and reports whether the node has tried for long enough to report a failure.
func (n *modelNode) fetchImage(image string) (failed bool) {
	delete(n.images.unnoticed, image)
	n.images.idleAt = 0
	isSource := func(other *modelNode) bool { return n.reaches(other) && other.images.engine[image] }
	if !isBuiltImage(image) || slices.ContainsFunc(n.m.nodes, isSource) {
		n.images.engine[image], n.m.busy = true, true
		delete(n.images.fetchedSince, image)
		return false
	}
	if n.images.fetchedSince[image] == 0 {
		n.images.fetchedSince[image] = n.m.now
	}
	return n.m.now-n.images.fetchedSince[image] >= imageFetchPatience
}

// imagesPass takes one pass for each image. It notices a prune as late as the daemon may.
func (n *modelNode) imagesPass() {
	if len(n.images.unnoticed) > 0 && n.m.now >= n.images.prunedAt+imageCheckInterval {
		clear(n.images.unnoticed)
	} else if n.images.idleAt == n.view.Changed {
		return
	}
	n.images.idleAt = n.view.Changed
	toFetch := n.view.ImagesToFetch(n.id)
	for _, image := range n.view.Images {
		has, own := n.images.engine[image.Name], image.On(n.id)
		switch {
		case own.Has && n.images.unnoticed[image.Name]:
		case has != own.Has:
			n.report(n.imageReport(image))
			n.images.idleAt = 0
		case has || !slices.Contains(toFetch, image.Key):
		case n.fetchImage(image.Name) && !own.Failed:
			n.report(fsm.HaveImage{Node: n.id, Key: image.Key, Failed: true, Reason: errNoImage.Error()})
		}
	}
}

func (n *modelNode) imageReport(image fsm.KeptImage) fsm.Command {
	has := n.images.engine[image.Name]
	return fsm.HaveImage{Node: n.id, Key: image.Key, Has: has, Removed: !has}
}

// checkImage is images.Store.Check.
func (n *modelNode) checkImage(image fsm.KeptImage) (has bool) {
	has = n.images.engine[image.Name]
	delete(n.images.unnoticed, image.Name)
	if has != image.On(n.id).Has || len(image.Copies) == 0 {
		n.m.commit(n.id, n.imageReport(image))
	}
	return has
}

// refreshImages is what the API does before a rollback, a drain or a leave.
func (m *clusterModel) refreshImages() {
	for _, n := range m.nodes {
		for _, image := range m.s.Images {
			if n.hasLeader() {
				n.checkImage(image)
			}
		}
	}
}

// confirmsImages is the imageChecker, with answers that take no time.
func (l *modelLeader) confirmsImages(v *fsm.State, c fsm.Command) bool {
	for _, required := range requiredImages(v, c) {
		image, _ := v.Image(required.key)
		confirmed := required.bestEffort
		if n := l.m.node(required.node); l.node.reaches(n) {
			confirmed = n.checkImage(image)
		}
		if !confirmed {
			l.m.stats.paths["action waits for an image"]++
			return false
		}
	}
	return true
}

// checkSuccessors is called when a loop proposes a command. Nothing can rule out a prune after that.
func (m *clusterModel) checkSuccessors(command fsm.Command) {
	switch c := command.(type) {
	case fsm.Renew:
		sv, _ := m.s.Service(c.Row.Service)
		row, _ := m.s.Container(c.Row.Service, c.Row.Number)
		m.checkSuccessor(row, sv.RevisionOf(fsm.Container{Build: c.Build}).Spec.Image, c.Node)
	case fsm.FreezeMove:
		for _, volume := range m.s.MoveOf(c.ID) {
			for _, row := range m.s.VolumeRows(volume.Key) {
				m.checkSuccessor(row, specOf(m.s, row).Image, volume.Move.To)
			}
		}
	case fsm.StopService:
		if c.Rollback == 0 || !c.Stopped {
			return
		}
		next, returns := m.releases[m.s.History(modelProject).Latest().To].services[c.Service]
		for _, row := range m.s.Rows(c.Service) {
			if returns && !next.removed && !next.spec.RunOnce {
				m.checkSuccessor(row, next.spec.Image, m.nodeAfterRollback(row, next.spec))
			}
		}
	}
}

// nodeAfterRollback returns the node on which a row's successor can start. A rollback does not wait for the image
// on a node that is recorded as dead, even if that has just returned. For a service without data, another node will do.
func (m *clusterModel) nodeAfterRollback(row fsm.Container, next appspec.Spec) string {
	owner, _ := m.s.Node(row.Node)
	if owner.Status != fsm.NodeDead || hasData(m.s, next) {
		return row.Node
	}

	for _, n := range m.s.Nodes {
		if isEligible(next, n) && m.node(n.ID).images.engine[next.Image] {
			return n.ID
		}
	}
	return row.Node
}

// checkSuccessor applies to a container that serves, and to a node that the leader can ask.
func (m *clusterModel) checkSuccessor(row fsm.Container, image, node string) {
	c := m.node(row.Node).containerOf(row)
	serves := c != nil && !c.exited && m.s.InRotation(row) && !hasStaleVolume(m.s, row)
	if !serves || !m.node(node).hasLeader() {
		return
	}
	m.stats.checks[promiseSuccessor]++
	if !m.node(node).images.engine[image] {
		m.fail(promiseSuccessor, "%s is stopped, and %s does not have %s", c, node, image)
	}
}

// checkLastCopies is called when the leader lets a node leave. It allows for a prune that no daemon has seen yet.
func (m *clusterModel) checkLastCopies(leaving *modelNode) {
	if record, _ := m.s.Node(leaving.id); record.Status != fsm.NodeDraining {
		return
	}
	h := m.s.History(modelProject)
	for _, c := range h.Checkpoints {
		onlyThere := func(v fsm.CheckpointVolume) bool { return v.Copy.Node == leaving.id && v.Backup == "" }
		excused := m.promises.faulty || m.isCheckpointFailedByFault(c)
		if !excused && !c.Canceled && slices.ContainsFunc(c.Volumes, onlyThere) {
			m.fail(promiseLastCopy, "%s leaves before it has uploaded checkpoint %d", leaving.id, c.ID)
		}
	}
	for _, image := range m.s.Images {
		if !isBuiltImage(image.Name) || !leaving.images.engine[image.Name] || !image.On(leaving.id).Has {
			continue
		}
		m.stats.checks[promiseLastCopy]++
		if !slices.ContainsFunc(m.nodes, func(n *modelNode) bool {
			prunedSince := image.On(n.id).Has && m.now-n.images.prunedAt < 2*imageCheckInterval
			return n != leaving && (n.images.engine[image.Name] || n.images.unnoticed[image.Name] || prunedSince)
		}) {
			m.fail(promiseLastCopy, "%s leaves with %s", leaving.id, image.Name)
		}
	}
}

// modelPin is a created container that keeps an image in use.
type modelPin struct{ service, image string }

// pinImages is the runner's reconcilePins.
func (n *modelNode) pinImages() {
	for _, row := range n.view.RowsOn(n.id) {
		for _, r := range runner.PinsToCreate(n.view, row) {
			if n.images.engine[r.Spec.Image] {
				n.images.pins[modelPin{row.Service, r.Spec.Image}] = true
			}
		}
	}

	maps.DeleteFunc(n.images.pins, func(pin modelPin, _ bool) bool {
		hasImage := func(r fsm.Revision) bool { return r.Spec.Image == pin.image }
		return !slices.ContainsFunc(runner.PinsToKeep(n.view, pin.service), hasImage)
	})
}

func (n *modelNode) isPinned(image string) bool {
	for pin := range n.images.pins {
		if pin.image == image {
			return true
		}
	}
	return false
}

func TestModelKeepsADatabaseThroughAPruneAtAnyMoment(t *testing.T) {
	testutil.WithoutRace(t)

	stats := newModelStats()
	stats.forkEvery = 0
	for _, change := range []string{"deploy db built", "restart db", "drain n1 5m"} {
		for delay := 200; delay <= 5000; delay += 200 {
			h := history{"deploy db built", "wait 20s", change}
			h = append(h, fmt.Sprintf("wait %dms", delay), "prune", "wait 20s", "prune")

			m, broken := h.run(stats)
			if broken.promise != "" {
				t.Errorf("%q breaks %q: %s", h, broken.promise, broken.detail)
			} else if countHealthy(m.s.Rows("shop-db")) != 1 {
				t.Errorf("%q leaves no healthy database:\n%s", h, m.describe(20))
			}
		}
	}
}

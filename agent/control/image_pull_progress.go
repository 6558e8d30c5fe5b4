package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// newNodePullWait is how long a rollout waits for the image on nodes that do not run the service
// yet. It is short because a node that has just joined may have a lot to pull.
const newNodePullWait = 10 * time.Second

// pullProgress describes how far the image of a service's newest revision has been distributed.
type pullProgress struct {
	// waitReason says why the rollout cannot start yet. It is empty once every node that runs the
	// service either has the image or has failed to pull it.
	waitReason string
	// available is true if some node has the image. failed is true if no node has it and none can
	// pull it.
	available, failed bool
}

// pullProgressOf returns the pull progress of a service's newest image. No running container is
// replaced until every node that runs the service has the image. Other nodes get newNodePullWait.
func pullProgressOf(v *fsm.State, sv fsm.Service, now int64) pullProgress {
	image, tracked := v.Image(sv.Newest().ImageKey())
	if !tracked {
		return pullProgress{available: true}
	}

	runsService := map[string]bool{} // by node
	for _, row := range v.Rows(sv.Name) {
		n, _ := v.Node(row.Node)
		willLeave := n.Impaired && maySkipStop(v, sv, row)
		runsService[row.Node] = runsService[row.Node] || !willLeave
	}

	counts := schedulable
	if !slices.ContainsFunc(v.Nodes, schedulable) { // containers still start on a drained node that has their data
		counts = nodeRunning
	}

	s := pullProgress{failed: true}
	failure := ""
	otherWait := ""
	for _, n := range v.Nodes {
		if !counts(n) {
			continue
		}

		c := image.On(n.ID)
		if c.Has {
			s.available, s.failed = true, false
			continue
		}

		if n.SilentSince != 0 && !runsService[n.ID] { // it will report neither success nor failure
			continue
		}

		mustGetIt := runsService[n.ID] && hasData(v, sv.Spec)
		if c.Failed && !mustGetIt {
			s.failed = s.failed && pullFailedSince(c, sv.Newest().At, now)
			failure = fmt.Sprintf("no node can pull the image; %s: %s", n.ID, c.Reason)
			continue
		}

		s.failed = false
		if otherWait != "" && (s.waitReason != "" || !runsService[n.ID]) {
			continue
		}

		reason := fmt.Sprintf("waiting for the image; %s: %s", n.ID, reasonOrDefault(c.Reason))
		if runsService[n.ID] {
			s.waitReason = cmp.Or(s.waitReason, reason)
		}
		otherWait = cmp.Or(otherWait, reason)
	}

	s.failed = s.failed && failure != ""
	switch recent := now-sv.Newest().At < newNodePullWait.Milliseconds(); {
	case s.failed:
		s.waitReason = failure
	case !s.available:
		s.waitReason = cmp.Or(s.waitReason, otherWait, failure)
	case recent:
		s.waitReason = cmp.Or(s.waitReason, otherWait)
	}

	return s
}

// schedulable reports whether a node is alive and is neither drained nor leaving.
func schedulable(n fsm.Node) bool { return n.Status == fsm.NodeAlive && !n.Leaving() }

// addNodesWithoutImage marks nodes that lack a service's newest image as unfit for that service,
// provided that another node has the image.
func addNodesWithoutImage(v *fsm.State, out map[nodeService]int64) {
	for _, sv := range v.Services {
		image, tracked := v.Image(sv.Newest().ImageKey())
		if !tracked || !slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return schedulable(n) && image.On(n.ID).Has }) {
			continue
		}
		for _, n := range v.Nodes {
			if c := image.On(n.ID); !c.Has {
				out[nodeService{n.ID, sv.Name}] = max(out[nodeService{n.ID, sv.Name}], c.At, 1)
			}
		}
	}
}

// pullFailedSince reports whether a node has failed to get an image for a change that began at since (ms). An earlier
// failure counts only once the node has had time to report a new attempt.
func pullFailedSince(c fsm.ImageCopy, since, now int64) bool {
	return c.Failed && (c.At >= since || now-since >= newNodePullWait.Milliseconds())
}

// isImageUnobtainable reports whether every running node has tried and failed to get the image of a revision.
func isImageUnobtainable(v *fsm.State, r fsm.Revision, now int64) bool {
	image, _ := v.Image(r.ImageKey())
	mayGetIt := func(n fsm.Node) bool { return !isDown(n.Status) && !pullFailedSince(image.On(n.ID), r.At, now) }
	return len(image.Copies) > 0 && !slices.ContainsFunc(v.Nodes, mayGetIt)
}

// successorImage returns the image that a node must have before a row stops, to restart there with revision next.
// A row that is lost anyway waits for none, and a running container keeps its own image from being removed.
func successorImage(v *fsm.State, row fsm.Container, next fsm.Revision, node string) (fsm.KeptImage, bool) {
	sv, _ := v.Service(row.Service)
	n, _ := v.Node(row.Node)
	keepsImage := node == row.Node && sv.RevisionOf(row).ImageKey() == next.ImageKey()
	if keepsImage || isDown(n.Status) || hasStaleVolume(v, row) {
		return fsm.KeptImage{}, false
	}
	return v.Image(next.ImageKey())
}

// lacksSuccessorImage reports whether a row must keep running, because a node lacks the image to replace it.
func (s replicaSet) lacksSuccessorImage(v *fsm.State, row fsm.Container, node string) bool {
	image, needed := successorImage(v, row, s.service.Newest(), node)
	return needed && !image.On(node).Has
}

// imageObstacle names a node whose outdated row cannot be replaced there for lack of the image, or returns "".
func (s replicaSet) imageObstacle(v *fsm.State) string {
	image, _ := v.Image(s.service.Newest().ImageKey())
	for _, row := range s.outdated {
		if s.lacksSuccessorImage(v, row, row.Node) {
			return fmt.Sprintf("waiting for the image; %s: %s", row.Node, reasonOrDefault(image.On(row.Node).Reason))
		}
	}
	return ""
}

// lastCopiesReason describes the images that a drained or leaving node has yet to pass on, or returns "".
func lastCopiesReason(v *fsm.State, n fsm.Node) string {
	var names []string
	failure := ""
	for _, image := range v.LastCopiesOn(n) {
		names = append(names, image.Name)
		for _, c := range image.Copies {
			if c.Failed {
				failure = fmt.Sprintf("; %s cannot get %s: %s", c.Node, image.Name, c.Reason)
			}
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return fmt.Sprintf("the other nodes have yet to copy the images that only it has: %s%s; "+
		"to go on without those that fail, run 'orchctl node drain %s --abandon-data'",
		joinNames(slices.Compact(names)), failure, n.ID)
}

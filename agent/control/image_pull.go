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
		runsService[row.Node] = true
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
		if c.Failed && !(runsService[n.ID] && hasData(v, sv.Spec)) { // the node with the service's data must get the image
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
	case recent || !s.available:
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

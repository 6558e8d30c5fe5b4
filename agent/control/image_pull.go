package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// newNodePullWait is how long nodes are waited for that do not run a service yet: one that has just
// joined may have much to fetch.
const newNodePullWait = 10 * time.Second

// pullProgress is how far the image of a service's newest revision is.
type pullProgress struct {
	// waitReason it does not begin yet; empty once every node has the image that runs the service, but
	// for those that can not get it.
	waitReason string
	// available node has it; failed: none does, and none can get it.
	available, failed bool
}

// pullProgressOf says how far the newest image of a service is. Nothing that runs is replaced
// before every node has it that runs the service; the others are waited for a moment.
func pullProgressOf(v *fsm.State, sv fsm.Service, now int64) pullProgress {
	image, tracked := v.Image(sv.Newest().ImageKey())
	if !tracked {
		return pullProgress{available: true}
	}
	s, failure, otherWait := pullProgress{failed: true}, "", ""
	runs := map[string]bool{} // by node
	for _, row := range v.Rows(sv.Name) {
		runs[row.Node] = true
	}
	for _, n := range v.Nodes {
		if !schedulable(n) {
			continue
		}
		c := image.On(n.ID)
		if c.Has {
			s.available, s.failed = true, false
			continue
		}
		if c.Failed && !(runs[n.ID] && hasData(v, sv.Spec)) { // where its data are it has to be
			failure = fmt.Sprintf("no node can get its image; %s: %s", n.ID, c.Reason)
			continue
		}
		s.failed = false
		if otherWait != "" && (s.waitReason != "" || !runs[n.ID]) {
			continue
		}
		why := fmt.Sprintf("its image is on its way; %s: %s", n.ID, reasonOrDefault(c.Reason))
		if runs[n.ID] {
			s.waitReason = cmp.Or(s.waitReason, why)
		}
		otherWait = cmp.Or(otherWait, why)
	}
	switch recent := now-sv.Newest().At < newNodePullWait.Milliseconds(); {
	case s.failed:
		s.waitReason = failure
	case recent || !s.available:
		s.waitReason = cmp.Or(s.waitReason, otherWait)
	}
	return s
}

// schedulable says whether a node counts for where an image is.
func schedulable(n fsm.Node) bool { return n.Status == fsm.NodeAlive && !n.Leaving() }

// addNodesWithoutImage adds the nodes without the newest image of a service to those that can not run it,
// where another node has it.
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

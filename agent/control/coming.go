package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// soonEnough is how long nodes are waited for that do not run a service yet: one that has just
// joined may have much to fetch.
const soonEnough = 10 * time.Second

// supply is how far the image of a service's newest revision is.
type supply struct {
	// why it does not begin yet; empty once every node has the image that runs the service, but
	// for those that can not get it.
	why string
	// some node has it; failed: none does, and none can get it.
	some, failed bool
}

// supplyOf says how far the newest image of a service is. Nothing that runs is replaced
// before every node has it that runs the service; the others are waited for a moment.
func supplyOf(v *fsm.State, sv fsm.Service, now int64) supply {
	image, kept := v.Image(sv.Newest().ImageKey())
	if !kept {
		return supply{some: true}
	}
	s, lost, others := supply{failed: true}, "", ""
	runs := map[string]bool{} // by node
	for _, row := range v.Rows(sv.Name) {
		runs[row.Node] = true
	}
	for _, n := range v.Nodes {
		if !gives(n) {
			continue
		}
		c := image.On(n.ID)
		if c.Has {
			s.some, s.failed = true, false
			continue
		}
		if c.Failed && !(runs[n.ID] && hasData(v, sv.Spec)) { // where its data are it has to be
			lost = fmt.Sprintf("no node can get its image; %s: %s", n.ID, c.Reason)
			continue
		}
		s.failed = false
		if others != "" && (s.why != "" || !runs[n.ID]) {
			continue
		}
		why := fmt.Sprintf("its image is on its way; %s: %s", n.ID, orNothing(c.Reason))
		if runs[n.ID] {
			s.why = cmp.Or(s.why, why)
		}
		others = cmp.Or(others, why)
	}
	switch soon := now-sv.Newest().At < soonEnough.Milliseconds(); {
	case s.failed:
		s.why = lost
	case soon || !s.some:
		s.why = cmp.Or(s.why, others)
	}
	return s
}

// gives says whether a node counts for where an image is.
func gives(n fsm.Node) bool { return n.Status == fsm.NodeAlive && !n.Leaving() }

// lacking adds the nodes without the newest image of a service to those that can not run it,
// where another node has it.
func lacking(v *fsm.State, out map[post]int64) {
	for _, sv := range v.Services {
		image, kept := v.Image(sv.Newest().ImageKey())
		if !kept || !slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return gives(n) && image.On(n.ID).Has }) {
			continue
		}
		for _, n := range v.Nodes {
			if c := image.On(n.ID); !c.Has {
				out[post{n.ID, sv.Name}] = max(out[post{n.ID, sv.Name}], c.At, 1)
			}
		}
	}
}

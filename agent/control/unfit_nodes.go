package control

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

const (
	// unfitFor is how long a node that could not run a build is not asked to again, unless
	// there is no other: time for somebody to mend it.
	unfitFor = time.Hour
	// nodeFaultRestarts is how many relaunches on one node, while others run the same build well, say
	// that it is the node: the back-off is half a minute by then.
	nodeFaultRestarts = 6
)

// unfitNodes are the nodes that could not run the newest build of a service lately, or do not have
// its image, and when (a stamp, ms) that was seen last.
func unfitNodes(v *fsm.State) map[nodeService]int64 {
	out := map[nodeService]int64{}
	for _, sv := range v.Services {
		image, _ := v.Image(sv.Newest().ImageKey())
		for _, u := range sv.Unfit {
			pulled := image.On(u.Node) // since then: what was missing may have been this
			if u.Build == sv.Newest().Build && v.Stamp-u.At < unfitFor.Milliseconds() && !(pulled.Has && pulled.At > u.At) {
				out[nodeService{u.Node, sv.Name}] = u.At
			}
		}
	}
	addNodesWithoutImage(v, out)
	return out
}

// alternativeNode is the node that a row goes to which its own can not run; fit says that this one
// is not known to be unable too.
func (h *repairPlanner) alternativeNode(row fsm.Container, why string) (node string, fit, ok bool) {
	sv, _ := h.v.Service(row.Service)
	cannot := strings.HasPrefix(why, fsm.CanNotRun)
	if h.v.AtLevel() < 4 || hasData(h.v, sv.SpecOf(row)) || !cannot && !h.nodeAtFault(row) {
		return "", false, false
	}
	p := h.scheduler()
	fit = p.hasOtherCandidate(row.Node, row.Service)
	if !fit && !cannot {
		return "", false, false
	}
	node, ok = p.pickNode(row.Node, row.Service)
	return node, fit, ok
}

// nodeAtFault: a row keeps dying, and of its build some run well, all of them on others.
func (h *repairPlanner) nodeAtFault(row fsm.Container) bool {
	if row.Failures < nodeFaultRestarts {
		return false
	}
	nodes := h.nodesRunningBuild(buildKey{row.Service, row.Build})
	return len(nodes) > 0 && !nodes[row.Node]
}

// buildKey is one of a service; see fsm.Revision.
type buildKey struct {
	service string
	number  uint64
}

// nodesRunningBuild are the nodes on which a build has run well for a while.
func (h *repairPlanner) nodesRunningBuild(b buildKey) map[string]bool {
	if nodes, known := h.healthyNodes[b]; known {
		return nodes
	}
	nodes := map[string]bool{}
	for _, o := range h.v.Rows(b.service) {
		if o.Build == b.number && o.Status && o.Failures == 0 && h.now-o.Since >= fsm.StableAfter {
			nodes[o.Node] = true
		}
	}
	h.healthyNodes[b] = nodes
	return nodes
}

// pinnedReason says why a row does not go to another node; empty where it may.
func pinnedReason(v *fsm.State, s fsm.Spec, node string) string {
	if !hasData(v, s) {
		return ""
	}
	return fmt.Sprintf("it stays on %s, which has its data", node)
}

// movableRows are the rows of a node that can be made elsewhere when it is lost.
func movableRows(v *fsm.State, node string) []fsm.Container {
	return slices.DeleteFunc(v.RowsOn(node), func(row fsm.Container) bool {
		sv, _ := v.Service(row.Service)
		return awaitsNode(v, sv, row) != ""
	})
}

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
	// deadly is how many relaunches on one node, while others run the same build well, say
	// that it is the node: the back-off is half a minute by then.
	deadly = 6
)

// unfit are the nodes that could not run the newest build of a service lately, or do not have
// its image, and when (a stamp, ms) that was seen last.
func unfit(v *fsm.State) map[post]int64 {
	out := map[post]int64{}
	for _, sv := range v.Services {
		image, _ := v.Image(sv.Newest().ImageKey())
		for _, u := range sv.Unfit {
			came := image.On(u.Node) // since then: what was missing may have been this
			if u.Build == sv.Newest().Build && v.Stamp-u.At < unfitFor.Milliseconds() && !(came.Has && came.At > u.At) {
				out[post{u.Node, sv.Name}] = u.At
			}
		}
	}
	lacking(v, out)
	return out
}

// elsewhere is the node that a row goes to which its own can not run; fit says that this one
// is not known to be unable too.
func (h *healing) elsewhere(row fsm.Container, why string) (node string, fit, ok bool) {
	sv, _ := h.v.Service(row.Service)
	cannot := strings.HasPrefix(why, fsm.CanNotRun)
	if h.v.AtLevel() < 4 || hasData(h.v, sv.SpecOf(row)) || !cannot && !h.itIsTheNode(row) {
		return "", false, false
	}
	p := h.placing()
	fit = p.fits(row.Node, row.Service)
	if !fit && !cannot {
		return "", false, false
	}
	node, ok = p.node(row.Node, row.Service)
	return node, fit, ok
}

// itIsTheNode: a row keeps dying, and of its build some run well, all of them on others.
func (h *healing) itIsTheNode(row fsm.Container) bool {
	if row.Failures < deadly {
		return false
	}
	well := h.wellOn(build{row.Service, row.Build})
	return len(well) > 0 && !well[row.Node]
}

// build is one of a service; see fsm.Revision.
type build struct {
	service string
	number  uint64
}

// wellOn are the nodes on which a build has run well for a while.
func (h *healing) wellOn(b build) map[string]bool {
	if nodes, known := h.well[b]; known {
		return nodes
	}
	nodes := map[string]bool{}
	for _, o := range h.v.Rows(b.service) {
		if o.Build == b.number && o.Status && o.Failures == 0 && h.now-o.Since >= fsm.StableAfter {
			nodes[o.Node] = true
		}
	}
	h.well[b] = nodes
	return nodes
}

// bound says why a row does not go to another node; empty where it may.
func bound(v *fsm.State, s fsm.Spec, node string) string {
	if !hasData(v, s) {
		return ""
	}
	return fmt.Sprintf("it stays on %s, which has its data", node)
}

// movable are the rows of a node that can be made elsewhere when it is lost.
func movable(v *fsm.State, node string) []fsm.Container {
	return slices.DeleteFunc(v.RowsOn(node), func(row fsm.Container) bool {
		sv, _ := v.Service(row.Service)
		return awaitsNode(v, sv, row) != ""
	})
}

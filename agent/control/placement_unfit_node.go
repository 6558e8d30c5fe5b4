package control

import (
	"fmt"
	"math"
	"slices"
	"time"

	"orch/fsm"
)

const (
	// unfitFor is how long a node that failed to run a build is avoided for it, unless there is no
	// other node. This gives an operator time to fix the node.
	unfitFor = time.Hour
	// nodeFaultRestarts is the number of restarts on one node after which the node is blamed, if
	// other nodes run the same build reliably. The backoff has reached 30 s by then.
	nodeFaultRestarts = 6
)

// unfitNodes returns the nodes that recently failed to run a service's newest build or lack its
// image, with the time (ms) at which that was last seen. Impaired nodes come after all others.
func unfitNodes(v *fsm.State) map[nodeService]int64 {
	out := map[nodeService]int64{}
	for _, sv := range v.Services {
		image, _ := v.Image(sv.Newest().ImageKey())
		for _, u := range sv.Unfit {
			pulled := image.On(u.Node) // if the image arrived after the failure, it may have been the cause
			if u.Build == sv.Newest().Build && v.Stamp-u.At < unfitFor.Milliseconds() && !(pulled.Has && pulled.At > u.At) {
				out[nodeService{u.Node, sv.Name}] = u.At
			}
		}

		if node := avoidedNode(v, sv); node != "" {
			at := nodeService{node, sv.Name}
			out[at] = max(out[at], sv.FailedAlone.At)
		}
	}

	for _, row := range v.Containers {
		if failsAlone(v, row) {
			out[nodeService{row.Node, row.Service}] = v.Stamp
		}
	}

	addNodesWithoutImage(v, out)
	addImpairedNodes(v, out)
	return out
}

func addImpairedNodes(v *fsm.State, out map[nodeService]int64) {
	for _, n := range v.Nodes {
		if !n.Impaired {
			continue
		}
		for _, sv := range v.Services {
			out[nodeService{n.ID, sv.Name}] = math.MaxInt64
		}
	}
}

// avoidedNode returns the node that a container of a service has lately left because it failed alone, or "".
func avoidedNode(v *fsm.State, sv fsm.Service) string {
	if v.Stamp-sv.FailedAlone.At >= unfitFor.Milliseconds() {
		return ""
	}
	return sv.FailedAlone.Node
}

// failsAlone reports whether a container runs but fails, while the same build works on other nodes, and only there.
// The cause may then be its node. If that has just happened on another node too, it is more likely the application.
func failsAlone(v *fsm.State, row fsm.Container) bool {
	if row.Status && !row.IsFailing() { // nearly every row
		return false
	}

	failing := []fsm.RowHealth{fsm.RowFailingRequests, fsm.RowFailingCheck, fsm.RowUnresponsive}
	if row.Desired != fsm.Running || !slices.Contains(failing, row.Health()) {
		return false
	}

	sv, _ := v.Service(row.Service)
	if avoided := avoidedNode(v, sv); avoided != "" && avoided != row.Node {
		return false
	}
	if row.Failures == 0 && wouldLoseSpread(v, sv) {
		return false
	}

	working := slices.DeleteFunc(slices.Clone(v.Rows(row.Service)), func(other fsm.Container) bool {
		return other.Build != row.Build || other.Health() != fsm.RowHealthy
	})
	worksHere := slices.ContainsFunc(working, func(other fsm.Container) bool { return other.Node == row.Node })
	return len(working) > 0 && !worksHere && v.AtLevel() >= fsm.ExplicitSettingsLevel
}

// wouldLoseSpread reports whether the replicas of a service would all share one node if it avoided another.
func wouldLoseSpread(v *fsm.State, sv fsm.Service) bool {
	eligible := slices.DeleteFunc(slices.Clone(v.Nodes), func(n fsm.Node) bool { return !isEligible(sv.Spec, n) })
	return sv.Decision.Desired > 1 && len(eligible) <= 2
}

// nodeAfterFailingAlone picks another node for the restart of a row that fails alone.
func (rp *repairPlanner) nodeAfterFailingAlone(row fsm.Container, sv fsm.Service) (node string, ok bool) {
	if !failsAlone(rp.v, row) || !canReplaceUnstopped(rp.v, sv, row) || row.Build != sv.Newest().Build {
		return "", false
	}

	// A container that keeps its files leaves them only if a restart has not helped.
	wasJustRestarted := rp.now-row.Restarts.At < fsm.CrashLoopGap
	if rp.v.RestartsSameContainer(sv) && !wasJustRestarted {
		return "", false
	}

	return rp.scheduler().pickFitNode(row)
}

// pickFitNode picks another node for a row, unless all are unfit. It prefers one on which a stand-in works.
func (sr *scheduler) pickFitNode(row fsm.Container) (node string, ok bool) {
	if !sr.hasOtherCandidate(row.Node, row.Service) {
		return "", false
	}

	proven := map[string]bool{}
	for _, other := range sr.view.Rows(row.Service) {
		proven[other.Node] = proven[other.Node] || (other.StandIn && other.PassesCheck())
	}

	node, ok = sr.pickNodeExcluding(func(at nodeService) bool {
		isFit := at.node != row.Node && sr.unfit[at] == 0 && !sr.atNodeLimit(at)
		return !isFit || !proven[at.node] || sr.standIns[at] == 0
	}, row.Service)
	if ok {
		return node, true
	}
	return sr.pickNode(row.Node, row.Service)
}

// alternativeNode picks another node for a row that its own node cannot run. fit is true if the new
// node is not known to be unfit as well.
func (rp *repairPlanner) alternativeNode(row fsm.Container, code fsm.CauseCode) (node string, fit, ok bool) {
	sv, _ := rp.v.Service(row.Service)
	if rp.v.AtLevel() < 4 || pinnedReason(rp.v, sv, row) != "" {
		return "", false, false
	}
	cannotRun := code == fsm.CauseCannotRun
	ownNodeUnfit := cannotRun || rp.nodeAtFault(row)
	if !ownNodeUnfit {
		return "", false, false
	}
	p := rp.scheduler()
	fit = p.hasOtherCandidate(row.Node, row.Service)
	if !fit && !cannotRun {
		return "", false, false
	}
	node, ok = p.pickNode(row.Node, row.Service)
	return node, fit, ok
}

// nodeAtFault reports whether a row keeps crashing while its build runs reliably, but only on other
// nodes.
func (rp *repairPlanner) nodeAtFault(row fsm.Container) bool {
	if row.Failures < nodeFaultRestarts {
		return false
	}
	nodes := rp.nodesRunningBuild(buildKey{row.Service, row.Build})
	return len(nodes) > 0 && !nodes[row.Node]
}

// buildKey identifies a build of a service. See fsm.Revision.
type buildKey struct {
	service string
	number  uint64
}

// nodesRunningBuild returns the nodes on which a build has been healthy for a while.
func (rp *repairPlanner) nodesRunningBuild(b buildKey) map[string]bool {
	if nodes, known := rp.healthyNodes[b]; known {
		return nodes
	}
	nodes := map[string]bool{}
	for _, o := range rp.v.Rows(b.service) {
		if o.Build == b.number && o.IsHealthy() && o.Failures == 0 && rp.now-o.Since >= fsm.StableAfter {
			nodes[o.Node] = true
		}
	}
	rp.healthyNodes[b] = nodes
	return nodes
}

// pinnedReason returns why a row cannot move to another node, or "".
func pinnedReason(v *fsm.State, sv fsm.Service, row fsm.Container) string {
	if !hasData(v, sv.SpecOf(row)) && !row.HasImageData() {
		return ""
	}
	// planLaunching strips this text from stored reasons, also from those that an older leader
	// wrote, so it must not change.
	return fmt.Sprintf("it stays on %s, which has its data", row.Node)
}

// movableRows returns the rows of a node that can be recreated elsewhere if the node is lost.
func movableRows(v *fsm.State, node string) []fsm.Container {
	return slices.DeleteFunc(v.RowsOn(node), func(row fsm.Container) bool {
		sv, _ := v.Service(row.Service)
		return awaitsNodeReason(v, sv, row) != ""
	})
}

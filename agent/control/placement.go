package control

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// scheduler assigns nodes and ports. It takes into account what it has already assigned in the same
// pass.
type scheduler struct {
	view          *fsm.State
	claimed       map[string]string     // node assigned to each volume without an owner, by key
	rowsOnNode    map[string]int        // row count of each schedulable node
	serviceRows   map[nodeService]int   // row count by node and service
	standIns      map[nodeService]int   // how many of serviceRows are stand-ins
	unfit         map[nodeService]int64 // when the node last failed to run the service
	labelMismatch map[nodeService]bool  // the node lacks a label that the service requires
	maxPerNode    map[string]int        // by service; 0 means no limit
	reserved      map[nodeService][]int // the replicas that will get a row there; see reserveReplicaNodes
	memory        memoryUse
	sizes         nodeSizes
	zone          map[string]string
	zoneRows      map[nodeService]int // row count by zone and service
	ports         map[int]bool        // used or reserved by a row, or published
	stoppedPorts  map[int]bool        // those of ports that only a stopped container has
	portOwners    map[int]string      // of the published ports
	nextFreePort  map[int]int         // by starting port of a search; all ports in between are taken
	highestPort   int
	room          *previewRoom // nil until a preview needs it
}

// nodeService is a service on a node.
type nodeService struct{ node, service string }

func newScheduler(v *fsm.State) *scheduler {
	sr := &scheduler{
		view: v, claimed: map[string]string{}, rowsOnNode: map[string]int{},
		serviceRows: map[nodeService]int{}, standIns: map[nodeService]int{},
		unfit: unfitNodes(v), labelMismatch: labelMismatches(v), maxPerNode: map[string]int{},
		zone: map[string]string{}, zoneRows: map[nodeService]int{}, ports: v.UnavailablePorts(), nextFreePort: map[int]int{},
		portOwners: v.PortOwners(), reserved: map[nodeService][]int{},
	}

	for _, n := range v.Nodes {
		if n.Status == fsm.NodeAlive && !n.Leaving() {
			sr.rowsOnNode[n.ID] = 0
		}
	}

	for _, n := range v.Nodes {
		sr.zone[n.ID] = n.Zone()
	}

	sr.memory = newMemoryUse(v)
	sr.sizes = newNodeSizes(v)
	for _, sv := range v.Services {
		sr.maxPerNode[sv.Name] = v.NodeLimit(sv.Spec)
		sr.reserveReplicaNodes(sv)
		s := splitRows(v, sv)
		sr.memory.addService(s, sv.Spec.Resources.PlacementMemoryMiB())
		if !s.stopFirst {
			for _, row := range s.extra {
				sr.standIns[nodeService{targetNode(row), sv.Name}]++
			}
		}
	}

	for _, c := range v.Containers {
		if _, isSchedulable := sr.rowsOnNode[targetNode(c)]; isSchedulable {
			sr.rowsOnNode[targetNode(c)]++
			sr.serviceRows[nodeService{targetNode(c), c.Service}]++
			sr.zoneRows[nodeService{sr.zone[targetNode(c)], c.Service}]++
		}
		sr.highestPort = max(sr.highestPort, c.Port, c.NextPort)
	}

	sr.reserveStoppedPorts()
	return sr
}

// hasOtherCandidate reports whether any node other than except may be able to run a service.
func (sr *scheduler) hasOtherCandidate(except, service string) bool {
	for id := range sr.rowsOnNode {
		if at := (nodeService{id, service}); id != except && sr.unfit[at] == 0 && !sr.labelMismatch[at] && !sr.atNodeLimit(at) {
			return true
		}
	}
	return false
}

// atNodeLimit reports whether a service has reached scale.per_node on a node. Stand-ins do not
// count, because one must not take the only slot that the row it covers for can move to.
func (sr *scheduler) atNodeLimit(at nodeService) bool {
	limit := sr.maxPerNode[at.service]
	return limit > 0 && sr.serviceRows[at]-sr.standIns[at]+len(sr.reserved[at]) >= limit
}

// pickNode returns the best schedulable node for a service, never except. It prefers, in this
// order: the best fit for the memory limit, the zone with the fewest rows of the service, the node
// with the fewest rows of the service, the node with the fewest rows for its memory, and the first
// name. A node that has failed to run the service is picked only if there is no other, least recently
// tried first, and an impaired node last of all.
func (sr *scheduler) pickNode(except, service string) (string, bool) {
	return sr.pickNodeExcluding(func(at nodeService) bool { return at.node == except || sr.atNodeLimit(at) }, service)
}

// pickStandInNode is pickNode for a temporary row, which may exceed scale.per_node.
func (sr *scheduler) pickStandInNode(service string) (string, bool) {
	return sr.chooseNode(func(nodeService) bool { return false }, service, standInRow)
}

func (sr *scheduler) pickNodeExcluding(exclude func(nodeService) bool, service string) (string, bool) {
	return sr.chooseNode(exclude, service, keptRow)
}

// chooseNode picks the best node that is not excluded, and counts the new row on it.
func (sr *scheduler) chooseNode(exclude func(nodeService) bool, service string, role rowRole) (string, bool) {
	sv, _ := sr.view.Service(service)
	best, limit := "", sv.Spec.Resources.PlacementMemoryMiB()
	fit := func(node string) memoryFit { return sr.memory.fit(node, limit, role) }
	for id := range sr.rowsOnNode {
		if at := (nodeService{id, service}); !sr.labelMismatch[at] && !exclude(at) && (best == "" || sr.prefers(id, best, service, fit)) {
			best = id
		}
	}
	if best != "" {
		sr.memory.add(best, limit, role)
		sr.rowsOnNode[best]++
		sr.serviceRows[nodeService{best, service}]++
		sr.zoneRows[nodeService{sr.zone[best], service}]++
	}
	return best, best != ""
}

// chooseNodePreferring is chooseNode, but returns the preferred node if that is allowed. preferred may be "".
func (sr *scheduler) chooseNodePreferring(preferred string, exclude func(nodeService) bool, service string,
	role rowRole) (string, bool) {
	if preferred != "" {
		allOthers := func(at nodeService) bool { return at.node != preferred || exclude(at) }
		if node, ok := sr.chooseNode(allOthers, service, role); ok {
			return node, true
		}
	}
	return sr.chooseNode(exclude, service, role)
}

func (sr *scheduler) prefers(a, b, service string, fit func(node string) memoryFit) bool {
	return cmp.Or(
		cmp.Compare(sr.unfit[nodeService{a, service}], sr.unfit[nodeService{b, service}]),
		cmp.Compare(fit(a), fit(b)),
		cmp.Compare(sr.zoneRows[nodeService{sr.zone[a], service}], sr.zoneRows[nodeService{sr.zone[b], service}]),
		cmp.Compare(sr.serviceRows[nodeService{a, service}], sr.serviceRows[nodeService{b, service}]),
		sr.sizes.compareLoad(a, sr.rowsOnNode[a]+1, b, sr.rowsOnNode[b]+1),
		cmp.Compare(a, b)) < 0
}

// allocatePort returns the first free port after the highest one that a row has, and at least base.
// At the end of the range it returns the lowest free port, searching from base first. It returns 0
// if no port is free.
func (sr *scheduler) allocatePort(base int) int {
	port := max(base, sr.highestPort+1)
	for port <= appspec.MaxPort && sr.ports[port] {
		port++
	}
	if port > appspec.MaxPort {
		if port = sr.lowestFreePort(base); port == 0 {
			port = sr.lowestFreePort(firstPort)
		}
	}
	if port != 0 {
		sr.highestPort = max(sr.highestPort, port)
		sr.ports[port] = true
	}
	return port
}

// targetNode returns the node that a row is on, or the one that it is moving to.
func targetNode(c fsm.Container) string {
	return cmp.Or(c.NextNode, c.Node)
}

// firstPort is the start of the container port range, which ends at appspec.MaxPort.
const firstPort = 8000

// lowestFreePort returns the first free port at or above from, or 0.
func (sr *scheduler) lowestFreePort(from int) int {
	port := max(from, firstPort, sr.nextFreePort[from])
	for port <= appspec.MaxPort && sr.ports[port] {
		port++
	}
	sr.nextFreePort[from] = port
	if port > appspec.MaxPort {
		return 0
	}
	return port
}

// labelMismatches returns the pairs of node and service for which the node lacks a required label.
func labelMismatches(v *fsm.State) map[nodeService]bool {
	out := map[nodeService]bool{}
	for _, sv := range v.Services {
		for _, n := range v.Nodes {
			if !n.Matches(sv.Spec) {
				out[nodeService{n.ID, sv.Name}] = true
			}
		}
	}
	return out
}

// violatesLabels reports whether a row's node lacks the labels that its service requires while
// another node has them. Rows with volumes stay with their data.
func violatesLabels(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	if n.Matches(sv.Spec) || staysWithData(v, sv, row) {
		return false
	}
	return slices.ContainsFunc(v.Nodes, func(o fsm.Node) bool {
		return o.Status == fsm.NodeAlive && !o.Leaving() && o.Matches(sv.Spec)
	})
}

// noNodeReason explains what a service is waiting for when no node can run it.
func noNodeReason(v *fsm.State, s appspec.Spec) string {
	if labels := v.MissingLabels(s); labels != "" {
		return fmt.Sprintf("no node has %s: change nodes in the spec, or run 'orchctl label NODE %[1]s'", labels)
	}
	if len(s.Nodes) == 0 {
		return "waiting for a node that is alive and not drained: start one, or run 'orchctl node undrain'"
	}
	var want []string
	for k, v := range s.Nodes {
		want = append(want, k+"="+v)
	}
	slices.Sort(want)
	return fmt.Sprintf("waiting for a node that is alive, not drained and labelled %s: start one, or run 'orchctl label'",
		strings.Join(want, " "))
}

// UnplacedRows returns, by service, the first container of its newest revision that no node can
// take. Only Number and Reason are set. It looks past the wait for an image, a dependency or a before
// command, so it also works on the state that a plan would create.
func UnplacedRows(v *fsm.State, now int64) map[string]fsm.Container {
	out := map[string]fsm.Container{}
	sr := newScheduler(v)
	limit := v.ScaleLimiter()
	for _, sv := range v.Services {
		sv.Decision.Desired = limit(sv, decideReplicas(sv, now).Desired)
		s := splitRows(v, sv)
		if s.wanted == 0 || s.paused {
			continue
		}

		s.standIns = s.extra
		for _, row := range s.kept {
			if row.Build != sv.Newest().Build {
				s.outdated = append(s.outdated, row)
			}
		}

		_, unplaced := s.planPlacements(sr)
		begun := sv.Task.Build == sv.Newest().TaskID() && !sv.Task.Canceled
		if unplaced.Reason == "" && sv.NeedsBeforeTask() && !begun {
			if _, ok := taskNode(v, sv, newScheduler(v)); !ok {
				unplaced = fsm.Container{Number: s.highestNumber + 1, Reason: sr.placementObstacle(sv, 0)}
			}
		}

		if unplaced.Reason != "" {
			out[sv.Name] = unplaced
		}
	}

	return out
}

// placementObstacle explains why nodeFor has found no node for a container.
func (sr *scheduler) placementObstacle(sv fsm.Service, number int) string {
	v := sr.view
	if reason := cmp.Or(volumeObstacle(v, sv.Spec, number), startObstacle(v, sv)); reason != "" {
		return reason
	}

	if number > 0 && v.Replicated(sv.Spec) {
		if reason := sr.unplacedReason(sv, number); reason != "" {
			return reason
		}
	}

	owner, _ := sr.volumeOwner(sv.Spec, number)
	n, _ := v.Node(owner)
	switch limit := sr.maxPerNode[sv.Name]; {
	case owner != "" && nodeRunning(n) && limit > 0:
		return fmt.Sprintf("its volumes are on node %s, which is at scale.per_node (%d): raise it, or run fewer containers", owner, limit)
	case owner != "":
		return fmt.Sprintf("waiting for node %s, which has its volumes", owner)
	case !slices.ContainsFunc(v.Nodes, func(n fsm.Node) bool { return schedulable(n) && n.Matches(sv.Spec) }):
		return noNodeReason(v, sv.Spec)
	case limit > 0:
		return fmt.Sprintf("every eligible node is at scale.per_node (%d): add a node, raise scale.per_node, or run fewer containers", limit)
	}

	return "waiting for the node that has its volumes"
}

func noPortReason() string {
	return fmt.Sprintf("waiting for a free port in the range %d to %d: scale a service down", firstPort,
		appspec.MaxPort)
}

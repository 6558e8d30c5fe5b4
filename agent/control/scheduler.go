package control

import (
	"cmp"

	"orch/fsm"
)

// scheduler hands out nodes and ports, minding what the same pass has given away.
type scheduler struct {
	view          *fsm.State
	claimed       map[string]string     // nodes given to volumes without an owner, by key
	rowsOnNode    map[string]int        // per node that takes new rows
	serviceRows   map[nodeService]int   // of them, those of a service
	standIns      map[nodeService]int   // of those, the ones that only stand in for others
	unfit         map[nodeService]int64 // those that could not run it, and when that was seen
	labelMismatch map[nodeService]bool  // those whose labels are not what it asks for
	maxPerNode    map[string]int        // rows of a service on one node; 0: no limit
	memory        memoryUse
	zone          map[string]string
	zoneRows      map[nodeService]int // rows of a service in a zone
	ports         map[int]bool
	nextFreePort  map[int]int // by where a search began: what is below is taken
	highestPort   int
}

// nodeService is a service on a node.
type nodeService struct{ node, service string }

func newScheduler(v *fsm.State) *scheduler {
	p := &scheduler{view: v, claimed: map[string]string{}, rowsOnNode: map[string]int{}, serviceRows: map[nodeService]int{}, standIns: map[nodeService]int{}, unfit: unfitNodes(v), labelMismatch: labelMismatches(v), maxPerNode: map[string]int{}, zone: map[string]string{}, zoneRows: map[nodeService]int{}, ports: map[int]bool{}, nextFreePort: map[int]int{}}
	for _, n := range v.Nodes {
		if n.Status == fsm.NodeAlive && !n.Leaving() {
			p.rowsOnNode[n.ID] = 0
		}
	}
	for _, n := range v.Nodes {
		p.zone[n.ID] = n.Zone()
	}
	p.memory = newMemoryUse(v)
	for _, sv := range v.Services {
		p.maxPerNode[sv.Name] = sv.Spec.Scale.PerNode
		s := splitRows(v, sv)
		p.memory.addService(s, sv.Spec.Resources.MemoryMiB)
		if !s.stopFirst {
			for _, row := range s.extra {
				p.standIns[nodeService{targetNode(row), sv.Name}]++
			}
		}
	}
	for _, c := range v.Containers {
		if _, takes := p.rowsOnNode[targetNode(c)]; takes {
			p.rowsOnNode[targetNode(c)]++
			p.serviceRows[nodeService{targetNode(c), c.Service}]++
			p.zoneRows[nodeService{p.zone[targetNode(c)], c.Service}]++
		}
		p.ports[c.Port] = true
		p.highestPort = max(p.highestPort, c.Port)
	}
	return p
}

// hasOtherCandidate says whether a node besides except may be able to run a service.
func (p *scheduler) hasOtherCandidate(except, service string) bool {
	for id := range p.rowsOnNode {
		if at := (nodeService{id, service}); id != except && p.unfit[at] == 0 && !p.labelMismatch[at] && !p.atNodeLimit(at) {
			return true
		}
	}
	return false
}

// atNodeLimit says whether a service has as many rows on a node as it may. Extra rows do not count:
// a stand-in must not take the only place to which the row that it stands in for can move.
func (p *scheduler) atNodeLimit(at nodeService) bool {
	limit := p.maxPerNode[at.service]
	return limit > 0 && p.serviceRows[at]-p.standIns[at] >= limit
}

// pickNode returns the alive node that best fits the memory limit of a service, then the one in the zone
// with the fewest of its rows, then with the fewest of them itself, then with the fewest of all, then
// the first by name; one that could not run it only where there is no other, the one that has not
// been tried for longest, and never the one called except.
func (p *scheduler) pickNode(except, service string) (string, bool) {
	return p.pickNodeExcluding(func(at nodeService) bool { return at.node == except || p.atNodeLimit(at) }, service)
}

// pickStandInNode is node for a row that is there for a while: it may be one more than a node shall have.
func (p *scheduler) pickStandInNode(service string) (string, bool) {
	return p.chooseNode(func(nodeService) bool { return false }, service, true)
}

func (p *scheduler) pickNodeExcluding(exclude func(nodeService) bool, service string) (string, bool) {
	return p.chooseNode(exclude, service, false)
}

// chooseNode picks the best node that not allows, and counts the new row on it.
func (p *scheduler) chooseNode(exclude func(nodeService) bool, service string, standIn bool) (string, bool) {
	sv, _ := p.view.Service(service)
	best, limit := "", sv.Spec.Resources.MemoryMiB
	fit := func(node string) memoryFit { return p.memory.fit(node, limit, standIn) }
	for id := range p.rowsOnNode {
		if at := (nodeService{id, service}); !p.labelMismatch[at] && !exclude(at) && (best == "" || p.prefers(id, best, service, fit)) {
			best = id
		}
	}
	if best != "" {
		p.memory.add(best, limit, standIn)
		p.rowsOnNode[best]++
		p.serviceRows[nodeService{best, service}]++
		p.zoneRows[nodeService{p.zone[best], service}]++
	}
	return best, best != ""
}

func (p *scheduler) prefers(a, b, service string, fit func(node string) memoryFit) bool {
	return cmp.Or(
		cmp.Compare(p.unfit[nodeService{a, service}], p.unfit[nodeService{b, service}]),
		cmp.Compare(fit(a), fit(b)),
		cmp.Compare(p.zoneRows[nodeService{p.zone[a], service}], p.zoneRows[nodeService{p.zone[b], service}]),
		cmp.Compare(p.serviceRows[nodeService{a, service}], p.serviceRows[nodeService{b, service}]),
		cmp.Compare(p.rowsOnNode[a], p.rowsOnNode[b]),
		cmp.Compare(a, b)) < 0
}

// allocatePort is the highest port in use and one, at least base; at the end of the range
// the lowest that is free, first from base. 0 means that none is.
func (p *scheduler) allocatePort(base int) int {
	port := max(base, p.highestPort+1)
	if port > fsm.MaxPort {
		if port = p.lowestFreePort(base); port == 0 {
			port = p.lowestFreePort(firstPort)
		}
	}
	if port != 0 {
		p.highestPort = max(p.highestPort, port)
		p.ports[port] = true
	}
	return port
}

// targetNode is the node that a row is on, or will be when it begins anew.
func targetNode(c fsm.Container) string {
	if c.NextNode != "" {
		return c.NextNode
	}
	return c.Node
}

// firstPort begins the range of ports of containers, which fsm.MaxPort ends.
const firstPort = 8000

// lowestFreePort is the first port from there on that is free, or 0.
func (p *scheduler) lowestFreePort(from int) int {
	port := max(from, firstPort, p.nextFreePort[from])
	for port <= fsm.MaxPort && p.ports[port] {
		port++
	}
	if p.nextFreePort[from] = port; port > fsm.MaxPort {
		return 0
	}
	return port
}

package control

import (
	"cmp"

	"orch/fsm"
)

// placing hands out nodes and ports, minding what the same pass has given away.
type placing struct {
	view    *fsm.State
	claimed map[string]string // nodes given to volumes without an owner, by key
	rows    map[string]int    // per node that takes new rows
	of      map[post]int      // of them, those of a service
	extra   map[post]int      // of those, the ones that only stand in for others
	unfit   map[post]int64    // those that could not run it, and when that was seen
	barred  map[post]bool     // those whose labels are not what it asks for
	most    map[string]int    // rows of a service on one node; 0: no limit
	memory  memoryUse
	zone    map[string]string
	in      map[post]int // rows of a service in a zone
	ports   map[int]bool
	free    map[int]int // by where a search began: what is below is taken
	highest int
}

// post is a service on a node.
type post struct{ node, service string }

func newPlacing(v *fsm.State) *placing {
	p := &placing{view: v, claimed: map[string]string{}, rows: map[string]int{}, of: map[post]int{}, extra: map[post]int{}, unfit: unfit(v), barred: barred(v), most: map[string]int{}, zone: map[string]string{}, in: map[post]int{}, ports: map[int]bool{}, free: map[int]int{}}
	for _, n := range v.Nodes {
		if n.Status == fsm.NodeAlive && !n.Leaving() {
			p.rows[n.ID] = 0
		}
	}
	for _, n := range v.Nodes {
		p.zone[n.ID] = n.Zone()
	}
	p.memory = newMemoryUse(v)
	for _, sv := range v.Services {
		p.most[sv.Name] = sv.Spec.Scale.PerNode
		s := splitRows(v, sv)
		p.memory.count(s, sv.Spec.Resources.MemoryMiB)
		if !s.alone {
			for _, row := range s.extra {
				p.extra[post{home(row), sv.Name}]++
			}
		}
	}
	for _, c := range v.Containers {
		if _, takes := p.rows[home(c)]; takes {
			p.rows[home(c)]++
			p.of[post{home(c), c.Service}]++
			p.in[post{p.zone[home(c)], c.Service}]++
		}
		p.ports[c.Port] = true
		p.highest = max(p.highest, c.Port)
	}
	return p
}

// fits says whether a node besides except may be able to run a service.
func (p *placing) fits(except, service string) bool {
	for id := range p.rows {
		if at := (post{id, service}); id != except && p.unfit[at] == 0 && !p.barred[at] && !p.full(at) {
			return true
		}
	}
	return false
}

// full says whether a service has as many rows on a node as it may. Extra rows do not count:
// a stand-in must not take the only place to which the row that it stands in for can move.
func (p *placing) full(at post) bool {
	most := p.most[at.service]
	return most > 0 && p.of[at]-p.extra[at] >= most
}

// node returns the alive node that best fits the memory limit of a service, then the one in the zone
// with the fewest of its rows, then with the fewest of them itself, then with the fewest of all, then
// the first by name; one that could not run it only where there is no other, the one that has not
// been tried for longest, and never the one called except.
func (p *placing) node(except, service string) (string, bool) {
	return p.best(func(at post) bool { return at.node == except || p.full(at) }, service)
}

// standIn is node for a row that is there for a while: it may be one more than a node shall have.
func (p *placing) standIn(service string) (string, bool) {
	return p.choose(func(post) bool { return false }, service, true)
}

func (p *placing) best(not func(post) bool, service string) (string, bool) {
	return p.choose(not, service, false)
}

// choose picks the best node that not allows, and counts the new row on it.
func (p *placing) choose(not func(post) bool, service string, standIn bool) (string, bool) {
	sv, _ := p.view.Service(service)
	best, limit := "", sv.Spec.Resources.MemoryMiB
	fit := func(node string) memoryFit { return p.memory.fit(node, limit, standIn) }
	for id := range p.rows {
		if at := (post{id, service}); !p.barred[at] && !not(at) && (best == "" || p.emptier(id, best, service, fit)) {
			best = id
		}
	}
	if best != "" {
		p.memory.add(best, limit, standIn)
		p.rows[best]++
		p.of[post{best, service}]++
		p.in[post{p.zone[best], service}]++
	}
	return best, best != ""
}

func (p *placing) emptier(a, b, service string, fit func(node string) memoryFit) bool {
	return cmp.Or(
		cmp.Compare(p.unfit[post{a, service}], p.unfit[post{b, service}]),
		cmp.Compare(fit(a), fit(b)),
		cmp.Compare(p.in[post{p.zone[a], service}], p.in[post{p.zone[b], service}]),
		cmp.Compare(p.of[post{a, service}], p.of[post{b, service}]),
		cmp.Compare(p.rows[a], p.rows[b]),
		cmp.Compare(a, b)) < 0
}

// port is the highest port in use and one, at least base; at the end of the range
// the lowest that is free, first from base. 0 means that none is.
func (p *placing) port(base int) int {
	port := max(base, p.highest+1)
	if port > fsm.MaxPort {
		if port = p.lowest(base); port == 0 {
			port = p.lowest(firstPort)
		}
	}
	if port != 0 {
		p.highest = max(p.highest, port)
		p.ports[port] = true
	}
	return port
}

// home is the node that a row is on, or will be when it begins anew.
func home(c fsm.Container) string {
	if c.NextNode != "" {
		return c.NextNode
	}
	return c.Node
}

// firstPort begins the range of ports of containers, which fsm.MaxPort ends.
const firstPort = 8000

// lowest is the first port from there on that is free, or 0.
func (p *placing) lowest(from int) int {
	port := max(from, firstPort, p.free[from])
	for port <= fsm.MaxPort && p.ports[port] {
		port++
	}
	if p.free[from] = port; port > fsm.MaxPort {
		return 0
	}
	return port
}

package control

import (
	"cmp"
	"slices"

	"orch/fsm"
)

// move is a row that goes to another node; the zero value is none.
type move struct {
	service string
	number  int
	to      string // node
}

func (m move) is(row fsm.Container) bool { return m.service == row.Service && m.number == row.Number }

// balance finds the row that moves next, so that a node that has returned, or has joined,
// gets its share. First each service is spread: a row goes where its service has at least
// two fewer. Then all rows are, by services that lie more on the one node than on the
// other. A row stays where its data are, and goes to no node with less memory for it
// (see allowsRebalance). It waits for quiet: one row at a time,
// every row healthy for a while, no roll-out and no drain. Rows that only stand in do not
// count, or each move would seem done before it has begun.
func balance(v *fsm.State, now int64) move {
	nodes, quiet := resting(v, now)
	if !quiet {
		return move{}
	}
	var kept []fsm.Container  // those that may move
	tied := map[string]bool{} // services that stay at the location of a volume
	all, of := map[string]int{}, map[post]int{}
	memory, limit := newMemoryUse(v), map[string]int64{}
	for _, sv := range v.Services {
		s := staffOf(v, sv, move{}, now)
		if len(s.kept) < s.wanted || s.renewing+len(s.wrong)+s.mute > 0 {
			return move{}
		}
		tied[sv.Name], limit[sv.Name] = hasData(v, sv.Spec), sv.Spec.Resources.MemoryMiB
		memory.count(s, limit[sv.Name])
		stays := s.alone || hasUnscoped(v, sv.Spec)
		for _, row := range s.kept {
			if !row.Status || now-row.Since < fsm.StableAfter {
				return move{}
			}
			all[row.Node]++
			of[post{row.Node, row.Service}]++
			if !stays && slices.Contains(nodes, row.Node) {
				kept = append(kept, row)
			}
		}
	}
	not, bars, zone, in := unfit(v), barred(v), map[string]string{}, map[post]int{}
	for _, n := range v.Nodes {
		zone[n.ID] = n.Zone()
	}
	for at, n := range of {
		in[post{zone[at.node], at.service}] += n
	}
	may := func(from, to, service string) bool {
		at := post{to, service}
		if tied[service] && !v.SameLocation(from, to) || !memory.allowsRebalance(from, to, limit[service]) {
			return false
		}
		return not[at] == 0 && !bars[at] && (zone[from] == zone[to] || in[post{zone[from], service}] > in[post{zone[to], service}])
	}
	inService := func(from, to, service string) bool {
		return of[post{from, service}]-of[post{to, service}] >= 2 && may(from, to, service)
	}
	inAll := func(from, to, service string) bool {
		return all[from]-all[to] >= 2 && of[post{from, service}] > of[post{to, service}] && may(from, to, service)
	}
	for _, uneven := range []func(from, to, service string) bool{inService, inAll} {
		if m := furthest(kept, nodes, all, uneven); m != (move{}) {
			return m
		}
	}
	return move{}
}

// resting lists the nodes that take rows; quiet says that none has come or gone lately.
func resting(v *fsm.State, now int64) (nodes []string, quiet bool) {
	for _, n := range v.Nodes {
		switch {
		case n.Leaving() || gone(n.Status):
		case n.Status != fsm.NodeAlive || now-n.Since < fsm.StableAfter:
			return nil, false
		default:
			nodes = append(nodes, n.ID)
		}
	}
	return nodes, true
}

// furthest finds the move from the fullest node to the emptiest, of the row with the
// highest port.
func furthest(rows []fsm.Container, nodes []string, all map[string]int, uneven func(from, to, service string) bool) move {
	var best fsm.Container
	var to string
	for _, row := range rows {
		for _, id := range nodes {
			if !uneven(row.Node, id, row.Service) {
				continue
			}
			if to == "" || cmp.Or(cmp.Compare(all[row.Node]-all[id], all[best.Node]-all[to]), cmp.Compare(row.Port, best.Port), cmp.Compare(to, id)) > 0 {
				best, to = row, id
			}
		}
	}
	if to == "" {
		return move{}
	}
	return move{best.Service, best.Number, to}
}

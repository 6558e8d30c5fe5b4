package control

import (
	"cmp"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// rebalanceMove names a row to move to another node. The zero value means no move.
type rebalanceMove struct {
	service string
	number  int
	to      string // node
}

func (m rebalanceMove) matches(row fsm.Container) bool {
	return m.service == row.Service && m.number == row.Number
}

// nextRebalance picks the next row to move so that a node that has joined or come back gets its
// share. It first spreads each service, by moving a row to a node that has at least two fewer of
// that service. It then evens out the totals for each GiB, using services that have more rows on the
// source than on the target. A row never moves away from its data, nor to a node with less memory for it (see
// allowsRebalance). The only container of a Compose service stays where it is.
//
// Rows move one at a time, and only when every row has been healthy for a while, apart from pauses for
// copies, and there is no rollout, drain or reboot. Stand-ins do not count, or each move would look
// complete before it had started.
func nextRebalance(v *fsm.State, now int64) rebalanceMove {
	nodes, stable := stableNodes(v, now)
	if !stable || len(nodes) < 2 || v.Reboot.Active() {
		return rebalanceMove{}
	}

	var candidates []fsm.Container // rows that may move
	pinned := map[string]bool{}    // services that must stay at a volume's location
	total, perService := map[string]int{}, map[nodeService]int{}
	memory, limit := newMemoryUse(v), map[string]int64{}
	moves := optionalMoves{portOwners: v.PortOwners()}
	for _, sv := range v.Services {
		s := replicaSetOf(v, sv, moves, now)
		for _, row := range v.Rows(sv.Name) {
			if row.Paused && isRestartedByCopy(v, row, now) {
				s.kept = append(slices.Clip(s.kept), row)
			}
		}

		if len(s.kept) < s.wanted || s.renewing+len(s.outdated)+s.unresponsive > 0 {
			return rebalanceMove{}
		}

		pinned[sv.Name], limit[sv.Name] = hasData(v, sv.Spec), sv.Spec.Resources.PlacementMemoryMiB()
		memory.addService(s, limit[sv.Name])

		stays := s.staysDuringRebalance(v)
		for _, row := range s.kept {
			steady := row.IsHealthy() && !row.Paused && now-row.Since >= fsm.StableAfter
			if !steady && !isRestartedByCopy(v, row, now) {
				return rebalanceMove{}
			}

			total[row.Node]++
			perService[nodeService{row.Node, row.Service}]++
			if steady && !stays && !row.HasImageData() && slices.Contains(nodes, row.Node) {
				candidates = append(candidates, row)
			}
		}
	}

	zone := map[string]string{}
	for _, n := range v.Nodes {
		zone[n.ID] = n.Zone()
	}

	perZone := map[nodeService]int{}
	for at, n := range perService {
		perZone[nodeService{zone[at.node], at.service}] += n
	}

	unfitAt := unfitNodes(v)
	mismatch := labelMismatches(v)
	sizes := newNodeSizes(v)
	allowed := func(from, to, service string) bool {
		at := nodeService{to, service}
		leavesData := pinned[service] && !v.SameLocation(from, to)
		if leavesData || !memory.allowsRebalance(from, to, limit[service]) {
			return false
		}
		return unfitAt[at] == 0 && !mismatch[at] &&
			(zone[from] == zone[to] || perZone[nodeService{zone[from], service}] > perZone[nodeService{zone[to], service}])
	}
	unevenService := func(from, to, service string) bool {
		return perService[nodeService{from, service}]-perService[nodeService{to, service}] >= 2 && allowed(from, to, service)
	}
	unevenTotal := func(from, to, service string) bool {
		lowersLoad := sizes.compareLoad(to, total[to]+1, from, total[from]) < 0
		keepsSpread := perService[nodeService{from, service}] > perService[nodeService{to, service}]
		return lowersLoad && keepsSpread && allowed(from, to, service)
	}

	for _, uneven := range []func(from, to, service string) bool{unevenService, unevenTotal} {
		if m := bestRebalance(candidates, nodes, total, uneven); m != (rebalanceMove{}) {
			return m
		}
	}

	return rebalanceMove{}
}

// staysDuringRebalance reports whether the rows of a service never move only to even out the nodes.
func (s replicaSet) staysDuringRebalance(v *fsm.State) bool {
	if s.stopFirst || hasUnscoped(v, s.service.Spec) {
		return true
	}
	return s.wanted == 1 && marksOf(s.service.Newest()).Compose
}

// isRestartedByCopy reports whether a row is paused for a standby copy with quiesce: stop, or may have just
// resumed from one. If rebalancing waited for such rows, frequent copies would cancel every move after its
// stand-in had been placed.
func isRestartedByCopy(v *fsm.State, row fsm.Container, now int64) bool {
	return slices.ContainsFunc(v.RowVolumes(row), func(r fsm.VolumeRecord) bool {
		if row.Paused {
			return r.StoppedForCopy || row.PausedEarly
		}
		crashed := row.Observed == fsm.Stopped || row.Restarts.At >= row.Began
		if b, _ := v.BackupRecord(r.Key); crashed || !row.Proven || b.Standby.ID+b.Run.ID == 0 || now-row.Began > startLimit(v, row)+fsm.StableAfter {
			return false
		}
		_, method := v.StandbyGroup(r.Key)
		return method == appspec.QuiesceStop
	})
}

// stableNodes lists the schedulable nodes that work. stable is false if a node is suspect or has recently
// become alive.
func stableNodes(v *fsm.State, now int64) (nodes []string, stable bool) {
	for _, n := range v.Nodes {
		switch {
		case n.Leaving() || isDown(n.Status) || n.Impaired:
		case n.Status != fsm.NodeAlive || now-n.Since < fsm.StableAfter:
			return nil, false
		default:
			nodes = append(nodes, n.ID)
		}
	}
	return nodes, true
}

// bestRebalance finds the move from the fullest node to the emptiest, preferring the row with the
// highest port.
func bestRebalance(rows []fsm.Container, nodes []string, total map[string]int, uneven func(from, to, service string) bool) rebalanceMove {
	var best fsm.Container
	var to string
	for _, row := range rows {
		for _, id := range nodes {
			if !uneven(row.Node, id, row.Service) {
				continue
			}
			if to == "" || cmp.Or(cmp.Compare(total[row.Node]-total[id], total[best.Node]-total[to]),
				cmp.Compare(row.Port, best.Port), cmp.Compare(to, id)) > 0 {
				best, to = row, id
			}
		}
	}
	if to == "" {
		return rebalanceMove{}
	}
	return rebalanceMove{best.Service, best.Number, to}
}

package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// memoryFit says how well a container's memory limit fits on a node. Lower is better.
type memoryFit int

const (
	hasCapacity   memoryFit = iota
	overcommitted           // it would fit if the node had fewer containers
	tooSmall
)

// rowRole distinguishes a row that stays from a temporary stand-in.
type rowRole int

const (
	keptRow rowRole = iota
	standInRow
)

// memoryUse adds up the memory limits of the containers on each node, in MiB.
type memoryUse struct {
	total map[string]int64 // 0 if the node has not reported it
	kept  map[string]int64
	// extra is the memory of stand-ins. It counts only when placing other stand-ins, because they
	// are temporary.
	extra map[string]int64
}

func newMemoryUse(v *fsm.State) memoryUse {
	m := memoryUse{total: map[string]int64{}, kept: map[string]int64{}, extra: map[string]int64{}}
	for _, n := range v.Nodes {
		m.total[n.ID] = n.MemoryMiB
	}
	return m
}

// addService adds limit for each row of a service.
func (m memoryUse) addService(s replicaSet, limit int64) {
	for _, row := range s.kept {
		m.add(targetNode(row), limit, keptRow)
	}
	for _, row := range s.extra {
		m.add(targetNode(row), limit, standInRow)
	}
}

func (m memoryUse) add(node string, limit int64, role rowRole) {
	if role == standInRow {
		m.extra[node] += limit
	} else {
		m.kept[node] += limit
	}
}

// fit rates a node for one more container. A node of unknown size always has capacity.
func (m memoryUse) fit(node string, limit int64, role rowRole) memoryFit {
	used, total := m.kept[node], m.total[node]
	if role == standInRow {
		used += m.extra[node]
	}
	switch {
	case total == 0 || used+limit <= total:
		return hasCapacity
	case limit <= total:
		return overcommitted
	}
	return tooSmall
}

// allowsRebalance reports whether a container may move only to even out container counts. The
// target needs free capacity, unless the source is at least as overcommitted as the target will be.
// That exception keeps small machines balanced, where the default limits overcommit every node.
func (m memoryUse) allowsRebalance(from, to string, limit int64) bool {
	switch fit := m.fit(to, limit, keptRow); {
	case fit == hasCapacity:
		return true
	case fit == tooSmall && limit <= m.total[from], m.total[from] == 0:
		return false
	}
	return (m.kept[to]+limit)*m.total[from] <= m.kept[from]*m.total[to]
}

// nodeSizes has the memory of each node in whole GiB, so that machines of one kind are equal. It is nil if all nodes
// count as equal.
type nodeSizes map[string]int64

// newNodeSizes waits for the upgrade to finish, because an older leader would move the containers back.
func newNodeSizes(v *fsm.State) nodeSizes {
	if v.AtLevel() < fsm.ExplicitSettingsLevel {
		return nil
	}

	sizes := nodeSizes{}
	for _, n := range v.Nodes {
		if n.MemoryMiB == 0 && !isDown(n.Status) {
			return nil
		}
		sizes[n.ID] = (n.MemoryMiB + 1023) / 1024
	}
	return sizes
}

// compareLoad compares two nodes by their containers for each GiB.
func (s nodeSizes) compareLoad(a string, onA int, b string, onB int) int {
	return cmp.Compare(int64(onA)*max(1, s[b]), int64(onB)*max(1, s[a]))
}

// nodeWithMoreMemory finds a node with capacity for a row whose update raises its memory limit
// beyond what its current node has left. This is the only case in which memory moves a running
// container.
func (sr *scheduler) nodeWithMoreMemory(sv fsm.Service, row fsm.Container) (string, bool) {
	limit := sv.Spec.Resources.PlacementMemoryMiB()
	raisesLimit := limit > sv.SpecOf(row).Resources.PlacementMemoryMiB()
	if !raisesLimit || sr.memory.fit(row.Node, 0, keptRow) == hasCapacity || staysWithData(sr.view, sv, row) {
		return "", false
	}
	node, ok := sr.pickNodeExcluding(func(at nodeService) bool {
		return sr.memory.fit(at.node, limit, keptRow) != hasCapacity || sr.atNodeLimit(at) || sr.unfit[at] != 0
	}, sv.Name)
	if ok {
		sr.memory.kept[row.Node] -= limit
	}
	return node, ok
}

// memoryNotes reports nodes that are overcommitted, and nodes whose containers would not fit on the
// others if they failed. Only explicit limits count.
func memoryNotes(v *fsm.State) (notes []fsm.CodedNote) {
	m, movable := newMemoryUse(v), map[string][]appspec.Spec{}
	for _, sv := range v.Services {
		s, limit := splitRows(v, sv), sv.Spec.Resources.ExplicitMemoryMiB()
		m.addService(s, limit)
		for _, row := range s.kept {
			if limit > 0 && len(v.RowVolumes(row)) == 0 && awaitsNodeReason(v, sv, row) == "" {
				movable[targetNode(row)] = append(movable[targetNode(row)], sv.Spec)
			}
		}
	}

	var over, uncovered []string
	var overNodes, uncoveredServices []fsm.Cause
	for _, n := range v.Nodes {
		if !isDown(n.Status) && m.fit(n.ID, 0, keptRow) != hasCapacity {
			over = append(over, fmt.Sprintf("%s (%d of %d MiB)", n.ID, m.kept[n.ID], n.MemoryMiB))
			overNodes = append(overNodes, fsm.Cause{Node: n.ID})
		}

		if services := m.servicesWithoutCapacity(v, n.ID, movable[n.ID]); len(services) > 0 {
			uncovered = append(uncovered, fmt.Sprintf("%s (%s)", n.ID, strings.Join(services, ", ")))
			for _, name := range services {
				uncoveredServices = append(uncoveredServices, fsm.Cause{Service: name, Node: n.ID})
			}
		}
	}

	const advice = "add a node or memory, or lower resources.memory_mib"
	if len(over) > 0 {
		notes = append(notes, fsm.CodedNote{Code: "memory-overcommitted", Subjects: overNodes, Message: fmt.Sprintf(
			"memory limits add up to more than the node has on %s; containers may be killed for lack of memory: %s",
			joinNames(over), advice)})
	}
	if len(uncovered) > 0 {
		notes = append(notes, fsm.CodedNote{Code: "no-memory-for-failover", Subjects: uncoveredServices, Message: fmt.Sprintf(
			"the other nodes do not have the memory for the containers of %s if that node is lost; they would start anyway: %s",
			joinNames(uncovered), advice)})
	}

	return notes
}

// servicesWithoutCapacity packs the containers of a lost node onto the other nodes, largest first,
// and returns the services of those that do not fit. Containers that no other node may run are
// ignored, because memory is not their problem.
func (m memoryUse) servicesWithoutCapacity(v *fsm.State, lost string, containers []appspec.Spec) (services []string) {
	m.kept = maps.Clone(m.kept)
	slices.SortStableFunc(containers, func(a, b appspec.Spec) int { return cmp.Compare(b.Resources.MemoryMiB, a.Resources.MemoryMiB) })

	for _, spec := range containers {
		limit := spec.Resources.MemoryMiB
		candidates := 0
		best := ""
		for _, n := range v.Nodes {
			if n.ID == lost || !isEligible(spec, n) {
				continue
			}

			candidates++
			if m.fit(n.ID, limit, keptRow) != hasCapacity {
				continue
			}
			if best == "" || m.total[n.ID]-m.kept[n.ID] < m.total[best]-m.kept[best] {
				best = n.ID
			}
		}

		if best != "" {
			m.add(best, limit, keptRow)
		} else if candidates > 0 && !slices.Contains(services, spec.Name) {
			services = append(services, spec.Name)
		}
	}

	return services
}

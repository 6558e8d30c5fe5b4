package control

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"orch/fsm"
)

// previewRoom assigns nodes to the containers that previews lack. Unlike other containers, they never
// overcommit a node. A preview gets room for all of them or for none, so that two cannot each hold half.
type previewRoom struct {
	sr     *scheduler
	memory memoryUse         // with the assigned containers
	nodes  map[string]string // by service
	lacks  map[string]bool   // by project
}

func (sr *scheduler) previewRoom() *previewRoom {
	if sr.room != nil {
		return sr.room
	}

	r := &previewRoom{sr: sr, memory: sr.memory, nodes: map[string]string{}, lacks: map[string]bool{}}
	previews := awakePreviews(sr.view)
	slices.SortStableFunc(previews, func(a, b awakePreview) int { // those that have begun to start go first
		return cmp.Or(cmp.Compare(min(1, len(b.rows(sr.view))), min(1, len(a.rows(sr.view)))), cmp.Compare(a.Preview.Sleep.Woke, b.Preview.Sleep.Woke))
	})

	for _, p := range previews {
		if memory, nodes, short := r.pack(p, r.memory); short.Name == "" {
			r.memory = memory
			maps.Copy(r.nodes, nodes)
		} else {
			r.lacks[p.Name] = true
		}
	}

	sr.room = r
	return r
}

// rows returns the rows that count as a preview's memory.
func (p awakePreview) rows(v *fsm.State) (rows []fsm.Container) {
	for _, sv := range p.services {
		rows = append(rows, splitRows(v, sv).kept...)
	}
	return rows
}

// candidates returns the nodes on which a service could start, the preferred one first. There are none
// if something other than memory keeps it from starting.
func (r *previewRoom) candidates(sv fsm.Service, m memoryUse) (nodes []string) {
	v := r.sr.view
	owner, ok := r.sr.volumeOwner(sv.Spec, 1)
	former, blocked := formerNodes(v, sv)
	switch {
	case !ok || blocked != "":
		return nil
	case owner != "":
		return []string{owner}
	case len(former) > 0 && persistentUnscopedVolume(v, sv.Spec) != "":
		return former[:1]
	}

	for _, n := range v.Nodes {
		if isEligible(sv.Spec, n) {
			nodes = append(nodes, n.ID)
		}
	}

	slices.SortStableFunc(nodes, func(a, b string) int {
		return cmp.Or(cmp.Compare(r.sr.unfit[nodeService{a, sv.Name}], r.sr.unfit[nodeService{b, sv.Name}]),
			cmp.Compare(slices.Index(former, b), slices.Index(former, a)), cmp.Compare(m.total[b]-m.kept[b], m.total[a]-m.kept[a]))
	})

	return nodes
}

// pack adds the missing containers of a preview to a copy of m, first those with the least choice. short is
// the service that does not fit, if any.
func (r *previewRoom) pack(p awakePreview, m memoryUse) (_ memoryUse, nodes map[string]string, short fsm.Service) {
	missing := slices.DeleteFunc(slices.Clone(p.services), func(sv fsm.Service) bool {
		return sv.Stopped || sv.Removing || len(sv.FinishedContainers()) > 0 || len(splitRows(r.sr.view, sv).kept) > 0
	})
	slices.SortStableFunc(missing, func(a, b fsm.Service) int { return cmp.Compare(len(r.candidates(a, m)), len(r.candidates(b, m))) })

	m.kept, nodes = maps.Clone(m.kept), map[string]string{}
	volumeNodes := map[string]string{}
	for _, sv := range missing {
		limit, candidates := sv.Spec.Resources.PlacementMemoryMiB(), r.candidates(sv, m)
		volumes := r.sr.view.VolumesOf(sv.Spec, 1)
		for _, volume := range volumes {
			if node, ok := volumeNodes[volume.Key]; ok {
				candidates = []string{node}
			}
		}

		i := slices.IndexFunc(candidates, func(node string) bool { return m.fit(node, limit, keptRow) == hasCapacity })
		if i < 0 && len(candidates) > 0 {
			return m, nil, sv
		} else if i >= 0 {
			nodes[sv.Name] = candidates[i]
			m.add(candidates[i], limit, keptRow)
			for _, volume := range volumes {
				volumeNodes[volume.Key] = candidates[i]
			}
		}
	}

	return m, nodes, fsm.Service{}
}

// victimsFor returns the previews that have to sleep so that p fits, or else why it cannot fit. Those
// that may be in use right now are spared, so two previews cannot keep stopping each other.
func (r *previewRoom) victimsFor(p awakePreview, previews []awakePreview, now int64) (victims []awakePreview, noRoom string) {
	if !r.lacks[p.Name] {
		return nil, ""
	}

	v, m := r.sr.view, r.memory
	m.kept = maps.Clone(m.kept)

	idle := slices.DeleteFunc(slices.Clone(previews), func(o awakePreview) bool {
		if o.Preview.OpenedBackup {
			return true
		}
		return o.Name == p.Name || o.idleTime(now) < 3*v.PreviewSettingsOf(o.Project).UseInterval() || o.isBeingApplied(v, now) || o.isBusy(v, now)
	})

	for {
		_, _, short := r.pack(p, m)
		if short.Name == "" {
			return victims, ""
		}

		nodes := r.candidates(short, m)
		i := slices.IndexFunc(idle, func(o awakePreview) bool {
			return slices.ContainsFunc(o.rows(v), func(row fsm.Container) bool { return slices.Contains(nodes, targetNode(row)) })
		})
		if i < 0 {
			return nil, fmt.Sprintf("no room for the %d MiB of %s: the memory is needed by other projects or by previews in use; "+
				"try later, lower its memory limits, or add memory", short.Spec.Resources.PlacementMemoryMiB(), short.Name)
		}

		for _, row := range idle[i].rows(v) {
			sv, _ := v.Service(row.Service)
			m.kept[targetNode(row)] -= sv.Spec.Resources.PlacementMemoryMiB()
		}

		victims, idle = append(victims, idle[i]), slices.Delete(idle, i, i+1)
	}
}

// previewNode returns the node for the first container of a preview's service, or "" if memory does not
// decide that. ok is false while it has to wait for memory, or for its own container from before the sleep.
func (sr *scheduler) previewNode(sv fsm.Service) (node string, ok bool) {
	v := sr.view
	if !v.IsPreview(sv.Spec.Project) || len(splitRows(v, sv).kept) > 0 {
		return "", true
	}
	r := sr.previewRoom()
	node, stopping := r.nodes[sv.Name], int64(0)
	for _, row := range v.RowsOn(node) {
		other, _ := v.Service(row.Service)
		beingRemoved := row.Desired != fsm.Running && row.NextNode == ""
		if other.Asleep || beingRemoved {
			stopping += other.Spec.Resources.PlacementMemoryMiB()
		}
	}
	return node, !r.lacks[sv.Spec.Project] && r.memory.fit(node, stopping, keptRow) == hasCapacity &&
		(len(sv.LastNodes) == 0 || len(v.Rows(sv.Name)) == 0)
}

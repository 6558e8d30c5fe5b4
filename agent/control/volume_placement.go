package control

import (
	"fmt"
	"slices"

	"orch/fsm"
)

// placementRequest is a container that needs a node.
type placementRequest struct {
	spec    fsm.Spec
	number  int
	standIn bool   // it may exceed scale.per_node
	except  string // the node that it leaves
	near    string // a node whose volume directory it needs, although no record says so
}

// nodeFor chooses the node of a container, at the location of its volumes if they have one.
func (p *scheduler) nodeFor(s placementRequest) (string, bool) {
	owner, ok := p.volumeOwner(s.spec, s.number)
	if !ok {
		return "", false
	}
	if owner == "" {
		owner = s.near
	}
	service := s.spec.Name
	full := func(at nodeService) bool { return !s.standIn && p.atNodeLimit(at) }
	node, ok := p.chooseNode(func(at nodeService) bool {
		return at.node == s.except || full(at) || owner != "" && !p.view.SameLocation(owner, at.node)
	}, service, s.standIn)
	// Data outrank labels and a drain: the container runs there until they have moved.
	if n, _ := p.view.Node(owner); !ok && s.except == "" && nodeRunning(n) && !full(nodeService{owner, service}) {
		node, ok = owner, true
		p.serviceRows[nodeService{owner, service}]++
	}
	if ok && s.standIn {
		p.standIns[nodeService{node, service}]++
	}
	for _, v := range s.spec.Volumes {
		if scope := p.view.ScopeOf(v); ok && (scope == fsm.ScopeCluster || scope == fsm.ScopeReplica) {
			p.claimed[v.Key(s.number)] = node
		}
	}
	return node, ok
}

// volumeOwner is the node that the volumes of a container tie it to, or empty if they do not yet.
// ok is false while it cannot start anywhere.
func (p *scheduler) volumeOwner(spec fsm.Spec, number int) (owner string, ok bool) {
	if volumeObstacle(p.view, spec, number) != "" {
		return "", false
	}
	var unowned []string
	for _, v := range spec.Volumes {
		key := v.Key(number)
		r, recorded := p.view.Volume(key)
		node := p.ownerOf(key)
		if recorded && node == "" {
			unowned = append(unowned, r.Key)
		}
		if owner != "" && node != "" && !p.view.SameLocation(owner, node) {
			return "", false
		}
		if node != "" {
			owner = node
		}
	}
	// A new volume joins those that some other container mounts together with it.
	for _, key := range unowned {
		for _, r := range p.view.VolumeGroup(key) {
			if owner == "" {
				owner = p.ownerOf(r.Key)
			}
		}
	}
	return owner, true
}

// ownerOf includes what this pass has given away.
func (p *scheduler) ownerOf(key string) string {
	if r, _ := p.view.Volume(key); r.Node != "" {
		return r.Node
	}
	return p.claimed[key]
}

// volumeObstacle says why the volumes of a container let it start on no node, or is empty.
func volumeObstacle(v *fsm.State, spec fsm.Spec, number int) string {
	var first fsm.VolumeRecord
	for _, r := range v.VolumesOf(spec, number) {
		switch {
		case r.Frozen():
			return fmt.Sprintf("volume %s is moving to %s", r.Key, r.Move.To)
		case r.Node == "" && !v.Claimable(r):
			return noOwnerReason(v, r)
		case r.Node == "":
		case first.Node == "":
			first = r
		case !v.SameLocation(first.Node, r.Node):
			return fmt.Sprintf("volume %s is on %s and volume %s on %s; one has to move first", first.Key, first.Node, r.Key, r.Node)
		}
	}
	if !v.StopsFirst(spec) {
		return ""
	}
	// A renamed service must not start beside its predecessor.
	for _, sv := range v.Services {
		if !sv.Removing || sv.Name == spec.Name {
			continue
		}
		for _, row := range v.Rows(sv.Name) {
			for _, r := range v.RowVolumes(row) {
				if slices.Contains(v.VolumesOf(spec, number), r) {
					return fmt.Sprintf("%s/%d, which is being deleted, still uses volume %s", row.Service, row.Number, r.Key)
				}
			}
		}
	}
	return ""
}

// noOwnerReason says why a volume that is not claimable has no owner.
func noOwnerReason(v *fsm.State, r fsm.VolumeRecord) string {
	switch nodes := v.DataLocations(r.Key); {
	case v.Unreported() != "":
		return fmt.Sprintf("node %s may have the data of volume %s, and has not reported since the upgrade: start it, or 'orchctl remove' it", v.Unreported(), r.Key)
	case len(nodes) > 1:
		return fmt.Sprintf("volume %s has data on each of %s: choose one with 'orchctl volume move %[1]s NODE --abandon-data'", r.Key, joinNames(nodes))
	}
	return fmt.Sprintf("no node has the data of volume %s: join the node that has them, run 'orchctl volume import %[1]s', or start empty with 'orchctl volume move %[1]s NODE --abandon-data'", r.Key)
}

// nodeRunning reports whether a node's orchd is known to run.
func nodeRunning(n fsm.Node) bool { return n.Status == fsm.NodeAlive || n.Status == fsm.NodeDraining }

// hasStaleVolume reports whether a row mounts a directory that is not its volume any more.
func hasStaleVolume(v *fsm.State, row fsm.Container) bool {
	return ownedElsewhere(v, v.RowVolumes(row), row.Node)
}

func ownedElsewhere(v *fsm.State, records []fsm.VolumeRecord, node string) bool {
	return slices.ContainsFunc(records, func(r fsm.VolumeRecord) bool { return r.Node != "" && !v.SameLocation(r.Node, node) })
}

// hasData reports whether a spec has a volume that matters more than even placement.
func hasData(v *fsm.State, spec fsm.Spec) bool {
	return slices.ContainsFunc(spec.Volumes, func(x fsm.Volume) bool { return v.ScopeOf(x) != fsm.ScopeNode })
}

// hasUnscoped reports whether a spec has a volume without a scope, which cannot move.
func hasUnscoped(v *fsm.State, spec fsm.Spec) bool {
	return slices.ContainsFunc(spec.Volumes, func(x fsm.Volume) bool { return v.ScopeOf(x) == "" })
}

// pinningVolume names the volume that a row must not be separated from by a drain, or is empty. A volume
// without a scope counts if the service waits for it, or has no container with another directory.
func pinningVolume(v *fsm.State, sv fsm.Service, row fsm.Container) string {
	if records := v.RowVolumes(row); len(records) > 0 {
		if ownedElsewhere(v, records, row.Node) {
			return ""
		}
		return records[0].Key
	}
	if n, _ := v.Node(row.Node); n.AbandonData || row.StandIn {
		return ""
	}
	if volume, waits := v.Awaits(sv.Spec); waits {
		if _, mounted := sv.SpecOf(row).Volume(volume); mounted {
			return volume
		}
	}
	if v.AtLevel() < fsm.VolumeLevel { // there is no way to override this yet
		return ""
	}
	for _, x := range sv.Spec.Volumes {
		if _, mounted := sv.SpecOf(row).Volume(x.Name); mounted && v.ScopeOf(x) == "" && x.IfLost != fsm.Begin && !runsElsewhere(v, row) {
			return x.Name
		}
	}
	return ""
}

func runsElsewhere(v *fsm.State, row fsm.Container) bool {
	return slices.ContainsFunc(v.Rows(row.Service), func(o fsm.Container) bool {
		n, _ := v.Node(o.Node)
		return !o.StandIn && o.Desired == fsm.Running && schedulable(n) && !v.SameLocation(row.Node, o.Node)
	})
}

// keptUnscoped names a volume of a spec that has no scope, and whose data are not declared disposable.
func keptUnscoped(v *fsm.State, spec fsm.Spec) string {
	i := slices.IndexFunc(spec.Volumes, func(x fsm.Volume) bool { return v.ScopeOf(x) == "" && x.IfLost != fsm.Begin })
	if i < 0 {
		return ""
	}
	return spec.Volumes[i].Name
}

// formerNodes are where the first containers of a service without any have to start, to find the data
// of its volumes without a scope: where it was stopped, where its before command ran, or where
// directories are. why is set if it has to wait instead.
func formerNodes(v *fsm.State, sv fsm.Service) (nodes []string, why string) {
	volume := keptUnscoped(v, sv.Spec)
	switch {
	case len(v.Rows(sv.Name)) > 0 || len(v.VolumesOf(sv.Spec, 0)) > 0:
		return nil, ""
	case volume == "": // caches and the image's VOLUMEs are worth going back to, but not waiting for
		return slices.DeleteFunc(slices.Clone(sv.LastNodes), func(id string) bool {
			n, _ := v.Node(id)
			return !schedulable(n) || !sv.Spec.Takes(n)
		}), ""
	case len(sv.LastNodes) > 0:
		nodes = slices.Clone(sv.LastNodes)
	case sv.Task.Good && sv.Task.Build == sv.Newest().TaskID():
		nodes = []string{sv.Task.Node}
	default:
		nodes = v.DataLocations(volume)
	}
	_, waits := v.Awaits(sv.Spec)
	lost := ""
	nodes = slices.DeleteFunc(nodes, func(id string) bool {
		n, member := v.Node(id)
		givenUp := n.AbandonData || (!member || n.Status == fsm.NodeLeft) && !waits
		unreachable := !nodeRunning(n) && sharedStoragePeer(v, id) == ""
		if unreachable && !givenUp {
			lost = id
		}
		return givenUp || unreachable
	})
	if len(nodes) == 0 && lost != "" {
		why = fmt.Sprintf("node %s is down with the data of volume %s; it waits for them, or for if_lost: begin in its file", lost, volume)
	}
	return nodes, why
}

// stoppedOn names the stopped services whose only data are on a node, in a volume that cannot move.
func stoppedOn(v *fsm.State, n fsm.Node) (services []string) {
	for _, sv := range v.Services {
		if slices.Equal(sv.LastNodes, []string{n.ID}) && keptUnscoped(v, sv.Spec) != "" && !n.AbandonData && sharedStoragePeer(v, n.ID) == "" {
			services = append(services, sv.Name)
		}
	}
	return services
}

// sharedStoragePeer is another node that has the same volume directory and takes containers, or is empty.
func sharedStoragePeer(v *fsm.State, node string) string {
	n, _ := v.Node(node)
	for _, id := range n.SharedWith() {
		if other, _ := v.Node(id); schedulable(other) {
			return id
		}
	}
	return ""
}

// isEvicted reports whether a row has to leave its node because that is drained or leaves. A row whose
// data are only there stays, and is looked after like any other, until they have moved.
func isEvicted(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	n, _ := v.Node(row.Node)
	return n.Leaving() && (pinningVolume(v, sv, row) == "" || sharedStoragePeer(v, row.Node) != "")
}

// awaitsNode says why a row of a lost node is not replaced on another one, or is empty.
func awaitsNode(v *fsm.State, sv fsm.Service, row fsm.Container) string {
	volume, waits := v.Awaits(sv.Spec)
	n, _ := v.Node(row.Node)
	records := v.RowVolumes(row)
	switch {
	case hasStaleVolume(v, row):
		return ""
	case len(records) > 0 && sharedStoragePeer(v, row.Node) == "":
		return fmt.Sprintf("node %s is lost with the data of volume %s; it waits for them, or for 'orchctl volume move %[2]s NODE --abandon-data'", row.Node, records[0].Key)
	case len(records) > 0 && waits && n.Status != fsm.NodeLeft:
		return fmt.Sprintf("node %s is lost, and its container may still write to volume %s; start that node, or 'orchctl remove %[1]s'", row.Node, records[0].Key)
	case len(records) == 0 && waits:
		return fmt.Sprintf("node %s is lost with the data of volume %s; it waits for them, or for if_lost: begin in its file", row.Node, volume)
	}
	return ""
}

package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// PlanVolume describes a volume of a service after the apply.
type PlanVolume struct {
	Name   string `json:"name"`
	Target string `json:"target"`
	Scope  string `json:"scope"`          // empty if it has no scope
	Node   string `json:"node,omitempty"` // the node of a cluster volume, once it has one
	// Note says what happens to its data. Warning is set if the data is at risk.
	Note    string `json:"note"`
	Warning bool   `json:"warning,omitempty"`
	// Backup says what its backup does, or that it ends.
	Backup string `json:"backup,omitempty"`
	// HasData is set if it has data before the apply, also from an import or a restore.
	HasData bool `json:"has_data,omitempty"`
}

// planVolumes describes the volumes of a spec; before and after are the states without and with it.
func planVolumes(before, after *fsm.State, spec appspec.Spec) (out []PlanVolume) {
	leftFor, mounted := volumesLeft(before, spec), after.VolumesOf(spec, 0)
	for _, x := range spec.Volumes {
		record, _ := after.Volume(x.Name)
		p := PlanVolume{Name: x.Name, Target: x.Target, Scope: after.ScopeOf(x), Node: record.Node, Backup: backupPlan(before, after, x)}
		p.HasData = hasData(before, x)

		switch warning := UnscopedWarning(after, spec, x); {
		case warning != "":
			p.Note, p.Warning = warning, true
		case p.Scope == appspec.ScopeCluster:
			p.Note = clusterVolumeNote(before, after, spec, record, mounted...)
			if warning := clusterVolumeWarning(before, after, spec, record); warning != "" {
				p.Note, p.Warning = p.Note+"; "+warning, true
			}
		case p.Scope == appspec.ScopeReplica:
			p.Note = "one directory for each container number"
			if room, limited := replicaRoom(after, spec); limited {
				p.Note, p.Warning = fmt.Sprintf("%s; a node runs only one replica, so %d of %d can start: add nodes, or set scale.per_node",
					p.Note, room, spec.Scale.Min), true
			}
		case p.Scope == "" && x.IfLost != appspec.IfLostBegin:
			p.Note = "a directory on the node of its container"
		default:
			p.Note = "one directory on each node; a container on another node does not see this data"
			if old, was := before.Volume(x.Name); was && old.Node != "" {
				p.Note, p.Warning = p.Note+"; the existing data stays on "+old.Node+", but containers may now be placed on other nodes", true
			}
		}

		if left := leftFor(x); left != "" {
			note := "the service starts with this empty volume, and its data stays in volume " + left
			if p.Warning {
				note += "; " + p.Note
			}
			p.Note, p.Warning = note, true
		}

		out = append(out, p)
	}

	return out
}

func hasData(v *fsm.State, x appspec.Volume) bool {
	record, _ := v.Volume(x.Key(1))
	return record.State == fsm.VolumeExpected || len(v.DataLocations(x.Key(1))) > 0
}

// volumesLeft returns a function for the volume with data that the empty volume x replaces in an update, or "".
// That is the one at its path, or one that is no longer mounted and has no successor at its own.
func volumesLeft(v *fsm.State, spec appspec.Spec) func(x appspec.Volume) string {
	isEmpty := func(x appspec.Volume) bool { return !hasData(v, x) }
	names, targets := map[string]bool{}, map[string]bool{}
	for _, x := range spec.Volumes {
		names[x.Name], targets[x.Target] = true, true
	}

	old, _ := v.Service(spec.Name)
	withData := slices.DeleteFunc(slices.Clone(old.Spec.Volumes), isEmpty)
	return func(x appspec.Volume) string {
		if !isEmpty(x) {
			return ""
		}

		for _, was := range withData {
			hasSuccessor := names[was.Name] || targets[was.Target]
			if was.Target == x.Target || !hasSuccessor {
				return was.Name
			}
		}

		return ""
	}
}

// replicaRoom returns how many replicas have a node or can get one, and whether that is too few.
func replicaRoom(v *fsm.State, spec appspec.Spec) (room int, limited bool) {
	sv, _ := v.Service(spec.Name)
	used := slices.Collect(maps.Values(v.ReplicaNodes(sv)))
	room = len(used)
	for _, n := range v.Nodes {
		if n.Status != fsm.NodeLeft && n.Matches(spec) && !slices.Contains(used, n.ID) {
			room++
		}
	}
	return room, v.Replicated(spec) && spec.Scale.PerNode == 0 && room < spec.Scale.Min
}

// clusterVolumeWarning returns a warning about surprising behavior of a cluster volume, or "".
func clusterVolumeWarning(before, after *fsm.State, spec appspec.Spec, r fsm.VolumeRecord) string {
	old, _ := before.Service(spec.Name)
	_, had := old.Spec.Volume(r.Key)
	_, wasSingle := before.SingleWriter(old.Spec)
	_, single := after.SingleWriter(spec)
	if had && wasSingle && !single {
		return fmt.Sprintf("up to %d containers will write to it at once, which corrupts most databases", spec.Scale.Max)
	}
	if owner, known := after.Node(r.Node); known && !slices.ContainsFunc(after.Nodes, func(n fsm.Node) bool { return after.SameLocation(owner.ID, n.ID) && n.Matches(spec) }) {
		return fmt.Sprintf("%s lacks the labels under nodes:, but the containers run there until 'orchctl volume move %s NODE'", r.Node, r.Key)
	}
	return ""
}

// droppedVolumeNotes names the volumes with data that an update no longer mounts.
func droppedVolumeNotes(v *fsm.State, spec appspec.Spec) (notes []string) {
	old, _ := v.Service(spec.Name)
	for _, x := range old.Spec.Volumes {
		if _, kept := spec.Volume(x.Name); !kept && len(v.DataLocations(x.Key(1))) > 0 {
			notes = append(notes, fmt.Sprintf("volume %s is no longer mounted; its data is kept until 'orchctl volume rm %[1]s'", x.Name))
		}
	}
	return notes
}

func clusterVolumeNote(before, after *fsm.State, spec appspec.Spec, r fsm.VolumeRecord,
	mounted ...fsm.VolumeRecord) string {
	old, _ := before.Volume(r.Key)
	var note string
	switch {
	case after.Claimable(r):
		note = "new; it is created on the node of its first container"
	case r.Node == "":
		return "the service waits because the location of its data is unknown: see 'orchctl status'"
	case old.Node == "":
		note = fmt.Sprintf("the existing directory on %s becomes the cluster-wide directory", r.Node)
	default:
		note = "its data is on " + r.Node
	}
	note += oneNodeNote(after, spec, r)

	for _, other := range mounted {
		if r.Node != "" && other.Node != "" && !after.SameLocation(r.Node, other.Node) {
			note += fmt.Sprintf("; %s is on %s, so one of them moves first, which pauses its users", other.Key, other.Node)
		}
	}

	if unused := slices.DeleteFunc(after.DataLocations(r.Key), func(node string) bool { return after.SameLocation(r.Node, node) }); len(unused) > 0 {
		note += fmt.Sprintf("; the data on %s is kept but not used", strings.Join(unused, ", "))
	}

	if users := slices.DeleteFunc(after.VolumeUsers(r.Key), func(name string) bool { return name == spec.Name }); len(users) > 0 {
		note += "; shared with " + strings.Join(users, ", ")
		for _, name := range users {
			sv, _ := after.Service(name)
			_, wasSingle := before.SingleWriter(sv.Spec)
			if _, isSingle := after.SingleWriter(sv.Spec); isSingle && !wasSingle && sv.Spec.Scale.Max > 1 {
				note += fmt.Sprintf("; %s has one container from now on, and updates stop-first", name)
			}
		}
	}

	return note
}

// sharedVolumeWarnings warns when a service is about to share per-node directories with another, since two
// files may use one name for different volumes. For a cluster volume, its own line of the plan says
// so.
func sharedVolumeWarnings(v *fsm.State, spec appspec.Spec) (notes []string) {
	old, _ := v.Service(spec.Name)
	for _, x := range spec.Volumes {
		if _, had := old.Spec.Volume(x.Name); had || x.Scope == appspec.ScopeCluster ||
			v.ScopeOf(x) == appspec.ScopeCluster {
			continue
		}
		for _, other := range v.VolumeUsers(x.Name) {
			if other != spec.Name {
				notes = append(notes, fmt.Sprintf("volume %s is also used by %s: on the same node both see the same files", x.Name, other))
			}
		}
	}
	return notes
}

// UnscopedWarning explains how a volume without a scope can get a second writer or a second
// directory, and how to prevent that. It returns "" if that cannot happen or is intended.
func UnscopedWarning(v *fsm.State, spec appspec.Spec, x appspec.Volume) string {
	if v.ScopeOf(x) != "" || x.IfLost == appspec.IfLostBegin {
		return ""
	}

	nodes := v.DataLocations(x.Name)
	var risk string
	switch {
	case spec.Scale.Max > 1:
		risk = "it has no scope: each node has its own data, and an update or scaling can start a second writer"
	case v.AtLevel() >= fsm.VolumeLevel:
		risk = "it has no scope: each node has its own data, and services that name it may not see the same files"
	default:
		return ""
	}

	if v.AtLevel() < fsm.VolumeLevel {
		return risk + ". For one writer, apply scale.max: 1"
	}

	remedy := "For one directory and one writer, apply scope: cluster with scale.max: 1"
	if len(nodes) > 1 {
		slices.Sort(nodes)
		remedy += fmt.Sprintf(" and --data-from one of %s", strings.Join(nodes, ", "))
	}

	return fmt.Sprintf("%s. %s; for a cache, scope: node", risk, remedy)
}

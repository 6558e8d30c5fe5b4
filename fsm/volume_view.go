package fsm

import (
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// Volume returns the record with that key.
func (s *State) Volume(key string) (VolumeRecord, bool) {
	i, ok := findVolume(s.Volumes, key)
	if !ok {
		return VolumeRecord{}, false
	}
	return s.Volumes[i], true
}

// VolumesOf returns the records of the volumes that a container with that spec and number mounts.
func (s *State) VolumesOf(spec appspec.Spec, number int) []VolumeRecord {
	var records []VolumeRecord
	for _, v := range spec.Volumes {
		if r, ok := s.Volume(v.Key(number)); ok {
			records = append(records, r)
		}
	}
	return records
}

// RowVolumes returns the records of the volumes that a row's current container mounts.
func (s *State) RowVolumes(row Container) []VolumeRecord {
	if len(s.Volumes) == 0 {
		return nil
	}
	sv, _ := s.Service(row.Service)
	return s.VolumesOf(sv.SpecOf(row), row.Number)
}

// ScopeOf returns the effective scope of a volume; a record overrides the spec. It is empty for a
// volume without a scope, which has one directory on each node.
func (s *State) ScopeOf(v appspec.Volume) string {
	if v.Scope == appspec.ScopeReplica {
		return appspec.ScopeReplica
	}
	if _, ok := s.Volume(v.Name); ok {
		return appspec.ScopeCluster
	}
	if v.Scope == appspec.ScopeNode {
		return appspec.ScopeNode
	}
	return ""
}

// SingleWriter names a volume that limits a service to one container. Only an explicit
// scope: cluster with a scale.max above 1 lets several share a cluster volume.
func (s *State) SingleWriter(spec appspec.Spec) (volume string, single bool) {
	for _, v := range spec.Volumes {
		if s.ScopeOf(v) == appspec.ScopeCluster && (v.Scope != appspec.ScopeCluster || spec.Scale.Max == 1) {
			return v.Name, true
		}
	}
	return "", false
}

// StopsFirst reports whether a spec demands that each container ends before its replacement starts.
func (s *State) StopsFirst(spec appspec.Spec) bool {
	_, waits := s.RequiredVolume(spec)
	return waits || spec.Rollout.Order == appspec.StopFirst
}

// SharedWith lists the other nodes that have the same volume directory.
func (n Node) SharedWith() []string { return strings.Fields(n.SharesVolumes) }

// SameLocation reports whether a and b are the same node or share their volume directory.
func (s *State) SameLocation(a, b string) bool {
	if a == b {
		return true
	}
	n, _ := s.Node(a)
	return slices.Contains(n.SharedWith(), b)
}

// DirectoriesOf returns the reported directories with that key, by node.
func (s *State) DirectoriesOf(key string) []VolumeDirectory {
	from, _ := slices.BinarySearchFunc(s.Directories, VolumeDirectory{Key: key}, compareDirectories)
	to := from
	for to < len(s.Directories) && s.Directories[to].Key == key {
		to++
	}
	return slices.Clone(s.Directories[from:to])
}

// VolumeRows returns the rows whose current container mounts the key.
func (s *State) VolumeRows(key string) []Container {
	var rows []Container
	for _, sv := range s.Services {
		for _, row := range s.rows(sv.Name) {
			if sv.SpecOf(row).MountsVolume(key, row.Number) {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// VolumeUsers names the services that declare a volume, or still have a container that mounts it.
func (s *State) VolumeUsers(name string) []string {
	var users []string
	for _, sv := range s.Services {
		_, uses := sv.Spec.Volume(name)
		for _, row := range s.rows(sv.Name) {
			_, mounted := sv.SpecOf(row).Volume(name)
			uses = uses || mounted
		}
		if uses {
			users = append(users, sv.Name)
		}
	}
	return users
}

// DataLocations names one node of each location that has data under a key, or a container that
// mounts it. The nodes with containers come first.
func (s *State) DataLocations(key string) []string {
	nodes := s.rowLocations(key)
	for _, dir := range s.DirectoriesOf(key) {
		if !dir.Empty && dir.Remove == 0 {
			nodes = s.addLocation(nodes, dir.Node)
		}
	}
	return nodes
}

// rowLocations returns one node of each location where a container mounts the key. For a volume
// without a record, it includes the last nodes of stopped services.
func (s *State) rowLocations(key string) (nodes []string) {
	for _, row := range s.VolumeRows(key) {
		nodes = s.addLocation(nodes, row.Node)
	}
	if _, recorded := s.Volume(key); recorded {
		return nodes
	}
	for _, sv := range s.Services {
		for _, node := range sv.LastNodes {
			if _, member := s.Node(node); member && sv.Spec.MountsVolume(key, 0) {
				nodes = s.addLocation(nodes, node)
			}
		}
	}
	return nodes
}

func (s *State) addLocation(nodes []string, node string) []string {
	if slices.ContainsFunc(nodes, func(other string) bool { return s.SameLocation(other, node) }) {
		return nodes
	}
	return append(nodes, node)
}

// Unreported returns a node that may have directories from before an upgrade and has not listed
// them yet, or "".
func (s *State) Unreported() string {
	for _, n := range s.Nodes {
		if n.VolumesUnknown && n.Status != NodeLeft {
			return n.ID
		}
	}
	return ""
}

// Claimable reports whether a record has no owner and no data anywhere, so that the node of its
// first user gets it.
func (s *State) Claimable(r VolumeRecord) bool {
	return r.Node == "" && r.State == VolumeNew && s.Unreported() == "" && len(s.DataLocations(r.Key)) == 0 &&
		s.checkNotRestoring(r.Key) == nil
}

// VolumeGroup returns the records that have to be on one node with key, because containers mount
// them together, directly or through other volumes. They are sorted and include key's own.
func (s *State) VolumeGroup(key string) []VolumeRecord {
	sets := s.mountSets()
	group := map[string]bool{key: true}
	for grown := true; grown; {
		grown = false
		for _, set := range sets {
			if !slices.ContainsFunc(set, func(r VolumeRecord) bool { return group[r.Key] }) {
				continue
			}
			for _, r := range set {
				grown = grown || !group[r.Key]
				group[r.Key] = true
			}
		}
	}
	return filter(s.Volumes, func(r VolumeRecord) bool { return group[r.Key] })
}

// mountSets lists the sets of several records that one container mounts, or will mount.
func (s *State) mountSets() (sets [][]VolumeRecord) {
	add := func(spec appspec.Spec, number int) {
		if len(spec.Volumes) > 1 {
			sets = append(sets, s.VolumesOf(spec, number))
		}
	}

	for _, sv := range s.Services {
		numbers := 1
		if sv.Spec.HasScope(appspec.ScopeReplica) {
			numbers = sv.Spec.Scale.Max
		}

		for number := 1; number <= numbers; number++ {
			add(sv.Spec, number)
		}

		for _, row := range s.rows(sv.Name) {
			add(sv.SpecOf(row), row.Number)
		}
	}

	return sets
}

// RowFrozen reports whether a row mounts a volume whose users have to be stopped for a move, or is
// on a node that is being rebooted.
func (s *State) RowFrozen(row Container) bool {
	isFrozen := func(r VolumeRecord) bool { return r.Frozen() || (row.PausedEarly && s.awaitsFreeze(r)) }
	return s.Reboot.pauses(row.Node) || slices.ContainsFunc(s.RowVolumes(row), isFrozen)
}

// VolumeTask returns a service whose before command is running with the key mounted, or "".
func (s *State) VolumeTask(key string) string {
	for _, sv := range s.Services {
		// Below TaskLevel, the end of a superseded command is never reported.
		unreported := s.AtLevel() < TaskLevel && sv.Task.Build != sv.Newest().Build
		if sv.Task.Phase != Running || unreported || !sv.TaskRevision().Spec.MountsVolume(key, 0) {
			continue
		}
		if n, member := s.Node(sv.Task.Node); member && n.Status != NodeLeft {
			return sv.Name
		}
	}
	return ""
}

// VolumeIdle reports whether every container that mounts the key is known to have ended.
func (s *State) VolumeIdle(key string) bool {
	mayRun := func(row Container) bool { return !row.Paused || row.Observed != Stopped }
	return s.VolumeTask(key) == "" && s.checkNoJobUses(key) == nil && !slices.ContainsFunc(s.VolumeRows(key), mayRun)
}

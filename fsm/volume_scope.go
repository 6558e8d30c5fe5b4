package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// VolumeConflict returns why a spec cannot have its volumes as it declares them, or nil. dataFrom
// is the node whose directory wins where a volume that becomes a cluster volume has several.
func (s *State) VolumeConflict(spec appspec.Spec, dataFrom string) error {
	if s.AtLevel() < VolumeLevel {
		return nil
	}
	for _, v := range spec.Volumes {
		for _, check := range []func(appspec.Spec, appspec.Volume) error{s.conflictWithUsers, s.conflictWithRecord, s.conflictWithBackups} {
			if err := check(spec, v); err != nil {
				return err
			}
		}
		if err := s.checkDataUnambiguous(spec, v, dataFrom); err != nil {
			return err
		}
	}
	return nil
}

// Scales reports whether a service has several containers or asks for them. The default scale.max
// does not count, because a stored spec has it whether its file said so or not.
func (s *State) Scales(sv Service) bool {
	scale := sv.Spec.Scale
	hasSeveral := len(s.nodesOf(sv.Name)) > 1 || sv.Decision.Desired > 1
	asksForSeveral := scale.Max != 1 && scale.Max != appspec.DefaultMaxContainers
	return hasSeveral || scale.Min > 1 || asksForSeveral
}

// conflictWithUsers compares a declaration with those of the other services.
func (s *State) conflictWithUsers(spec appspec.Spec, v appspec.Volume) error {
	_, recorded := s.Volume(v.Name)
	for _, sv := range s.Services {
		theirs, uses := sv.Spec.Volume(v.Name)
		if !uses || sv.Name == spec.Name || sv.Removing {
			continue
		}

		switch {
		case (v.Scope == appspec.ScopeReplica) != (theirs.Scope == appspec.ScopeReplica):
			return fmt.Errorf("%w: volume %s has scope: replica in only one of the services %s and %s: declare it the same way in both, or use another name",
				ErrVolumeConflict, v.Name, spec.Name, sv.Name)
		case v.Scope == appspec.ScopeCluster && theirs.PerNode():
			return fmt.Errorf("%w: volume %s has scope: cluster here, but %s in service %s: declare it the same way in both, or use another name",
				ErrVolumeConflict, v.Name, theirs.Declaration(), sv.Name)
		case v.Scope == appspec.ScopeCluster && !recorded && theirs.Scope == "" && s.Scales(sv):
			return fmt.Errorf("%w: volume %s has scope: cluster here, but service %s runs several containers with a directory on each node: give it the scope there first, or use another name",
				ErrVolumeConflict, v.Name, sv.Name)
		case v.PerNode() && recorded:
			return fmt.Errorf("%w: volume %s has %s here, but scope cluster in service %s: declare it the same way in both, or use another name",
				ErrVolumeConflict, v.Name, v.Declaration(), sv.Name)
		}
	}

	return nil
}

// conflictWithRecord refuses a declaration that would not find the existing data.
func (s *State) conflictWithRecord(spec appspec.Spec, v appspec.Volume) error {
	record, recorded := s.Volume(v.Name)
	replicas := slices.ContainsFunc(s.Volumes, func(r VolumeRecord) bool { return r.Name() == v.Name && r.Scope() == appspec.ScopeReplica })
	old, _ := s.Service(spec.Name)
	was, _ := old.Spec.Volume(v.Name)
	entersReplicaScope := v.Scope == appspec.ScopeReplica && !replicas && (recorded || len(s.DataLocations(v.Name)) > 0)
	leavesReplicaScope := v.Scope != appspec.ScopeReplica && replicas
	hasOneWriter := recorded && v.Scope == "" && !v.PerNode()
	changed := !reflect.DeepEqual(was, v) || old.Spec.Scale.Max != spec.Scale.Max
	switch {
	case entersReplicaScope || leavesReplicaScope:
		return fmt.Errorf("%w: volume %s exists, and cannot change to or from scope: replica: use another name, or delete its data with 'orchctl volume rm %[2]s'",
			ErrVolumeConflict, v.Name)
	case v.PerNode() && s.checkNotRestoring(v.Name) != nil:
		return s.checkNotRestoring(v.Name)
	case v.PerNode() && record.AwaitsCopy():
		return fmt.Errorf("%w: volume %s is being copied from the parent: change its scope when the copy has ended", ErrVolumeConflict, v.Name)
	case v.PerNode() && record.Moving():
		return fmt.Errorf("%w: volume %s is moving to %s: change its scope when the move has ended", ErrVolumeConflict, v.Name, record.Move.To)
	case hasOneWriter && spec.Scale.Max > 1 && changed:
		return fmt.Errorf("%w: volume %s is one directory with one writer, and scale.max is %d: add scope: cluster to let all containers share it, "+
			"or scope: node to give each node a directory of its own", ErrVolumeConflict, v.Name, spec.Scale.Max)
	}

	return nil
}

// checkDataUnambiguous refuses to choose among several directories of a new cluster volume.
func (s *State) checkDataUnambiguous(spec appspec.Spec, v appspec.Volume, dataFrom string) error {
	if _, recorded := s.Volume(v.Name); recorded {
		return nil
	}

	// A service from before the upgrade, which has always implied the scope, stays where it runs.
	old, _ := s.Service(spec.Name)
	was, had := old.Spec.Volume(v.Name)
	if placed := had && old.Spec.ImpliesCluster(was) && len(s.rows(spec.Name))+len(old.LastNodes) > 0; v.Scope != appspec.ScopeCluster && (!spec.ImpliesCluster(v) || placed) {
		return nil
	}

	nodes := s.DataLocations(v.Name)
	if len(nodes) < 2 || s.anyAt(nodes, dataFrom) {
		return nil
	}

	slices.Sort(nodes)
	if dataFrom != "" {
		return fmt.Errorf("%w: --data-from %s: that node has no data of %s; choose one of %s",
			ErrVolumeAmbiguous, truncate(dataFrom), v.Name, strings.Join(nodes, ", "))
	}

	return fmt.Errorf("%w: volume %s has a directory on each of %s, but scope cluster uses only one: choose it with 'orchctl apply --data-from NODE'. "+
		"The others stay on their disks; 'orchctl volume ls' shows their sizes", ErrVolumeAmbiguous, v.Name, strings.Join(nodes, ", "))
}

// checkRollbackUnambiguous refuses a rollback to a cluster volume that now has several directories.
func (s *State) checkRollbackUnambiguous(service string, to Revision) error {
	for _, v := range to.Spec.Volumes {
		if err := s.checkDataUnambiguous(to.Spec, v, ""); err != nil && s.AtLevel() >= VolumeLevel {
			return fmt.Errorf("%w; 'orchctl get %s --revision %d' prints the file to apply", err, service, to.Number)
		}
	}
	return nil
}

func (s *State) anyAt(nodes []string, node string) bool {
	return slices.ContainsFunc(nodes, func(other string) bool { return s.SameLocation(other, node) })
}

// withCurrentScopes returns the spec of an earlier revision. A volume keeps its current scope if
// the earlier one would split its data, add writers, or require a choice among directories.
func (s *State) withCurrentScopes(current, earlier appspec.Spec) appspec.Spec {
	if s.AtLevel() < VolumeLevel {
		return earlier
	}

	earlier.Volumes = slices.Clone(earlier.Volumes)
	for i, v := range earlier.Volumes {
		_, recorded := s.Volume(v.Name)
		now, declared := current.Volume(v.Name)
		wasCluster := v.Scope == appspec.ScopeCluster || earlier.ImpliesCluster(v)
		isPerNode := declared && now.PerNode()
		switch {
		case recorded && !wasCluster && v.Scope != appspec.ScopeReplica:
			earlier.Volumes[i].Scope, earlier.Volumes[i].IfLost = appspec.ScopeCluster, ""
			earlier.Scale.Min, earlier.Scale.Max = 1, 1
			if now.Scope == appspec.ScopeCluster {
				earlier.Scale.Min = current.Scale.Min
				earlier.Scale.Max = current.Scale.Max
				earlier.Rollout.Order = current.Rollout.Order
			}
		case !recorded && wasCluster && isPerNode && len(s.DataLocations(v.Name)) > 1:
			earlier.Volumes[i].Scope, earlier.Volumes[i].IfLost = now.Scope, now.IfLost
			earlier.Volumes[i].Backup, earlier.Volumes[i].RestoreAfter = nil, 0
		}
	}

	return earlier
}

// volumesAddedWhileStopped returns the volumes of spec that no container has mounted yet, if old is
// stopped. Once spec is stored, they would seem to have data on the nodes where old ran.
func (s *State) volumesAddedWhileStopped(old Service, spec appspec.Spec) (names []string) {
	if s.AtLevel() < ProjectLevel || len(old.LastNodes) == 0 {
		return nil
	}
	for _, v := range spec.Volumes {
		if len(s.rowLocations(v.Name)) == 0 {
			names = append(names, v.Name)
		}
	}
	return names
}

// declareVolumes updates the volume records for a spec that has passed VolumeConflict. added is the
// result of volumesAddedWhileStopped.
func (d *draft) declareVolumes(spec appspec.Spec, dataFrom string, added []string) {
	if d.AtLevel() < VolumeLevel {
		return
	}

	for _, v := range spec.Volumes {
		i, recorded := findVolume(d.Volumes, v.Name)
		switch {
		case recorded && v.PerNode():
			d.addEvent("volume-unpinned", spec.Name, 0, d.Volumes[i].Node,
				fmt.Sprintf("%s has %s: each node has its own directory now", v.Name, v.Declaration()))
			d.Volumes = slices.Delete(slices.Clone(d.Volumes), i, i+1)
		case !recorded && (v.Scope == appspec.ScopeCluster || spec.ImpliesCluster(v)) && d.anyAt(d.DataLocations(v.Name), dataFrom):
			d.setOwner(d.addMountedVolume(v.Name, spec.Project), dataFrom, VolumeExpected)
			d.addEvent("volume-adopted", spec.Name, 0, dataFrom, v.Name+": its directory on this node was chosen")
		case !recorded && slices.Contains(added, v.Name) && d.isClusterVolume(v.Name):
			d.addMountedVolume(v.Name, spec.Project)
		}

		if spec.Project != "" && d.onlyProject(v.Name, spec.Project) && !d.sharedWithIsolation(v.Name, spec.Project) {
			d.setProject(v.Name, spec.Project)
		}

		d.markClaimed(v.Name)
	}

	d.trackVolumes()
}

func (d *draft) onlyProject(volume, project string) bool {
	return !slices.ContainsFunc(d.Services, func(sv Service) bool {
		_, uses := sv.Spec.Volume(volume)
		return uses && sv.Spec.Project != project
	})
}

// sharedWithIsolation reports whether a project only has the use of another project's volume, which
// therefore stays with its owner.
func (d *draft) sharedWithIsolation(volume, project string) bool {
	owner, _ := d.VolumeOwner(volume)
	return owner != project && (d.IsIsolated(owner) || d.IsIsolated(project))
}

func (d *draft) setProject(volume, project string) {
	for _, r := range d.Volumes {
		if r.Name() == volume && r.Project != project {
			d.editVolume(r.Key).Project = project
		}
	}
}

// trackVolumes adds the records that the specs require, and assigns each record without an owner to
// the node that has its data, if that is unambiguous.
func (d *draft) trackVolumes() {
	if d.AtLevel() < VolumeLevel {
		return
	}

	candidates := d.unrecordedClusterVolumes()
	for _, sv := range d.Services {
		for _, v := range sv.Spec.Volumes {
			if _, recorded := d.Volume(v.Name); !recorded && candidates[v.Name] && len(d.rowLocations(v.Name)) <= 1 {
				nodes, idle := d.rowLocations(v.Name), len(d.VolumeRows(v.Name)) == 0
				r := d.addMountedVolume(v.Name, sv.Spec.Project)
				if idle && len(nodes) == 1 {
					d.setOwner(r, nodes[0], VolumeExpected) // its users are stopped
				}
			}
		}
	}

	var mounted map[string]bool
	for _, r := range d.Volumes {
		if r.Node != "" {
			continue
		}
		if mounted == nil {
			mounted = d.keysMountedByRows()
		}
		if mounted[r.Key] || len(d.DirectoriesOf(r.Key)) > 0 { // otherwise its data are nowhere
			d.locateVolume(r)
		}
	}
}

func (s *State) keysMountedByRows() map[string]bool {
	keys := map[string]bool{}
	for _, sv := range s.Services {
		for _, row := range s.rows(sv.Name) {
			for _, v := range sv.SpecOf(row).Volumes {
				keys[v.Key(row.Number)] = true
			}
		}
	}
	return keys
}

// unrecordedClusterVolumes has isClusterVolume of each volume without a record, from one pass over the services.
func (d *draft) unrecordedClusterVolumes() map[string]bool {
	users := map[string][]*appspec.Spec{}
	for i := range d.Services {
		spec := &d.Services[i].Spec
		for _, v := range spec.Volumes {
			if _, recorded := findVolume(d.Volumes, v.Name); !recorded {
				users[v.Name] = append(users[v.Name], spec)
			}
		}
	}
	isCluster := map[string]bool{}
	for name, specs := range users {
		isCluster[name] = hasClusterScope(name, specs)
	}
	return isCluster
}

// isClusterVolume reports whether one user declares the scope, or all imply it.
func (d *draft) isClusterVolume(name string) bool {
	specs := make([]*appspec.Spec, len(d.Services))
	for i := range d.Services {
		specs[i] = &d.Services[i].Spec
	}
	return hasClusterScope(name, specs)
}

func hasClusterScope(name string, specs []*appspec.Spec) bool {
	declared, implied := false, true
	for _, spec := range specs {
		v, uses := spec.Volume(name)
		if !uses {
			continue
		}
		if v.PerNode() || v.Scope == appspec.ScopeReplica {
			return false
		}
		declared = declared || v.Scope == appspec.ScopeCluster
		implied = implied && spec.ImpliesCluster(v)
	}
	return declared || implied
}

func (d *draft) locateVolume(r VolumeRecord) {
	rows, nodes := d.VolumeRows(r.Key), d.DataLocations(r.Key)
	state := VolumeExpected
	switch {
	case len(d.rowLocations(r.Key)) == 1:
		if !slices.ContainsFunc(rows, func(row Container) bool { return row.Proven || row.Observed == Running }) {
			state = r.State // no container has run, so there may be no directory
		}
	case len(nodes) != 1 || d.Unreported() != "":
		return
	}
	d.setOwner(d.editVolume(r.Key), nodes[0], state)
	d.addVolumeEvent("volume-adopted", r.Key, nodes[0], r.Key+": its data are on this node")
}

// editVolume returns a writable copy of an existing record.
func (d *draft) editVolume(key string) *VolumeRecord {
	i, _ := findVolume(d.Volumes, key)
	d.Volumes, d.Changed = slices.Clone(d.Volumes), d.index
	return &d.Volumes[i]
}

func (d *draft) addVolume(key, project string, state VolumeState) *VolumeRecord {
	i, _ := findVolume(d.Volumes, key)
	added := []VolumeRecord{{Key: key, Project: project, State: state, Index: d.index}}
	d.Volumes = slices.Concat(d.Volumes[:i], added, d.Volumes[i:])
	d.Changed = d.index
	return &d.Volumes[i]
}

// addMountedVolume adds a record for a service of a project. An isolated project gets no volume by
// mounting it; see reserveVolumes.
func (d *draft) addMountedVolume(key, project string) *VolumeRecord {
	if d.IsIsolated(project) {
		project, _ = d.VolumeOwner(VolumeRecord{Key: key}.Name())
	}
	return d.addVolume(key, project, VolumeNew)
}

// setOwner begins a new epoch. It is the only place where a volume gets another directory.
func (d *draft) setOwner(r *VolumeRecord, node string, state VolumeState) {
	if r.Outdated { // the newer directory may still return
		r.LostEpoch = r.Epoch
	}
	*r = VolumeRecord{Key: r.Key, Project: r.Project, Node: node, Epoch: d.index, State: state, Index: d.index,
		Restoring: r.Restoring, LostEpoch: r.LostEpoch, FromBackup: r.FromBackup, Unclaimed: r.Unclaimed}
	if state == VolumeNew { // the data were abandoned
		r.FromBackup = 0
	}
}

// claimVolumes refuses a container of that spec and number on a node that does not have its
// volumes. Those without an owner go to that node.
func (d *draft) claimVolumes(spec appspec.Spec, number int, node string) error {
	if err := d.checkVolumePlacement(spec, number, node); err != nil {
		return err
	}
	for _, v := range spec.Volumes {
		key := v.Key(number)
		if _, recorded := d.Volume(key); !recorded && v.Scope == appspec.ScopeReplica {
			d.addMountedVolume(key, spec.Project)
		}
		if r, recorded := d.Volume(key); recorded && r.Node == "" {
			d.setOwner(d.editVolume(key), node, VolumeNew)
			d.addEvent("volume-created", spec.Name, 0, node, key)
		}
	}
	return nil
}

func (s *State) checkVolumePlacement(spec appspec.Spec, number int, node string) error {
	for _, r := range s.VolumesOf(spec, number) {
		switch {
		case r.Frozen():
			return fmt.Errorf("%w: volume %s is %s", ErrVolumeConflict, r.Key, r.FrozenReason())
		case r.Node == "" && !s.Claimable(r):
			return fmt.Errorf("%w: the location of the data of volume %s is unknown", ErrVolumeConflict, r.Key)
		case r.Node != "" && !s.SameLocation(r.Node, node):
			return fmt.Errorf("%w: volume %s is on %s, not on %s", ErrVolumeConflict, r.Key, r.Node, node)
		}
	}
	return nil
}

// markUsed notes that a container has run on these volumes, so that they never start empty again.
// A node writes the marker before it starts a container.
func (d *draft) markUsed(records []VolumeRecord, node string) {
	for _, r := range records {
		if r.State == VolumeNew && r.Node != "" && d.SameLocation(r.Node, node) {
			used := d.editVolume(r.Key)
			used.State, used.Index = VolumeExpected, d.index
		}
	}
}

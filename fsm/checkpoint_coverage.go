package fsm

import (
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// CheckpointCoverage compares a checkpoint with the data of a deployment.
type CheckpointCoverage struct {
	// Volumes are those that it restores.
	Volumes []string
	// Missing are the other volumes that hold data, except for those with checkpoint: off, which are Excluded.
	Missing, Excluded []string
	// Databases are the attached ones, which no checkpoint has.
	Databases []string
}

// IsWhole reports whether the checkpoint has all the data that it should.
func (c CheckpointCoverage) IsWhole() bool { return len(c.Missing)+len(c.Databases) == 0 }

// Lacks lists what keeps the checkpoint from being whole, as in "volume db and database shop".
func (c CheckpointCoverage) Lacks() string {
	var parts []string
	if len(c.Missing) > 0 {
		parts = append(parts, "volume "+strings.Join(c.Missing, ", "))
	}
	for _, name := range c.Databases {
		parts = append(parts, "database "+name)
	}
	return strings.Join(parts, " and ")
}

// CheckpointCoverage returns what a checkpoint of a project restores of a deployment's data.
func (s *State) CheckpointCoverage(project string, d Deployment, id uint64) CheckpointCoverage {
	checkpoint, _ := s.History(project).Checkpoint(id)
	mounted := s.deployedVolumes(project, d)
	var volumes []string
	for _, v := range checkpoint.Volumes {
		_, exists := s.Volume(v.Key)
		_, needed := mounted[v.Key]
		// The volume of a removed service may have been deleted with it.
		if exists || needed || s.AtLevel() < IntegrityLevel {
			volumes = append(volumes, v.Key)
		}
	}
	return s.CoverageOf(project, d, volumes)
}

// CoverageOf returns what restoring these volumes leaves out of a deployment's data.
func (s *State) CoverageOf(project string, d Deployment, volumes []string) CheckpointCoverage {
	c := CheckpointCoverage{Volumes: volumes}
	mounted := s.deployedVolumes(project, d)
	for _, name := range without(sortedKeys(mounted), volumes...) {
		record, _ := s.Volume(mounted[name].Key(1))
		switch {
		case s.AtLevel() < IntegrityLevel: // a rollback then takes no volume for dispensable
			c.Missing = append(c.Missing, name)
		case s.hasCheckpointOff(mounted[name]):
			c.Excluded = append(c.Excluded, name)
		case record.State != VolumeNew:
			c.Missing = append(c.Missing, name)
		}
	}
	for _, a := range AttachedDatabases(s.ProjectServices(project)...) {
		c.Databases = append(c.Databases, a.Database)
	}
	return c
}

// hasCheckpointOff looks at a volume's current setting, which a rollback keeps.
func (s *State) hasCheckpointOff(v appspec.Volume) bool {
	if _, current, declared := s.BackupOwner(v.Name); declared {
		v = current
	}
	return v.Backup != nil && v.Backup.Checkpoint == appspec.CheckpointOff
}

// deployedVolumes returns the volumes that a deployment's revisions mount by name, except for those with scope: node.
func (s *State) deployedVolumes(project string, d Deployment) map[string]appspec.Volume {
	volumes := map[string]appspec.Volume{}
	for _, key := range d.RemovedVolumes {
		if record, exists := s.Volume(key); exists {
			volumes[record.Name()] = appspec.Volume{Name: record.Name()}
		}
	}

	for _, entry := range d.Services {
		sv, _ := s.Service(entry.Name)
		r, kept := sv.keptRevision(entry.Revision)
		recorded := entry.Revision == 0 && len(d.RemovedVolumes) > 0
		if !kept && !recorded && s.AtLevel() >= IntegrityLevel && s.hasService(project, entry.Name) {
			r = sv.Newest() // it is all that is known
		}

		for _, v := range r.Spec.Volumes {
			if s.ScopeOf(v) != appspec.ScopeNode {
				volumes[v.Name] = v
			}
		}
	}

	return volumes
}

// volumesWithData returns the keys of the volumes that a whole checkpoint of a revision has.
func (s *State) volumesWithData(sv Service, revision uint64) (keys []string) {
	r, kept := sv.keptRevision(revision)
	if !kept {
		r = sv.Newest()
	}
	for _, v := range r.Spec.Volumes {
		if record, exists := s.Volume(v.Key(1)); exists && record.State != VolumeNew && !s.hasCheckpointOff(v) {
			keys = append(keys, record.Key)
		}
	}
	return keys
}

// hasOtherData reports whether restoring these volumes is less than a rollback that names none.
func (s *State) hasOtherData(project string, d Deployment, volumes []string) bool {
	if !s.CoverageOf(project, d, volumes).IsWhole() {
		return true
	}
	if s.AtLevel() < IntegrityLevel {
		return false
	}
	isLeftOut := func(name string) bool { return !slices.Contains(volumes, name) }
	return slices.ContainsFunc(s.CheckpointCoverage(project, d, d.NextCheckpoint).Volumes, isLeftOut)
}

package fsm

import (
	"cmp"
	"slices"

	"orch/fsm/appspec"
)

// IsImported reports whether the data were imported or restored under a new name. Without a Project,
// they belong to the first project that mounts them.
func (r VolumeRecord) IsImported() bool {
	beganAsCopy := r.Incoming != "" && r.Replaces == 0 // a staged copy became its first directory
	return r.Unclaimed || beganAsCopy || r.TakeOver.IsUnfinished()
}

// recordOrigin notes that a volume has been restored from a backup. If the restore has created it
// under its former name, it returns to the backup's project, and gets its name in that project's file.
func (d *draft) recordOrigin(v RestoredVolume) {
	record := d.editVolume(v.Key)
	record.FromBackup = cmp.Or(record.FromBackup, d.index)

	name := record.Name()
	replacesClaimedData := v.Epoch != 0 && !record.Unclaimed
	if v.Key != v.From.Key || replacesClaimedData || len(d.VolumeUsers(name)) > 0 {
		return
	}

	record.Unclaimed = true
	project := v.From.Project
	owner, owned := d.VolumeOwner(name)
	ownedByOther := owned && owner != project
	if ownedByOther || !appspec.ValidProjectName(project) || d.IsPreview(project) {
		return
	}
	record.Project = project

	nameInFile := v.From.NameInFile
	// A project that already has a volume for that name keeps it.
	plainOwner, _ := d.VolumeOwner(nameInFile)
	known := d.SeparatedNames(project).Volumes
	if appspec.ValidName(nameInFile) && plainOwner != project && known[nameInFile] == "" && !hasValue(known, name) {
		d.recordSeparated(appspec.Spec{Project: project,
			Separated: appspec.Separated{Volumes: map[string]string{nameInFile: name}}})
	}
}

// markClaimed notes that a service mounts a volume.
func (d *draft) markClaimed(name string) {
	for _, r := range d.Volumes {
		if r.Unclaimed && r.Name() == name {
			d.editVolume(r.Key).Unclaimed = false
		}
		if r.TakeOver.IsUnfinished() && r.Name() == name {
			d.editVolume(r.Key).TakeOver.Mounted = true
		}
	}
}

// claimsRestored reports whether a command asks for a restored volume as its project's own. An isolated
// project may do that although the name lacks its prefix, because the data are older than its isolation.
func (s *State) claimsRestored(p PutService, name string) bool {
	return slices.Contains(p.OwnVolumes, name) && !s.IsPreview(p.Spec.Project) &&
		slices.ContainsFunc(s.Volumes, func(r VolumeRecord) bool { return r.Unclaimed && r.Name() == name })
}

// FollowsRestore reports whether the standby copy with that ID was made after the volume's data came
// from a backup.
func (s *State) FollowsRestore(key string, copyID uint64) bool {
	record, _ := s.Volume(key)
	return record.FromBackup != 0 && copyID > record.FromBackup
}

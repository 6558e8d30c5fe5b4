package fsm

import (
	"slices"
	"strings"
)

// An opened backup is a rehearsal whose volumes come from the repository. It never sleeps.

// IsOpenedBackup reports whether a project exists and is an opened backup.
func (s *State) IsOpenedBackup(project string) bool {
	i, ok := findProject(s.Projects, project)
	return ok && s.Projects[i].Preview.OpenedBackup
}

// IsOpeningBackup reports whether a node is reading the repository for an opened backup.
func (s *State) IsOpeningBackup() bool {
	return slices.ContainsFunc(s.Restores, func(r VolumeRestore) bool {
		return r.OpenedBackup != "" && r.Phase == RestoreStaging
	})
}

// HasSnapshot reports whether a snapshot of a volume belongs to one of the project's checkpoints.
func (h ProjectHistory) HasSnapshot(key, id string) bool {
	return slices.ContainsFunc(h.Checkpoints, func(c Checkpoint) bool {
		v, _ := c.Volume(key)
		return v.Backup != "" && strings.HasPrefix(id, v.Backup)
	})
}

// dropOpeningRestore ends and forgets the restore of an opened backup. Its node then deletes what it has staged.
func (d *draft) dropOpeningRestore(project string) {
	i := slices.IndexFunc(d.Restores, func(r VolumeRestore) bool { return r.OpenedBackup == project })
	if i < 0 {
		return
	}
	if d.Restores[i].Active() {
		d.setRestorePhase(d.Restores[i], RestoreFailed)
	}
	d.Restores = filter(d.Restores, func(r VolumeRestore) bool { return r.OpenedBackup != project })
}

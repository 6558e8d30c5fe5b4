package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm/appspec"
)

// A rehearsal is a preview that runs a deployment on a copy of its parent's data, and has no connection to
// anything outside itself.

// maxRehearsals limits those of one project, because each has a copy of the volumes. Opened backups are counted apart.
const maxRehearsals = 3

// rehearsalSettings take the place of the parent's. A rehearsal expires before it would fall asleep.
var rehearsalSettings = PreviewSettings{Data: true, SharedDatabase: true, SleepAfter: appspec.Duration(24 * time.Hour)}

// IsRehearsal reports whether a project exists and is a rehearsal.
func (s *State) IsRehearsal(project string) bool {
	i, ok := findProject(s.Projects, project)
	return ok && s.Projects[i].Preview.Rehearsal
}

func (s *State) rehearsals(parent string) []Project {
	return filter(s.Projects, func(p Project) bool { return p.Preview.Rehearsal && p.Preview.Parent == parent })
}

func (s *State) checkRehearsalLimit(c PutPreview) error {
	running := filter(s.rehearsals(c.Parent), func(p Project) bool {
		return !p.Preview.Removing && p.Preview.OpenedBackup == c.OpenedBackup
	})
	if len(running) < maxRehearsals {
		return nil
	}
	kind := "rehearsals"
	if c.OpenedBackup {
		kind = "opened backups"
	}
	return fmt.Errorf("%w: project %s already has %d %s: wait for one to end, or remove it with "+
		"'orchctl preview rm %s -p %[2]s'", ErrOutOfRange, c.Parent, maxRehearsals, kind, running[0].Preview.Name)
}

// CheckRehearsalCopy returns why a rehearsal may not copy a volume, or nil.
func (s *State) CheckRehearsalCopy(source VolumeRecord) error {
	if s.previewCopyMethod(source) == appspec.QuiesceStop {
		return fmt.Errorf("%w: a copy of volume %s would stop its containers, because of backup.quiesce: "+
			"a rehearsal needs 'pause'", ErrVolumeConflict, source.Key)
	}
	return nil
}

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

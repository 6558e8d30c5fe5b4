package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// CheckpointObstacle returns what a volume lacks to be in a checkpoint of a project, or "". It does not
// look at backup.checkpoint.
func (s *State) CheckpointObstacle(project, volume string) string {
	return cmp.Or(s.ownershipObstacle(project, volume), s.backupObstacle(volume), s.repositoryObstacle())
}

// CheckpointCopyObstacle is CheckpointObstacle for a volume that is copied whatever backup it has now. Below
// IntegrityLevel, none is.
func (s *State) CheckpointCopyObstacle(project, volume string) string {
	if s.AtLevel() < IntegrityLevel {
		return s.CheckpointObstacle(project, volume)
	}
	return cmp.Or(s.ownershipObstacle(project, volume), s.repositoryObstacle())
}

// ownershipObstacle returns why a volume is not one directory that the project alone uses, or "".
func (s *State) ownershipObstacle(project, volume string) string {
	record, recorded := s.Volume(volume)
	isOneDirectory := recorded && record.Name() == volume
	isShared := func(r VolumeRecord) bool { return !slices.Equal(s.VolumeProjects(r.Name()), []string{project}) }

	if s.IsPreview(project) {
		return "previews have no checkpoints"
	}
	if s.AtLevel() < IntegrityLevel {
		if !isOneDirectory {
			return "it needs scope: cluster"
		}
		if slices.ContainsFunc(s.VolumeGroup(volume), isShared) {
			return "another project mounts it, or a volume that is mounted with it"
		}
		return ""
	}

	isReplica := func(r VolumeRecord) bool { return keyCovers(volume, r.Key) && r.Scope() == appspec.ScopeReplica }
	pausesOthers := func(r VolumeRecord) bool { return s.backsUpFiles(r.Key) && isShared(r) }
	switch {
	case slices.ContainsFunc(s.Volumes, isReplica):
		return "it has scope: replica, and its data would need a volume with scope: cluster"
	case !isOneDirectory:
		return "it needs scope: cluster to be applied first"
	case isShared(record):
		return "another project, or a service without one, owns or mounts it"
	case slices.ContainsFunc(s.VolumeGroup(volume), pausesOthers):
		return "it is copied together with a volume that another project, or a service without one, owns or mounts"
	}

	return ""
}

func (s *State) backupObstacle(volume string) string {
	_, v, declared := s.BackupOwner(volume)
	switch {
	case !declared:
		return "it needs a backup that has been applied, such as backup: {every: 1h}"
	case v.Backup.Method() == appspec.StandbyDump:
		return "it needs a backup without dump"
	}
	return ""
}

func (s *State) backsUpFiles(key string) bool {
	_, v, declared := s.BackupOwner(key)
	return declared && v.Backup.Method() != appspec.StandbyDump
}

func (s *State) repositoryObstacle() string {
	switch {
	case s.StoresBackups():
		return ""
	case s.RepositoryReadOnly() && s.AtLevel() >= IntegrityLevel:
		return "nothing is stored in the repository in the rehearsal of a restore, or until a restore has ended"
	}
	return "it needs a repository, which 'orchctl backup init' sets up"
}

// checkCheckpoint refuses a checkpoint of volumes. Those in anyBackup are copied whatever backup they have now.
func (s *State) checkCheckpoint(project string, volumes, anyBackup []string) error {
	if _, exists := s.Project(project); !exists {
		return fmt.Errorf("%w: %.80q", ErrNoSuchProject, project)
	}
	for _, volume := range volumes {
		obstacleOf := s.CheckpointObstacle
		if slices.Contains(anyBackup, volume) {
			obstacleOf = s.CheckpointCopyObstacle
		}
		if obstacle := obstacleOf(project, volume); obstacle != "" {
			return fmt.Errorf("%w: volume %.80s can have no checkpoint: %s", ErrVolumeConflict, volume, obstacle)
		}
	}
	return nil
}

// checkCopiesCanBegin refuses volumes that cannot be copied now for the checkpoint of a rollback.
func (s *State) checkCopiesCanBegin(project string, volumes []string) error {
	err := s.checkCheckpoint(project, volumes, volumes)
	for _, key := range volumes {
		_, recorded := s.Volume(key)
		removed := !recorded && len(s.VolumeUsers(key)) == 0
		if removed && s.AtLevel() >= IntegrityLevel {
			return fmt.Errorf("%w: volume %s was removed since: bring it back with 'orchctl volume restore %[2]s'",
				ErrVolumeConflict, key)
		}
		_, obstacle := s.FileCopySource(key)
		err = cmp.Or(err, obstacle)
	}
	return err
}

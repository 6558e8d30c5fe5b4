package fsm

import (
	"fmt"
	"reflect"

	"orch/fsm/appspec"
)

// conflictWithBackups refuses a backup that would never be made, or that another service
// contradicts. The services of a project are applied one by one, so a change may pass through
// states in which they differ.
func (s *State) conflictWithBackups(spec appspec.Spec, v appspec.Volume) error {
	_, recorded := s.Volume(v.Name)
	unscoped := v.Backup != nil && v.Scope == "" && !recorded
	if unscoped && !spec.ImpliesCluster(v) {
		return unscopedBackupError(v)
	}

	old, _ := s.Service(spec.Name)
	_, had := old.Spec.Volume(v.Name)
	for _, sv := range s.Services {
		theirs, uses := sv.Spec.Volume(v.Name)
		if !uses || sv.Name == spec.Name || sv.Removing {
			continue
		}

		sameProject := spec.Project != "" && spec.Project == sv.Spec.Project
		switch {
		case unscoped && !sv.Spec.ImpliesCluster(theirs):
			return unscopedBackupError(v)
		case sameProject && had:
		case v.Backup != nil && theirs.Backup != nil && !reflect.DeepEqual(v.Backup, theirs.Backup):
			return fmt.Errorf("%w: volume %s has a different backup in service %s: declare it in only one of them, or the same way in both",
				ErrVolumeConflict, v.Name, sv.Name)
		case v.Restores() && theirs.IfLost == appspec.IfLostWait, theirs.Restores() && v.IfLost == appspec.IfLostWait,
			v.Restores() && theirs.Restores() && v.RestoreDelay() != theirs.RestoreDelay():
			return fmt.Errorf("%w: volume %s has a different if_lost or restore_after in service %s: declare them in only one of them, or the same way in both",
				ErrVolumeConflict, v.Name, sv.Name)
		case v.Restores() && !theirs.Restores() && !sameProject:
			if err := checkRestoredTogether(sv.Spec, v.Name, spec); err != nil {
				return err
			}
		case theirs.Restores() && !v.Restores():
			if err := checkRestoredTogether(spec, v.Name, sv.Spec); err != nil {
				return err
			}
		}
	}

	return nil
}

func unscopedBackupError(v appspec.Volume) error {
	return fmt.Errorf("%w: volume %s has no scope, so each node has its own directory, and cannot be backed up: add scope: cluster or scope: replica",
		ErrVolumeConflict, v.Name)
}

// checkRestoredTogether refuses a user that mounts a volume which the owner's spec restores together
// with one that would stay on the lost node.
func checkRestoredTogether(user appspec.Spec, restored string, owner appspec.Spec) error {
	for _, other := range user.Volumes {
		if declared, _ := owner.Volume(other.Name); !other.PerNode() && !declared.Restores() {
			return fmt.Errorf("%w: volume %s has if_lost: restore in service %s, and service %s mounts it together with %s: give if_lost: restore to both volumes there, or to neither",
				ErrVolumeConflict, restored, owner.Name, user.Name, other.Name)
		}
	}
	return nil
}

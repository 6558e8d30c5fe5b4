package fsm

import (
	"fmt"
	"reflect"
	"slices"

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

// WithCurrentBackups returns a spec from an earlier revision or a snapshot with the backup settings
// that its volumes have now, and with the secrets that those name. Below ProjectLevel it returns the
// spec as it is.
func (s *State) WithCurrentBackups(earlier appspec.Spec) appspec.Spec {
	if s.AtLevel() < ProjectLevel || len(earlier.Volumes) == 0 {
		return earlier
	}

	sv, _ := s.Service(earlier.Name)
	if slices.ContainsFunc(earlier.Volumes, func(v appspec.Volume) bool { _, _, declared := s.BackupOwner(v.Name); return declared }) {
		earlier = s.withCurrentScopes(sv.Spec, earlier)
	}

	kept, adopted := earlier.WithoutBackups(), map[string]bool{}
	for i, v := range earlier.Volumes {
		if v.PerNode() {
			continue
		}

		source := s.backupSource(sv, earlier, v.Name)
		now, _ := source.Volume(v.Name)
		if v.Restores() || now.Restores() {
			kept.Volumes[i].IfLost, kept.Volumes[i].RestoreAfter = now.IfLost, now.RestoreAfter
			if kept.Volumes[i].PerNode() {
				kept.Volumes[i].IfLost = ""
			}
		}

		if now.Backup == nil {
			continue
		}

		backup := *now.Backup
		if _, _, declared := s.BackupOwner(v.Name); !declared && backup.Keep.KeepsLess(s.currentRetention(v.Name)) {
			backup.Keep = s.currentRetention(v.Name)
		}

		backup.Dump, backup.Verify = kept.AdoptSecrets(source, backup.Dump, adopted), kept.AdoptSecrets(source, backup.Verify, adopted)
		kept.Volumes[i].Backup = &backup
	}

	kept.AlignBackups(sv.Spec)
	return kept
}

// backupSource returns the spec that has the latest backup settings of a service's volume. It is
// empty if another service has taken over the backup.
func (s *State) backupSource(sv Service, earlier appspec.Spec, volume string) appspec.Spec {
	if _, mounted := sv.Spec.Volume(volume); mounted && !sv.Removing {
		return sv.Spec
	}
	source := earlier
	for _, r := range sv.Revisions {
		if _, mounted := r.Spec.Volume(volume); mounted {
			source = r.Spec
		}
	}
	ours, _ := source.Volume(volume)
	if _, theirs, declared := s.BackupOwner(volume); declared && !reflect.DeepEqual(ours.Backup, theirs.Backup) {
		return appspec.Spec{}
	}
	return source
}

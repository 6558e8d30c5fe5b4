package fsm

import (
	"reflect"
	"slices"

	"orch/fsm/appspec"
)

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

package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// BackupLosses says which protection volumes lose when the state becomes after. The sentences are
// for display, and are never stored.
func (s *State) BackupLosses(after *State) (losses []string) {
	var names []string
	for _, sv := range slices.Concat(s.Services, after.Services) {
		for _, v := range filter(sv.Spec.Volumes, func(v appspec.Volume) bool { return v.Backup != nil }) {
			names = append(names, v.Name)
		}
	}
	slices.Sort(names)

	add := func(format string, args ...any) { losses = append(losses, fmt.Sprintf(format, args...)) }
	for _, name := range slices.Compact(names) {
		_, was, had := s.BackupOwner(name)
		_, now, has := after.BackupOwner(name)
		if had && !has {
			add("backups of volume %s end, and its standby copy is %s; the backups in the repository are kept", name, after.standbyOutcome(name))
		}
		if !has {
			continue
		}

		if keep := s.currentRetention(name); now.Backup.Keep.KeepsLess(keep) {
			add("keep of volume %s goes from %s to %s, so its backups beyond that are deleted", name, keep, cmp.Or(now.Backup.Keep, appspec.DefaultRetention))
		} else if keep == "" && s.AtLevel() >= ProjectLevel && s.hasStoredBackup(name) { // an earlier release did not record its keep
			add("volume %s has earlier backups, and those beyond keep %s are deleted", name, cmp.Or(now.Backup.Keep, appspec.DefaultRetention))
		}

		if had && was.Backup.Method() != appspec.StandbyDump && now.Backup.Method() == appspec.StandbyDump {
			add("the standby copy of volume %s is deleted after the first dump, which you have to load yourself to restore it", name)
		}
		if s.WantedLease(name) != 0 && after.WantedLease(name) == 0 {
			add("volume %s is no longer restored automatically if its node is lost", name)
		}
	}

	return losses
}

func (s *State) hasStoredBackup(volume string) bool {
	return slices.ContainsFunc(s.Backups, func(b BackupRecord) bool { return keyCovers(volume, b.Key) && b.History.Newest.ID != "" })
}

// standbyOutcome says what the leader does with the standby copy of a volume that has no backup.
func (s *State) standbyOutcome(volume string) string {
	for _, sv := range s.Services {
		if v, mounted := sv.Spec.Volume(volume); mounted && !sv.Removing && !v.PerNode() {
			return "deleted"
		}
	}
	return "kept"
}

// currentRetention returns the keep of a volume, or else the one under which its newest backup was
// stored. It is empty if there is neither.
func (s *State) currentRetention(volume string) (keep appspec.Retention) {
	if _, v, declared := s.BackupOwner(volume); declared {
		return cmp.Or(v.Backup.Keep, appspec.DefaultRetention)
	}
	var newest int64
	for _, b := range s.Backups {
		if keyCovers(volume, b.Key) && b.History.Newest.At >= newest {
			keep, newest = b.History.Keep, b.History.Newest.At
		}
	}
	return keep
}

package fsm

import "slices"

// DumpRows returns the containers in which the dump of a volume can run: the healthy ones of the
// service that declares it, with those that are ready first.
func (s *State) DumpRows(key string) []Container {
	sv, volume, ok := s.BackupOwner(key)
	if !ok || len(volume.Backup.Dump) == 0 {
		return nil
	}
	var ready, others []Container
	for _, row := range s.Rows(sv.Name) {
		_, mounts := sv.SpecOf(row).Volume(volume.Name)
		switch {
		case !mounts || !row.Status || row.Desired != Running || row.Observed != Running:
		case sv.Spec.IsReady(row):
			ready = append(ready, row)
		default:
			others = append(others, row)
		}
	}
	return slices.Concat(ready, others)
}

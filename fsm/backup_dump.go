package fsm

// DumpRows returns the containers in which the dump of a volume can run: the ready ones of the
// service that declares it. One that is only healthy may be starting, or have old data.
func (s *State) DumpRows(key string) []Container {
	sv, volume, ok := s.BackupOwner(key)
	if !ok || len(volume.Backup.Dump) == 0 {
		return nil
	}
	return filter(s.Rows(sv.Name), func(row Container) bool {
		_, mounts := sv.SpecOf(row).Volume(volume.Name)
		return mounts && row.Desired == Running && row.Observed == Running && sv.IsReady(row)
	})
}

// DumpFile is the name of the only file in the copy of a dump.
const DumpFile = "dump"

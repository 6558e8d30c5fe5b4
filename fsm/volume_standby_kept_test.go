package fsm

import "testing"

func keptStandbySnapshot() *State {
	return &State{Level: SafeDefaultsLevel, Applied: 9,
		Backups: []BackupRecord{{Key: "db", Standby: StandbyCopy{ID: 3, Node: "n2"}, KeepBefore: 8}}}
}

// clusterWithStoredCopy returns a cluster whose volume db is on n1. Its standby copy 1 is on n2, and is backup abcd.
func clusterWithStoredCopy(t *testing.T, level int, missing bool) *State {
	s := clusterWithStandby(t)
	s.Level = level
	s.Volumes = []VolumeRecord{{Key: "db", Node: "n1", Epoch: 1, State: VolumeReady, Missing: missing}}
	s.Backups[0].History.Newest = StoredBackup{ID: "abcd", Copy: 1}
	return s
}

func TestStandbyCopyIsKeptIfNothingElseHasItsData(t *testing.T) {
	abandon := MoveVolume{Key: "db", Seen: 99, To: "n2", Abandon: true, By: "ann"}
	beginEmpty := MoveVolume{Key: "db", Seen: 99, To: "n2", Abandon: true}
	importArchive := ImportVolume{Key: "db", Node: "n2", Epoch: 1, Incoming: "import-1"}
	inScrub := ReportStandbyDamage{Key: "db", Node: "n2", Reason: "rot"}
	inRestore := ReportStandbyDamage{Key: "db", Node: "n2", Reason: "rot", InRestore: true}

	for name, c := range map[string]struct {
		command       Command
		missing, want bool
	}{
		"abandoned":                    {abandon, true, true},
		"begun empty by the leader":    {beginEmpty, true, false},
		"imported over lost data":      {importArchive, true, true},
		"imported over available data": {importArchive, false, false},
		"damaged in a restore":         {inRestore, false, true},
		"damaged in a scrub":           {inScrub, false, false},
	} {
		for _, level := range []int{ExplicitSettingsLevel, SafeDefaultsLevel} {
			s := mustApply(t, clusterWithStoredCopy(t, level, c.missing), c.command)
			want := c.want && level == SafeDefaultsLevel
			if got := s.Backups[0].KeepsCopy(1); got != want {
				t.Errorf("%s, at level %d: the copy is kept = %t, want %t", name, level, got, want)
			}
		}
	}
}

func TestRestoreOfLostVolumeKeepsTheStandbyCopyThatItDoesNotRead(t *testing.T) {
	for from, want := range map[RestoreSource]bool{
		{Key: "db", Copy: 1, Node: "n2"}: false,
		{Key: "db", Backup: "abcd"}:      false,
		{Key: "db", Backup: "0ld0"}:      true,
	} {
		d := &draft{State: *clusterWithStoredCopy(t, SafeDefaultsLevel, true), index: 50}
		d.switchToRestored(VolumeRestore{ID: 40, Node: "n2"}, RestoredVolume{Key: "db", Epoch: 1, From: from})
		if got := d.Backups[0].KeepsCopy(1); got != want {
			t.Errorf("restore from %s: the copy is kept = %t, want %t", from.Describe(), got, want)
		}
	}
}

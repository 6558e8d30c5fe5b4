package fsm

import "testing"

func openedBackupSamples() map[string]Command {
	from := RestoreSource{Key: "data", Backup: "4f1c09ab", At: 1_700_000_000_000}
	return map[string]Command{
		"210-put-preview-level-20-opened-backup": putOpenedBackup("b"),
		"185-restore-opened-backup": RestoreOpenedBackup{Project: "shop-b", Node: "n1", Bytes: 5, Room: 9, By: "admin",
			Volumes: []RestoredVolume{{Key: "shop-b-data", From: from}}},
	}
}

func openedBackupSnapshot() *State {
	s := rehearsalSnapshot()
	s.Level = IntegrityLevel
	s.Projects[1].Preview.OpenedBackup = true
	s.Restores = []VolumeRestore{{ID: 8, Request: "shop-r/8", Node: "n1", Phase: RestoreStaging, OpenedBackup: "shop-r",
		Bytes: 5, Volumes: []RestoredVolume{{Key: "shop-r-data", From: RestoreSource{Key: "data", Backup: "4f1c09ab"}}}}}
	return s
}

func putOpenedBackup(name string) PutPreview {
	c := putRehearsal(name)
	c.OpenedBackup = true
	return c
}

func TestOpenedBackupsAreCountedApartFromRehearsals(t *testing.T) {
	s := withRehearsal(t, projectCluster(t))
	s.Level = IntegrityLevel
	s = applyAll(t, s, putOpenedBackup("a"), putOpenedBackup("b"), putOpenedBackup("c"), putRehearsal("s"))
	wantApplyError(t, s, putOpenedBackup("d"), "already has 3 opened backups")
	wantApplyError(t, s, putOpenedBackup("r"), "choose another name")
	wantApplyError(t, s, putRehearsal("a"), "choose another name")
	wantApplyError(t, s, CopyPreviewData{Project: "shop-a"}, "no copy of the present data")
	wantApplyError(t, s, RestoreOpenedBackup{Project: "shop-r"}, "not an opened backup")
}

func TestEventsOfAnOpenedBackupCountAsThoseOfARehearsal(t *testing.T) {
	s := withRehearsal(t, projectCluster(t))
	s.Level = IntegrityLevel
	s = mustApply(t, s, putOpenedBackup("b"))
	if e := s.Events[len(s.Events)-1]; e.Kind != "opened-backup-created" || e.Share != "rehearsals:shop" {
		t.Errorf("event = %+v, want opened-backup-created in the share rehearsals:shop", e)
	}
}

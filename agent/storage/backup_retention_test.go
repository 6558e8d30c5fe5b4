package storage

import (
	"slices"
	"testing"
	"time"

	"orch/agent/storage/restic"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestExpiryCountsFromTheNewestGoodBackup(t *testing.T) {
	backup := func(id string, series, copyID uint64) restic.Snapshot {
		return restic.Snapshot{ID: id, Key: "db", Cluster: "c1", Series: series, Copy: copyID, At: time.Unix(int64(copyID), 0)}
	}
	all := []restic.Snapshot{backup("unreported", 1, 5), backup("twin", 1, 4), backup("d", 1, 4), backup("c", 1, 3), backup("foreign", 9, 3), backup("b", 1, 2), backup("a", 1, 1)}
	for name, c := range map[string]struct {
		list      []restic.Snapshot
		restoring string
		want      []string
	}{
		"all are readable":      {list: all, want: []string{"twin", "b", "a"}},
		"the newest is damaged": {list: slices.Delete(slices.Clone(all), 2, 3), want: []string{"a"}},
		"none is known as good": {list: all[:2]},
		"one is being restored": {list: all, restoring: "b", want: []string{"twin", "a"}},
	} {
		v := &fsm.State{
			ClusterID: "c1",
			Services:  []fsm.Service{{Name: "db", Spec: appspec.Spec{Volumes: []appspec.Volume{{Name: "db", Backup: &appspec.Backup{Keep: "2"}}}}}},
			Backups:   []fsm.BackupRecord{{Key: "db", History: fsm.BackupHistory{Series: 1, Newest: fsm.StoredBackup{ID: "d", Copy: 4}}}},
			Restores:  []fsm.VolumeRestore{{ID: 1, Phase: fsm.RestoreStaging, Volumes: []fsm.RestoredVolume{{Key: "old", From: fsm.RestoreSource{Backup: c.restoring}}}}},
		}
		if got := expiredBackups(v, "db", restic.Inventory{Backups: c.list}, newestGoodBackup(v, "db", c.list)); !slices.Equal(got, c.want) {
			t.Errorf("%s: expired = %v, want %v", name, got, c.want)
		}
	}
}

package storage

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/storage/restic"
	"orch/fsm"
)

func TestDefaultBackupFollowsTheRestore(t *testing.T) {
	all := []restic.Snapshot{{ID: "theirs", Key: "db", Cluster: "old", Series: 3, Copy: 90}, {ID: "ours", Key: "db", Cluster: "new", Series: 20, Copy: 20}}
	for restoredAt, want := range map[uint64]string{0: "choose a backup with --from ID", 10: "ours", 30: "choose a backup with --from ID"} {
		v := &fsm.State{ClusterID: "new", Volumes: []fsm.VolumeRecord{{Key: "db", FromBackup: restoredAt}}, Backups: []fsm.BackupRecord{{Key: "db"}}}
		v.Backups[0].History.Series = 20
		list, err := defaultBackups(v, all)
		if got := fmt.Sprint(list, err); !strings.Contains(got, want) || strings.Contains(got, "theirs") {
			t.Errorf("restored at %d: backups = %s, want %s", restoredAt, got, want)
		}
	}
}

package volume

import (
	"strings"
	"testing"

	"orch/agent/api"
)

func TestVolumeTableShowsAgesOnlyWithABackup(t *testing.T) {
	list := []api.VolumeInfo{{Name: "cache", Message: "ready"}}
	var narrow, wide strings.Builder
	volumeTable(&narrow, list)
	volumeTable(&wide, append(list, api.VolumeInfo{Name: "db", Message: "ready", Protection: api.VolumeProtection{
		Copy:         &api.BackupStageInfo{AgeSeconds: new(int64(300))},
		Backup:       &api.BackupStageInfo{AgeSeconds: new(int64(3 * 86400)), Overdue: true},
		Verification: &api.BackupStageInfo{Failure: "corrupt", Overdue: true},
	}}))
	if strings.Contains(narrow.String(), "COPY") || !strings.Contains(wide.String(), "\t5m ago\t3d ago (overdue)\tnever (failing)\tready\n") {
		t.Errorf("tables:\n%s\n%s\nwant the ages in the second one only", &narrow, &wide)
	}
}

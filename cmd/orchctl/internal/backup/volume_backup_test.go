package backup

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
)

func TestCheckpointsAreListedAmongBackupsByTime(t *testing.T) {
	at := func(id string, second int64, checkpoint string) api.BackupInfo {
		return api.BackupInfo{ID: id, Time: time.Unix(second, 0), Current: true, Checkpoint: checkpoint}
	}
	var out strings.Builder
	backupTable(&out, api.VolumeBackups{
		Backups:     []api.BackupInfo{at("new", 3, ""), at("old", 1, "")},
		Checkpoints: []api.BackupInfo{at("mid", 2, "cp-7")},
	})
	want := `\nnew\t.*\t-\nmid\t.*\tcheckpoint cp-7\nold\t.*\t-\n$`
	if !regexp.MustCompile(want).MatchString(out.String()) {
		t.Errorf("table = %q, want %q", out.String(), want)
	}
}

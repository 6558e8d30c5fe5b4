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

func TestListedCheckpointLooksLikeNoMoreThanItIs(t *testing.T) {
	list := api.VolumeBackups{InHistory: map[string]api.ListedCheckpoint{
		"cp-1": {Status: "stored"},
		"cp-2": {Status: "stored", MissingVolumes: []string{"db"}},
		"cp-3": {Status: "lost"},
	}}
	for want, b := range map[string]api.BackupInfo{
		"cp-1":                             {Checkpoint: "cp-1"},
		"cp-2 (partial: lacks volume db)":  {Checkpoint: "cp-2"},
		"cp-3 (only for 'volume restore')": {Checkpoint: "cp-3"},
		"cp-4 (set aside by a rollback; only for 'volume restore')": {Checkpoint: "cp-4", SetAside: true},
	} {
		if got := checkpointNote(list, b); got != "checkpoint "+want {
			t.Errorf("note = %q, want checkpoint %s", got, want)
		}
	}
}

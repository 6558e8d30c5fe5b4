package api

import (
	"strings"
	"testing"

	"orch/fsm"
)

func TestRestoreHintIsLeftOutBelowLevel18(t *testing.T) {
	n, c := atVolumeLevel(t)
	raiseLevel(t, n, fsm.ProjectLevel-1)
	spec := parseWeb(t, "volumes: [{name: data, target: /d, backup: {dump: [dump], restore_hint: load}}]", false)
	if p, err := c.Plan(t.Context(), spec, ApplyOptions{}); err != nil || !strings.Contains(p.Note, "backup.restore_hint is ignored") {
		t.Errorf("note %q, %v; want the hint left out with a note", p.Note, err)
	}
	if spec.Volumes[0].Backup.RestoreHint != "load" {
		t.Error("the caller's spec has lost its hint")
	}
}

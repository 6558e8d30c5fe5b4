package fsm

import (
	"strings"
	"testing"
)

func TestRestoreProgressMentionsContainersOnlyIfDataAreReplaced(t *testing.T) {
	for _, phase := range []RestorePhase{RestoreStaged, RestoreFrozen} {
		for _, epoch := range []uint64{0, 7} {
			got := VolumeRestore{Node: "n1", Phase: phase, Volumes: []RestoredVolume{{Key: "db", Epoch: epoch}}}.Progress()
			if want := epoch != 0; strings.Contains(got, "containers") != want {
				t.Errorf("phase %s, epoch %d: progress = %q, want a mention of containers: %t", phase, epoch, got, want)
			}
		}
	}
}

package plan

import (
	"errors"
	"strings"
	"testing"

	"orch/fsm"
)

func TestAbandonSaysWhereTheStandbyCopyGoes(t *testing.T) {
	v := restorableState(t)
	for key, hasCopy := range map[string]bool{"data": true, "cache": false} {
		plan, err := Move(v, fsm.MoveVolume{Key: key, Seen: v.Applied, To: "n2", Abandon: true, By: "ann"})
		if err != nil || strings.HasSuffix(plan.KeptCopy, "of n3") != hasCopy {
			t.Errorf("volume %s: kept copy = %q, %v; want one on n3 = %t", key, plan.KeptCopy, err, hasCopy)
		}
	}
}

func TestMoveTakesNoContainerAwayFromItsImageData(t *testing.T) {
	v := restorableState(t, func(v *fsm.State) fsm.Command {
		created := v.Containers[0].Created
		return fsm.ReportImageData{Node: "n1", Service: "db", Number: 1, Created: created, Path: "/store"}
	})

	_, err := Move(v, fsm.MoveVolume{Key: "data", Seen: v.Applied, To: "n2"})
	if !errors.Is(err, fsm.ErrVolumeConflict) || !strings.Contains(err.Error(), "VOLUME /store on n1") {
		t.Errorf("error = %v, want a refusal that names the VOLUME", err)
	}
}

package volume

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestRestoreWaitEndsWhenTheVolumeCannotBecomeReady(t *testing.T) {
	plan, listed := api.RestorePlan{Volumes: []fsm.RestoredVolume{{Key: "db"}}}, map[string]bool{}
	volume := func(status api.VolumeStatus) []api.VolumeInfo {
		return []api.VolumeInfo{{Name: "db", Node: "n2", Recorded: true, Epoch: 5, Status: status, Message: string(status)}}
	}
	for _, c := range []struct {
		list []api.VolumeInfo
		want string
	}{
		{nil, "pending: the node does not list"},
		{volume(api.VolumeUnconfirmed), "pending: unconfirmed"},
		{volume(api.VolumeNodeDown), "error: n2 has the restored data, and went down"},
		{nil, "error: db was removed meanwhile"},
	} {
		pending, err := checkRestored(plan, c.list, listed)
		if got := fmt.Sprintf("pending: %s, error: %v", pending, err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %q, want %q", c.list, got, c.want)
		}
	}
}

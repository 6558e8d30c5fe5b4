package volume

import (
	"testing"

	"orch/agent/api"
)

func TestMoveIsDoneOnlyWhenAllVolumesAreReady(t *testing.T) {
	watch := moveWatch{plan: api.MovePlan{To: "n2", After: 10}, names: []string{"data", "wal"}}
	data := api.VolumeInfo{Name: "data", Recorded: true, Node: "n2", Epoch: 15, Status: api.VolumeReady, Message: "ready"}
	for name, tt := range map[string]struct {
		wal             api.VolumeInfo
		pending, failed bool
	}{
		"ready":             {wal: api.VolumeInfo{Node: "n2", Epoch: 15, Status: api.VolumeReady}},
		"not confirmed":     {wal: api.VolumeInfo{Node: "n2", Epoch: 15, Status: api.VolumeUnconfirmed}, pending: true},
		"target down":       {wal: api.VolumeInfo{Node: "n2", Epoch: 15, Status: api.VolumeNodeDown}, pending: true},
		"view is behind":    {wal: api.VolumeInfo{Node: "n1", Epoch: 5, Status: api.VolumeReady}, pending: true},
		"missing on target": {wal: api.VolumeInfo{Node: "n2", Epoch: 15, Status: api.VolumeMissing}, failed: true},
		"taken elsewhere":   {wal: api.VolumeInfo{Node: "n3", Epoch: 20, Status: api.VolumeReady}, failed: true},
	} {
		tt.wal.Name, tt.wal.Recorded, tt.wal.Message = "wal", true, string(tt.wal.Status)
		if pending, err := watch.check([]api.VolumeInfo{data, tt.wal}); (pending != "") != tt.pending || (err != nil) != tt.failed {
			t.Errorf("%s: check = %q, %v; want pending %t, failed %t", name, pending, err, tt.pending, tt.failed)
		}
	}
}

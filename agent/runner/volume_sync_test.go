package runner

import (
	"errors"
	"testing"

	"orch/agent/lib/disk"
	"orch/fsm/appspec"
)

func TestTaskOfAnEarlierBootMayHaveLostItsWrites(t *testing.T) {
	r := &Runner{cfg: Config{VolumeDir: t.TempDir()}}
	writable := appspec.Volume{Name: "data"}
	readOnly := appspec.Volume{Name: "data", ReadOnly: true}
	for name, c := range map[string]struct {
		labels map[string]string
		volume appspec.Volume
		want   error
	}{
		"this boot":        {map[string]string{labelBoot: disk.BootID("/")}, writable, nil},
		"earlier boot":     {map[string]string{labelBoot: "earlier"}, writable, errRebootedBeforeSync},
		"read-only volume": {map[string]string{labelBoot: "earlier"}, readOnly, nil},
		"earlier release":  {nil, writable, nil},
	} {
		err := r.syncTaskVolumes(Container{Labels: c.labels}, appspec.Spec{Volumes: []appspec.Volume{c.volume}})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: error = %v, want %v", name, err, c.want)
		}
	}
}

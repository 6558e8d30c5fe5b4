package compose

import (
	"testing"

	"orch/fsm"
)

func TestNewStatefulServicesStopFirst(t *testing.T) {
	running := func(image, order string) Cluster {
		return runningCluster(Project{Specs: []fsm.Spec{{Name: "a", Image: image, Rollout: fsm.Rollout{Order: order}}}}, fsm.ComposeLevel)
	}
	for _, c := range []struct {
		service string
		cluster Cluster
		want    string
	}{
		{"image: 'redis:7'", Cluster{}, fsm.StopFirst},
		{"image: 'redis:7', x-orch: {rollout: {steady: 1s}}", Cluster{Level: 17}, fsm.StopFirst},
		{"image: 'redis:8'", running("redis:7", fsm.StopFirst), fsm.StopFirst},
		{"image: 'redis:8'", running("shop:1", ""), fsm.StopFirst},
		{"image: 'redis:8'", running("redis:7", ""), ""},
		{"image: 'redis:7', x-orch: {rollout: {order: start-first}}", Cluster{}, ""},
		{"image: 'redis:7', x-orch: {rollout: {order: start-first}}", running("redis:7", fsm.StopFirst), ""},
		{"image: 'redis:7'", Cluster{Level: 10}, ""},
		{"image: 'shop:1'", Cluster{}, ""},
	} {
		if got := mustConvertServices(t, c.cluster, "a: {"+c.service+"}").Specs[0].Rollout.Order; got != c.want {
			t.Errorf("%s with %+v: order = %q, want %q", c.service, c.cluster.Running["a"].Rollout, got, c.want)
		}
	}
}

package compose

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestNewStatefulServicesStopFirst(t *testing.T) {
	running := func(image, order string) Cluster {
		return runningCluster(Project{Specs: []appspec.Spec{{Name: "a", Image: image, Rollout: appspec.Rollout{Order: order}}}}, appspec.ComposeLevel)
	}
	for _, c := range []struct {
		service string
		cluster Cluster
		want    string
	}{
		{"image: 'redis:7'", Cluster{}, appspec.StopFirst},
		{"image: 'redis:7', x-orch: {rollout: {steady: 1s}}", Cluster{Level: 17}, appspec.StopFirst},
		{"image: 'redis:8'", running("redis:7", appspec.StopFirst), appspec.StopFirst},
		{"image: 'redis:8'", running("shop:1", ""), appspec.StopFirst},
		{"image: 'redis:8'", running("redis:7", ""), ""},
		{"image: 'redis:7', x-orch: {rollout: {order: start-first}}", Cluster{}, ""},
		{"image: 'redis:7', x-orch: {rollout: {order: start-first}}", running("redis:7", appspec.StopFirst), ""},
		{"image: 'redis:7'", Cluster{Level: 10}, ""},
		{"image: 'shop:1'", Cluster{}, ""},
	} {
		if got := mustConvertServices(t, c.cluster, "a: {"+c.service+"}").Specs[0].Rollout.Order; got != c.want {
			t.Errorf("%s with %+v: order = %q, want %q", c.service, c.cluster.Running["a"].Rollout, got, c.want)
		}
	}
}

func TestWrittenUpdateOrder(t *testing.T) {
	for _, c := range []struct {
		written, keys string
		level         int
		want, note    string
	}{
		{appspec.StopFirst, "image: shop", 0, appspec.StopFirst, "a single container pauses"},
		{appspec.StopFirst, "image: shop, x-orch: {rollout: {steady: 1s}}", 0, appspec.StopFirst,
			"a single container pauses"},
		{appspec.StopFirst, "image: shop, x-orch: {rollout: {order: start-first}}", 0, startFirst, ""},
		{appspec.StopFirst, "image: shop, x-orch: {rollout: {order: start-first}}", 21, "", ""},
		{startFirst, "image: shop, ports: ['80:8000']", 0, "", "run together"},
		{appspec.StopFirst, "image: shop", 10, "", applyAfterUpgrade},
		{startFirst, "image: redis, volumes: ['/srv/conf:/conf:ro']", 0, startFirst, "run together"},
		{startFirst, "image: redis", 0, "", "run together"},
		{startFirst, "image: shop, x-orch: {rollout: {order: stop-first}}", 0, appspec.StopFirst, ""},
		{startFirst, "image: shop, volumes: ['/srv/data:/data']", 0, startFirst, "unless a volume requires"},
		{startFirst, "image: redis, volumes: ['/srv/data:/data']", 0, appspec.StopFirst, "could damage the data"},
	} {
		service := "a: {" + c.keys + ", deploy: {update_config: {order: " + c.written + "}}}"
		p := mustConvertServices(t, Cluster{Level: c.level}, service)

		if got := p.Specs[0].Rollout.Order; got != c.want {
			t.Errorf("%s: order = %q, want %q", service, got, c.want)
		}

		notes := strings.Join(p.Notes, "\n")
		if !strings.Contains(notes, c.note) || strings.Contains(notes, "update_config") != (c.note != "") {
			t.Errorf("%s: notes = %q, want %q", service, notes, c.note)
		}
	}
}

package images

import (
	"strings"
	"testing"

	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// An image that was pushed, or built or loaded on a node, belongs to the cluster.
func TestClusterImagesNeedNoRegistry(t *testing.T) {
	revision := func(image, fingerprint, digest string) fsm.Service {
		return fsm.Service{Name: "shop", Revisions: []fsm.Revision{{Number: 1, Build: 1, Spec: appspec.Spec{Image: image}, ImageID: "i1", Fingerprint: fingerprint, Digest: digest}}}
	}
	pushed := &fsm.State{Images: []fsm.KeptImage{{Key: "1:pushed", Name: "shop:7", Pushed: []string{"shop:7"}}}}
	for what, c := range map[string]struct {
		v     *fsm.State
		local engine.Image
		want  fsm.Image
		own   bool
		note  string
	}{
		"unknown":                   {v: &fsm.State{}},
		"built here":                {v: &fsm.State{}, local: engine.Image{ID: "i2", Fingerprint: "1:f2"}, want: fsm.Image{ID: "i2", Fingerprint: "1:f2"}, own: true},
		"pulled here":               {v: &fsm.State{}, local: engine.Image{ID: "i2", Fingerprint: "1:f2", Digest: "sha256:d2"}, want: fsm.Image{ID: "i2", Fingerprint: "1:f2"}},
		"built on another node":     {v: &fsm.State{Services: []fsm.Service{revision("shop:7", "1:f1", "")}}, want: fsm.Image{ID: "i1", Fingerprint: "1:f1"}, own: true},
		"from a registry elsewhere": {v: &fsm.State{Services: []fsm.Service{revision("shop:7", "1:f1", "sha256:d1")}}},
		"pushed":                    {v: pushed, want: fsm.Image{Fingerprint: "1:pushed"}, own: true},
		"pushed, and built here":    {v: pushed, local: engine.Image{ID: "i2", Fingerprint: "1:f2"}, want: fsm.Image{Fingerprint: "1:pushed"}, own: true, note: "orchctl push shop:7"},
		"pushed, and pulled here": {v: pushed, local: engine.Image{ID: "i2", Fingerprint: "1:f2", Digest: "sha256:d2"},
			want: fsm.Image{Fingerprint: "1:pushed"}, own: true},
	} {
		got, note, own := (&Service{node: "n1"}).clusterImage(c.v, appspec.Spec{Image: "shop:7"}, c.local)
		if got != c.want || own != c.own || !strings.Contains(note, c.note) || (note == "") != (c.note == "") {
			t.Errorf("%s: %+v, %q, %v; want %+v", what, got, note, own, c)
		}
	}
}

package images

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"orch/agent/api"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestFrozenEngineResolvesOnlyWhatTheStateKnows(t *testing.T) {
	c := newImageCluster(t)
	c.commit(fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: "shop:1"}.WithDefaults(), ImageID: "a", Fingerprint: "1:aa"})
	c.commit(fsm.PutService{Spec: appspec.Spec{Name: "blog", Image: "blog:1", Private: true}.WithDefaults()})
	c.commit(fsm.KeepImage{Key: "1:bb", Name: "pushed:1"})

	for name, tt := range map[string]struct {
		spec    appspec.Spec
		refused bool
	}{
		"a new service":              {appspec.Spec{Name: "new", Image: "new:1"}, true},
		"a new tag":                  {appspec.Spec{Name: "shop", Image: "shop:2"}, true},
		"a name that was missing":    {appspec.Spec{Name: "blog", Image: "blog:1"}, true},
		"pull: always":               {appspec.Spec{Name: "shop", Image: "shop:1", Pull: appspec.PullAlways}, true},
		"the image of its service":   {appspec.Spec{Name: "shop", Image: "shop:1"}, false},
		"an image that was uploaded": {appspec.Spec{Name: "new", Image: "pushed:1"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			// The engine never responds, and the look-up runs out of time as soon as it waits.
			ctx, expire := context.WithCancel(t.Context())
			defer expire()
			frozen := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				expire()
				<-r.Context().Done()
			}))
			defer frozen.Close()

			d, err := docker.New("tcp://" + frozen.Listener.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()

			s := &Service{node: "n1", docker: d, state: c.View, log: slog.New(slog.DiscardHandler)}
			image, err := s.Image(ctx, tt.spec, "")
			if tt.refused && !errors.Is(err, api.ErrBadRequest) {
				t.Errorf("image = %+v, error = %v; want a refusal", image, err)
			}

			isKnown := image.Unchecked || image.Fingerprint == "1:bb"
			if !tt.refused && (err != nil || !isKnown) {
				t.Errorf("image = %+v, error = %v; want the image that the state has", image, err)
			}
		})
	}
}

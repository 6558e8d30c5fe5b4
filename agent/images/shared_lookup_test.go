package images

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/agent/images/registry"
	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
)

// countingEngine is a Docker Engine without images, whose registry has every name.
type countingEngine struct {
	inspections, resolutions atomic.Int64
	registryDown             atomic.Bool
}

var registryDigest = "sha256:" + strings.Repeat("a", 64)

func (e *countingEngine) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Api-Version", "1.44")
	switch {
	case strings.Contains(r.URL.Path, "/distribution/"):
		e.resolutions.Add(1)
		if e.registryDown.Load() {
			http.Error(w, "connection refused", http.StatusInternalServerError)
			return
		}
		fmt.Fprintf(w, `{"Descriptor": {"digest": %q}}`, registryDigest)
	case strings.Contains(r.URL.Path, "/images/"):
		e.inspections.Add(1)
		http.Error(w, "no such image", http.StatusNotFound)
	default:
		io.WriteString(w, "{}")
	}
}

func serveCountingEngine(t *testing.T, v *fsm.State) (*Service, *countingEngine) {
	e := &countingEngine{}
	server := httptest.NewServer(e)
	t.Cleanup(server.Close)
	d, err := docker.New("tcp://" + server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })

	password := func(string) (string, string, bool, error) { return "ann", "secret", true, nil }
	return &Service{useRegistries: true, docker: d, credentials: registry.NewKeychain(password),
		state: func() *fsm.State { return v }, lookups: &sharedLookups{}, log: slog.New(slog.DiscardHandler)}, e
}

func TestCommandAsksAboutEachImageOnce(t *testing.T) {
	s, e := serveCountingEngine(t, &fsm.State{Level: fsm.NewestLevel})

	for _, c := range []struct {
		name                     string
		lookups                  api.ImageLookups
		inspections, resolutions int64
	}{
		{"the first plans", api.ImageLookups{ID: "a", Round: 1}, 2, 2},
		{"the plans after a build", api.ImageLookups{ID: "a", Round: 2}, 2, 2},
		{"the changes", api.ImageLookups{ID: "a"}, 10, 2},
		{"another command", api.ImageLookups{ID: "b", Round: 1}, 2, 2},
		{"an orchctl of 1.0.0", api.ImageLookups{}, 10, 10},
	} {
		var requests sync.WaitGroup
		for i := range 10 {
			requests.Go(func() {
				spec := appspec.Spec{Name: fmt.Sprint("s", i), Image: fmt.Sprint("127.0.0.1:1/app:", i%2)}
				image, err := s.Image(api.WithImageLookups(t.Context(), c.lookups), spec, "")
				if err != nil || image.Digest != registryDigest {
					t.Errorf("%s: image = %+v, %v; want the registry's digest", c.name, image, err)
				}
			})
		}
		requests.Wait()

		inspections, resolutions := e.inspections.Swap(0), e.resolutions.Swap(0)
		if inspections != c.inspections || resolutions != c.resolutions {
			t.Errorf("%s: asked the engine %d times and the registry %d times, want %d and %d",
				c.name, inspections, resolutions, c.inspections, c.resolutions)
		}
	}
}

func TestServicesKeepTheirOwnDigestsAfterOneFailedLookup(t *testing.T) {
	v := &fsm.State{Level: fsm.NewestLevel}
	for _, name := range []string{"a", "b"} {
		spec := appspec.Spec{Name: name, Image: "127.0.0.1:1/app:1"}
		revision := fsm.Revision{Spec: spec, Digest: "sha256:" + strings.Repeat(name, 64)}
		v.Services = append(v.Services, fsm.Service{Name: name, Spec: spec, Revisions: []fsm.Revision{revision}})
	}
	s, e := serveCountingEngine(t, v)
	e.registryDown.Store(true)

	ctx := api.WithImageLookups(t.Context(), api.ImageLookups{ID: "a", Round: 1})
	for _, sv := range v.Services {
		image, err := s.Image(ctx, sv.Spec, "")
		if err != nil || image.Digest != sv.Newest().Digest || !image.RegistryDown {
			t.Errorf("%s: image = %+v, %v; want its own digest, and that the registry is down", sv.Name, image, err)
		}
	}
	if got := e.resolutions.Load(); got != 1 {
		t.Errorf("asked the registry %d times, want 1", got)
	}
}

func TestCanceledAndOldLookupsAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l sharedLookups
		queries := 0
		ask := func(ctx context.Context) int {
			ctx = api.WithImageLookups(ctx, api.ImageLookups{ID: "a"})
			return shareRegistryQuery(ctx, &l, "app", func() int { queries++; return queries })
		}

		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		ask(canceled)
		if second, third := ask(t.Context()), ask(t.Context()); second != 2 || third != 2 {
			t.Errorf("after a canceled query, got the results %d and %d, want that of query 2 twice", second, third)
		}

		time.Sleep(lookupLifetime + time.Second)
		if got := ask(t.Context()); got != 3 {
			t.Errorf("after its lifetime, got the result of query %d, want 3", got)
		}
	})
}

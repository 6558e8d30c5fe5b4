package images

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/runner/engine/docker"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// engineFault handles a request to the engine in its place, unless it returns false.
type engineFault func(http.ResponseWriter, *http.Request) bool

// relayEngine makes a node reach its engine through a relay, and returns the relay's fault.
func relayEngine(t *testing.T, n *imageNode) (*Service, *atomic.Value) {
	var fault atomic.Value
	fault.Store(engineFault(func(http.ResponseWriter, *http.Request) bool { return false }))
	forward := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "docker" },
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", strings.TrimPrefix(n.engine.Host, "unix://"))
		}},
	}
	relay := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !fault.Load().(engineFault)(w, r) {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(relay.Close)
	d, err := docker.New("tcp://" + relay.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	relayed := *n.Service
	relayed.docker = d
	return &relayed, &fault
}

func TestFailedImageLookupIsNotReadAsUnchanged(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.SelectedEngine())
	n.useRegistries = false
	n.load(t, "shop:1", withRandomLayer(t, nil))
	deployed := c.apply(n, "shop:1")
	n.load(t, "shop:1", withRandomLayer(t, nil))
	s, fault := relayEngine(t, n)
	failing := func(path string) engineFault {
		return func(w http.ResponseWriter, r *http.Request) bool {
			if strings.Contains(r.URL.Path, path) {
				http.Error(w, "broken", http.StatusInternalServerError)
			}
			return strings.Contains(r.URL.Path, path)
		}
	}

	fault.Store(engineFault(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/images/shop") {
			<-time.NewTimer(1500 * time.Millisecond).C
		}
		return false
	}))
	if m, err := s.Image(t.Context(), deployed.Spec, ""); err != nil || !deployed.Retagged(deployed.Spec, m.Image) {
		t.Errorf("a slow engine: %+v, %v; want the new image", m, err)
	}

	fault.Store(failing("/images/"))
	if m, err := s.Image(t.Context(), deployed.Spec, ""); err == nil {
		t.Errorf("an engine that cannot describe the image: %+v, want an error", m)
	}
	if have, err := s.docker.CountBaseLayers(t.Context(), nil); have != 0 || err != nil {
		t.Errorf("Stack without layers = %d, %v; want 0 without a look at the images", have, err)
	}

	fault.Store(failing("/"))
	if m, err := s.Image(t.Context(), deployed.Spec, ""); err != nil || !m.Unchecked || m.RegistryDown {
		t.Errorf("an engine that is down: %+v, %v; want an unchecked image", m, err)
	}
	c.commit(fsm.KeepImage{Key: "1:ab", Name: "shop:1"})
	if m, err := s.Image(t.Context(), deployed.Spec, ""); err != nil || m.Unchecked || m.Fingerprint != "1:ab" {
		t.Errorf("a pushed image while the engine is down: %+v, %v; want the pushed one", m, err)
	}
}

func TestSlowRegistryIsNotReadAsDown(t *testing.T) {
	c := newImageCluster(t)
	n := c.addNode("n1", testutil.SelectedEngine())
	r := startRegistry(t)
	spec := appspec.Spec{Name: "shop", Image: r.host + "/shop:1"}.WithDefaults()
	c.commit(fsm.PutService{Spec: spec, Digest: r.publish(t, spec.Image, withRandomLayer(t, nil))})
	s, fault := relayEngine(t, n)
	r.Close()
	if m, err := s.Image(t.Context(), spec, ""); err != nil || !m.Unchecked || !m.RegistryDown {
		t.Errorf("a registry that is down: %+v, %v; want an unchecked image with that cause", m, err)
	}
	ctx, expire := context.WithCancel(t.Context())
	defer expire()
	fault.Store(engineFault(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/distribution/") {
			expire()
		}
		return ctx.Err() != nil
	}))
	if m, err := s.Image(ctx, spec, ""); err != nil || !m.Unchecked || m.RegistryDown {
		t.Errorf("a look-up that ran out of time: %+v, %v; want an unchecked image", m, err)
	}
}

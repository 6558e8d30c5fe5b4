package docker

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

// versionProxy is a proxy for the real engine that supports only API versions 1.minMinor to
// 1.maxMinor, as another release would. If security is set, it also reports that security option.
type versionProxy struct {
	minMinor, maxMinor int
	security           string
}

func (v versionProxy) start(t *testing.T, path string) (stop func()) {
	t.Helper()
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return dialEngine(ctx)
	}}
	engine := &httputil.ReverseProxy{
		Transport: transport, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(p *httputil.ProxyRequest) { p.Out.URL.Scheme, p.Out.URL.Host = "http", "engine" },
		ModifyResponse: func(a *http.Response) error {
			a.Header.Set("Api-Version", fmt.Sprintf("1.%d", v.maxMinor))
			if v.security == "" || !strings.HasSuffix(a.Request.URL.Path, "/info") {
				return nil
			}
			b, err := io.ReadAll(a.Body)
			b = bytes.Replace(b, []byte(`"SecurityOptions":[`), []byte(`"SecurityOptions":["`+v.security+`",`), 1)
			a.Body, a.ContentLength = io.NopCloser(bytes.NewReader(b)), int64(len(b))
			a.Header.Set("Content-Length", strconv.Itoa(len(b)))
			return err
		},
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		version, what, _ := strings.Cut(strings.TrimPrefix(q.URL.Path, "/v1."), "/")
		if minor, err := strconv.Atoi(version); err == nil && (minor < v.minMinor || minor > v.maxMinor) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, `{"message":"client version 1.%d is not supported: 1.%d to 1.%d"}`, minor, v.minMinor, v.maxMinor)
			return
		} else if err == nil {
			q.URL.Path = "/" + what // the real engine supports other versions
		}
		engine.ServeHTTP(w, q)
	})}
	done := make(chan struct{})
	go func() {
		defer close(done)
		server.Serve(l)
	}()
	return func() {
		server.Close()
		<-done
		transport.CloseIdleConnections()
	}
}

// The engine is upgraded and then downgraded under a running node.
func TestAPIVersionIsRenegotiatedAfterUpgrade(t *testing.T) {
	newTestDocker(t)
	dir, err := os.MkdirTemp("", "engine") // a unix socket's path has at most 108 bytes
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "docker.sock")
	d, err := New("unix://" + path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	ctx, cancel := context.WithCancel(t.Context())
	var events <-chan engine.Event
	defer func() {
		cancel()
		for range events {
		}
	}()
	for i, r := range []versionProxy{{24, 41, ""}, {44, 47, ""}, {24, 43, ""}} {
		stop := r.start(t, path)
		if i == 0 {
			events = d.Events(ctx, map[string]string{"case": t.Name()})
		}
		testutil.WaitFor(t, fmt.Sprintf("a response from %+v", r), func() bool {
			_, err := d.List(ctx, map[string]string{"case": t.Name()})
			return err == nil
		})
		if got, want := d.api().ClientVersion(), fmt.Sprintf("1.%d", r.maxMinor); got != want {
			t.Errorf("version %s, want %s", got, want)
		}
		stop()
	}
}

// The proxy makes the real engine report that it is rootless. Its containers are then reachable
// only by their published port.
func TestRootlessEngineHasNoBridgeAddress(t *testing.T) {
	b := dockerFixture(t)
	dir, err := os.MkdirTemp("", "engine")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "docker.sock")
	defer versionProxy{24, 43, "name=rootless"}.start(t, path)()
	d, err := New("unix://" + path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	s := b.Spec(t)
	c, err := d.Run(t.Context(), s)
	if err != nil || c.Addr != "" || c.HostPort != s.HostPort {
		t.Errorf("run: %+v, %v", c, err)
	}
	list, err := d.List(t.Context(), s.Labels)
	if err != nil || len(list) != 1 || list[0].Addr != "" || list[0].HostPort != s.HostPort {
		t.Errorf("list: %+v, %v", list, err)
	}
}

package probe

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// probeTimeoutFor returns a short timeout if the expected result is a timeout, and otherwise one that
// a slow machine does not reach.
func probeTimeoutFor(want string) time.Duration {
	if strings.HasPrefix(want, "timeout") {
		return 200 * time.Millisecond
	}
	return time.Minute
}

// Checks the prober over real TCP connections.
func TestProbeHTTP(t *testing.T) {
	block := make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc("/ok", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/500", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) })
	mux.HandleFunc("/204", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204) })
	mux.HandleFunc("/moved", func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/ok", http.StatusFound) })
	mux.HandleFunc("/endless", func(w http.ResponseWriter, r *http.Request) {
		for r.Context().Err() == nil {
			if _, err := fmt.Fprint(w, strings.Repeat("x", 1<<12)); err != nil {
				return
			}
		}
	})
	mux.HandleFunc("/slow", func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-block:
		case <-r.Context().Done():
		}
	})
	mux.HandleFunc("/reset", func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := w.(http.Hijacker).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		_ = conn.(*net.TCPConn).SetLinger(0)
		conn.Close()
	})
	srv := httptest.NewServer(mux)
	defer srv.Close()
	defer close(block)
	closed := testutil.ReserveAddr()
	p := New(nil)
	defer p.Close()
	addr := srv.Listener.Addr().String()
	for name, tc := range map[string]struct {
		addr, path, want      string
		responded, dialFailed bool
	}{
		"healthy":     {addr, "/ok", "", false, false},
		"500":         {addr, "/500", "GET /500 returned 500", true, false},
		"query":       {addr, "/500?token=x", "GET /500 returned 500", true, false},
		"any 2xx":     {addr, "/204", "", false, false},
		"redirect":    {addr, "/moved", "GET /moved returned 302", true, false},
		"big body":    {addr, "/endless", "", false, false},
		"timeout":     {addr, "/slow", "timeout 200ms", false, false},
		"reset":       {addr, "/reset", "connection reset", false, false},
		"refused":     {closed, "/ok", "connection refused", false, true},
		"nowhere":     {"", "/ok", "no address to probe", false, true},
		"bad address": {"127.0.0.1:99999", "/ok", "address 99999: invalid port", false, true},
	} {
		err := p.Check(context.Background(), tc.addr, appspec.Spec{Health: appspec.Health{Path: tc.path}}, probeTimeoutFor(tc.want))
		if tc.want == "" {
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		pe, ok := err.(*Unhealthy)
		if !ok || pe.Reason != tc.want || pe.Responded != tc.responded || pe.dialFailed != tc.dialFailed {
			t.Errorf("%s: %+v", name, err)
		}
	}
}

// Many frameworks accept only the host names that they are configured with.
func TestProbeSendsHostHeader(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "shop.example" {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	defer srv.Close()
	p := New(nil)
	defer p.Close()
	addr := srv.Listener.Addr().String()
	if err := p.Check(t.Context(), addr, appspec.Spec{Health: appspec.Health{Path: "/", Host: "shop.example"}}, time.Minute); err != nil {
		t.Error(err)
	}
	if err := p.Check(t.Context(), addr, appspec.Spec{Health: appspec.Health{Path: "/"}}, time.Minute); err == nil {
		t.Error("probe without a Host header succeeded, want an error")
	}
}

func TestProbeEndsItsConnectionWithAReset(t *testing.T) {
	ended := make(chan error, 1)
	addr := testutil.Serve(t, func(conn *net.TCPConn) {
		if _, err := http.ReadRequest(bufio.NewReader(conn)); err != nil {
			ended <- err
			return
		}
		fmt.Fprint(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
		_, err := io.Copy(io.Discard, conn)
		ended <- err
	})
	p := New(nil)
	defer p.Close()

	if err := p.Check(t.Context(), addr, appspec.Spec{Health: appspec.Health{Path: "/"}}, time.Minute); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the server read %v, want a reset", err)
	}
}

// wantProbeResult probes addr and expects the reason want, or "" for healthy.
func wantProbeResult(t *testing.T, addr string, s appspec.Spec, want string) {
	t.Helper()
	p := New(nil)
	defer p.Close()
	got := ""
	if err := p.Check(t.Context(), addr, s, probeTimeoutFor(want)); err != nil {
		got = err.Error()
	}
	if got != want {
		t.Errorf("probe result = %q, want %q", got, want)
	}
}

func TestProbeNamesARejectedHost(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:])
		w.WriteHeader(status)
	}))
	defer server.Close()
	p, addr := New(nil), server.Listener.Addr().String()
	defer p.Close()
	for _, tt := range []struct {
		path, host, want string
		code             fsm.CauseCode
	}{
		{"/400", "", "returned 400 for Host " + addr, fsm.CauseHostRejected},
		{"/403", "", "returned 403 for Host " + addr, fsm.CauseHostRejected},
		{"/421", "private.test", "returned 421 for the Host in health.host", fsm.CauseHostRejected},
		{"/404", "", "returned 404", ""},
	} {
		s := appspec.Spec{Health: appspec.Health{Path: tt.path, Host: tt.host}}.WithDefaults()
		u, ok := errors.AsType[*Unhealthy](p.Check(t.Context(), addr, s, time.Minute))
		if !ok || u.Code != tt.code || !strings.HasSuffix(u.Reason, tt.want) {
			t.Errorf("%s: result = %#v, want %q with code %q", tt.path, u, tt.want, tt.code)
		}
	}
}

func TestProbesFollowKeepAlive(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()

	for name, c := range map[string]struct {
		keepAlive *bool
		want      int
	}{"true": {new(true), 1}, "false": {new(false), 3}, "not set": {nil, 3}} {
		dials := 0
		p := New(func(ctx context.Context, network, addr string) (net.Conn, error) {
			dials++
			return new(net.Dialer).DialContext(ctx, network, addr)
		})
		defer p.Close()

		s := appspec.Spec{KeepAlive: c.keepAlive, Health: appspec.Health{Path: "/health"}}
		for range 3 {
			if err := p.Check(t.Context(), server.Listener.Addr().String(), s, time.Minute); err != nil {
				t.Fatal(err)
			}
		}
		if dials != c.want {
			t.Errorf("keep_alive %s: %d connections, want %d", name, dials, c.want)
		}
	}
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

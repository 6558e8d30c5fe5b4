package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/prometheus/client_golang/prometheus"

	"orch/scripts/testkit/testutil"
)

// These tests check on real connections that each pair of protocols feeds the rules of row_choice_test.go.

// sendInBackground starts a request that ends with the test at the latest.
func (c *optionClient) sendInBackground(t *testing.T, target string, body io.Reader) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, c.url+target, body)
	if err != nil {
		t.Fatal(err)
	}

	go func() {
		if resp, err := c.transport.RoundTrip(req); err == nil {
			resp.Body.Close()
		}
	}()
}

func (c *optionClient) firstRow() *upstream { return c.proxy.routing.Load().services["acts"].rows[0] }

func TestRequestIsLateFromItsLastByteToItsHeader(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		respond := make(chan struct{})
		row := pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			select {
			case <-respond:
			case <-r.Context().Done():
			}
		})
		c := pp.start(t, Config{lateAfter: time.Millisecond}, withoutBuffer(untimedTable(row)))
		u := c.firstRow()

		body, rest := io.Pipe()
		c.sendInBackground(t, "/upload", body)
		io.WriteString(rest, "start")
		c.sendInBackground(t, "/", nil)
		testutil.WaitFor(t, "both are in flight", func() bool { return u.inFlight() == 2 && u.lateRequests() > 0 })

		awaitSweep(t, c.proxy.Proxy, time.Millisecond)
		if late := u.lateRequests(); late != 1 {
			t.Errorf("%d requests are late during the upload, want 1", late)
		}

		rest.Close()
		testutil.WaitFor(t, "the upload is late too", func() bool { return u.lateRequests() == 2 })

		close(respond)
		testutil.WaitFor(t, "none is late", func() bool { return u.lateRequests() == 0 })
	})
}

func TestFailingRowIsSkippedAndCounted(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(
			pp.startRow(t, 1, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) }),
			pp.startRow(t, 2, func(http.ResponseWriter, *http.Request) {}))
		table.Services[0].HealthPath = ""
		registry := prometheus.NewRegistry()
		c := pp.start(t, Config{Registry: registry}, table)

		testutil.WaitFor(t, "a request passes over the row", func() bool {
			c.get(t, "/")
			return c.proxy.routing.Load().services["acts"].balancer.passedFailing.Load() > 0
		})

		awaitMetrics(t, registry, `orch_proxy_skipped{service="acts"} 1`,
			`orch_proxy_passed_over_total{reason="failing",service="acts"} 1`)
	})
}

func TestNoKeepAliveGivesEachRequestAConnection(t *testing.T) {
	forEachClientProtocol(t, func(t *testing.T, pp protocolPair) {
		table := withKeepAlive(untimedTable(startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, r.Close)
		})))
		var dials atomic.Int64
		dial := func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error) {
			dials.Add(1)
			return d.DialContext(ctx, network, addr)
		}
		c := pp.start(t, Config{Dial: dial}, table)
		c.get(t, "/")

		changed := table.Services[0]
		changed.NoKeepAlive = true
		c.proxy.SetTable(Table{Services: []Service{changed}})
		for range 3 {
			if resp, toldToClose := c.get(t, "/"); toldToClose != "true" || resp.Close {
				t.Errorf("close = %s for the container and %t for the client, want true and false",
					toldToClose, resp.Close)
			}
		}

		if n := dials.Load(); n != 4 {
			t.Errorf("%d connections for 4 requests, want 4", n)
		}
	})
}

func TestEventStreamsFreeTheirSlotsUpToALimit(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		ended, endStreams := context.WithCancel(t.Context())
		defer endStreams()
		row := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/events" {
				w.Header().Set("Content-Type", "Text/Event-Stream; charset=utf-8")
				http.NewResponseController(w).Flush()
				<-ended.Done()
			}
		})
		const maxStreams = 5
		c := pp.start(t, Config{MaxInFlight: 1, MaxConns: 2 * maxStreams, Hold: testTimeout}, untimedTable(row))
		want := func(target string, status int) {
			t.Helper()
			if resp := c.send(t, "GET", target, nil); resp.StatusCode != status {
				t.Fatalf("%s: status = %d, want %d", target, resp.StatusCode, status)
			}
		}

		for range maxStreams {
			want("/events", http.StatusOK)
		}
		if loads := c.proxy.InFlight(); len(loads) != 1 || loads[0].InFlight != maxStreams {
			t.Errorf("in flight = %+v, want a drain to wait for %d streams", loads, maxStreams)
		}

		want("/events", http.StatusServiceUnavailable)
		want("/", http.StatusOK)

		endStreams()
		awaitDrained(t, c.proxy, 1)
		want("/events", http.StatusOK)
	})
}

func TestWebSocketsFreeTheirSlots(t *testing.T) {
	const sockets = 3
	p := startWithConfig(t, Config{MaxInFlight: 1}, untimedTable(webSocketEchoRow(t, make(chan error, sockets))))

	for range sockets {
		c, _, err := websocket.Dial(t.Context(), p.url, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.CloseNow()
	}

	if loads := p.InFlight(); len(loads) != 1 || loads[0].InFlight != sockets {
		t.Errorf("in flight = %+v, want a drain to wait for %d WebSockets", loads, sockets)
	}
}

package proxy

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/scripts/testkit/testutil"
)

// dialAndGet opens a connection and completes one request on it.
func dialAndGet(t *testing.T, p *testProxy) (net.Conn, *http.Response) {
	t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(testTimeout))
	fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		t.Fatal(err)
	}
	return c, resp
}

// TestConnectionsAreBounded checks that a connection above MaxConns gets a 503, and that closing
// one frees a slot.
func TestConnectionsAreBounded(t *testing.T) {
	registry := prometheus.NewRegistry()
	p := startWithConfig(t, Config{MaxConns: 3, Registry: registry}, actsTable(1, startBackend(t, 1, nil)))
	var held []net.Conn
	for range 3 {
		c, resp := dialAndGet(t, p)
		if resp.StatusCode != 200 {
			t.Fatal(resp.Status)
		}
		held = append(held, c)
	}
	if _, resp := dialAndGet(t, p); resp.StatusCode != 503 || resp.Header.Get("Retry-After") == "" || !resp.Close {
		t.Errorf("fourth connection: response = %s %v, want 503 with Retry-After and close", resp.Status, resp.Header)
	}
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="connections"} 1`, `orch_proxy_connections 3`,
		`orch_proxy_limit{limit="connections"} 3`)
	held[0].Close()
	awaitMetrics(t, registry, `orch_proxy_connections 2`)
	if _, resp := dialAndGet(t, p); resp.StatusCode != 200 {
		t.Errorf("after closing one: status = %s, want 200", resp.Status)
	}
}

// TestInFlightRequestsAreBounded checks MaxInFlight and MaxQueue. A request beyond both gets a 503.
func TestInFlightRequestsAreBounded(t *testing.T) {
	forEachPlainPair(t, testInFlightRequestsAreBounded)
}

func testInFlightRequestsAreBounded(t *testing.T, pp protocolPair) {
	entered, release := make(chan struct{}, 16), make(chan struct{})
	row := pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		entered <- struct{}{}
		<-release
	})
	registry := prometheus.NewRegistry()
	table := untimedTable(row)
	p := startWithConfig(t, Config{MaxInFlight: 2, MaxQueue: 1, Hold: testTimeout, Registry: registry}, table)
	var wg sync.WaitGroup
	responses := make(chan int, 16)
	send := func() {
		wg.Go(func() {
			resp, err := pp.client(t).Get(p.url + "/")
			if err != nil {
				responses <- 0
				return
			}
			resp.Body.Close()
			responses <- resp.StatusCode
		})
	}
	send()
	send()
	await(t, entered, "the first request")
	await(t, entered, "the second request")
	send()
	awaitMetrics(t, registry, `orch_proxy_waiting{service="acts"} 1`, `orch_proxy_in_flight{generation="1",number="1",service="acts"} 2`)
	resp, body := pp.do(t, "GET", p.url+"/", "")
	if resp.StatusCode != 503 || resp.Header.Get("Retry-After") == "" || !strings.Contains(body, "busy") {
		t.Errorf("with a full queue: response = %s %s, want 503 with Retry-After", resp.Status, body)
	}
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="queue"} 1`)
	select {
	case <-entered:
		t.Error("the row got more than MaxInFlight requests")
	default:
	}
	close(release)
	wg.Wait()
	for range 3 {
		if code := <-responses; code != 200 {
			t.Errorf("in-flight or queued request: status = %d, want 200", code)
		}
	}
}

// TestIdleConnectionsTimeOut checks that they are closed without a response, and counted.
func TestIdleConnectionsTimeOut(t *testing.T) {
	registry := prometheus.NewRegistry()
	p := startWithConfig(t, Config{IdleTimeout: 200 * time.Millisecond, Registry: registry}, actsTable(1, startBackend(t, 1, nil)))
	c, resp := dialAndGet(t, p)
	io.Copy(io.Discard, resp.Body)
	if b, err := io.ReadAll(c); err != nil || len(b) > 0 {
		t.Errorf("unexpected data %q, %v", b, err)
	}
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="idle_time"} 1`, `orch_proxy_connections 0`)
}

func TestEmptyLinesDoNotKeepConnectionOpen(t *testing.T) {
	for name, pieces := range map[string][]string{"whole": {"\r\n"}, "in halves": {"\r", "\n"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startWithConfig(t, Config{
				IdleTimeout: 250 * time.Millisecond, HeaderTimeout: 250 * time.Millisecond,
			}, actsTable(1, startBackend(t, 1, nil)))
			c := dialProxy(t, p)
			tick := time.NewTicker(10 * time.Millisecond)
			defer tick.Stop()
			testutil.WaitFor(t, "the connection is accepted", func() bool { return p.metrics.conns.Load() > 0 })
			for n := 0; p.metrics.conns.Load() > 0; n++ {
				if _, err := io.WriteString(c, pieces[n%len(pieces)]); err != nil {
					break
				}
				if n > 500 {
					t.Fatal("the connection is still open")
				}
				<-tick.C
			}
		})
	}
}

// TestHandshakeTimesOut checks that HeaderTimeout applies to the TLS handshake.
func TestHandshakeTimesOut(t *testing.T) {
	registry := prometheus.NewRegistry()
	p, addr := startTLSWithConfig(t, Config{HeaderTimeout: 200 * time.Millisecond, Registry: registry}, actsTable(1, startBackend(t, 1, nil)))
	defer p.stop()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(testTimeout))
	if b, err := io.ReadAll(c); err != nil || len(b) > 0 {
		t.Errorf("unexpected data %q, %v", b, err)
	}
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="head_time"} 1`, `orch_proxy_connections 0`)
}

// TestBusyRowsAreCounted checks the metric for a request that times out waiting for capacity.
func TestBusyRowsAreCounted(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	registry := prometheus.NewRegistry()
	p := startWithConfig(t, Config{
		MaxInFlight: 1, Hold: 50 * time.Millisecond, Registry: registry,
	}, untimedTable(startBackend(t, 1, func(http.ResponseWriter, *http.Request) {
		entered <- struct{}{}
		<-release
	})))
	c := dialProxy(t, p)
	c.send(getRequest)
	await(t, entered, "the first request")
	if resp, body := doRequest(t, "GET", p.url+"/", ""); resp.StatusCode != 503 || !strings.Contains(body, "busy") {
		t.Errorf("unexpected response %s %s", resp.Status, body)
	}
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="in_flight"} 1`)
	close(release)
	c.readHeader()
}

// TestMinBodyRateIsEnforced checks that a body that never stalls but arrives too slowly gets a 408.
func TestMinBodyRateIsEnforced(t *testing.T) {
	registry := prometheus.NewRegistry()
	p := startWithConfig(t, Config{
		MinBodyRate: 1000, MinBodyAfter: 100 * time.Millisecond, Registry: registry,
	}, untimedTable(startBackend(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
	})))
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(testTimeout))
	fmt.Fprint(c, "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\n")
	stop := make(chan struct{})
	var trickling sync.WaitGroup
	trickling.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-stop:
				return
			case <-tick.C:
				if _, err := c.Write([]byte{'x'}); err != nil {
					return
				}
			}
		}
	})
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	close(stop)
	trickling.Wait()
	if err != nil || resp.StatusCode != 408 {
		t.Fatalf("unexpected response %v, %v", resp, err)
	}
	awaitMetrics(t, registry, `orch_proxy_limits_total{limit="body_time"} 1`)
}

// TestSlowClientsDoNotBlockOthers serves requests while a thousand clients trickle headers that
// never finish. The effect on latency is measured by make bench-proxy (load slow).
func TestSlowClientsDoNotBlockOthers(t *testing.T) {
	senders := 1000
	if raceDetector {
		senders = 300
	}
	p := startWithConfig(t, Config{HeaderTimeout: time.Hour}, actsTable(1, startBackend(t, 1, nil)))
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	for range senders {
		c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, c)
		fmt.Fprint(c, "GET / HTTP/1.1\r\n")
	}
	stop := make(chan struct{})
	var sending sync.WaitGroup
	sending.Go(func() {
		tick := time.NewTicker(10 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
				conns[i%senders].Write([]byte("X"))
			}
			if i%senders == 0 {
				select {
				case <-stop:
					return
				case <-tick.C:
				}
			}
		}
	})
	for range 500 {
		if resp, body := doRequest(t, "GET", p.url+"/", ""); resp.StatusCode != 200 {
			t.Errorf("response = %s %s, want 200", resp.Status, body)
		}
	}
	close(stop)
	sending.Wait()
	if open := p.metrics.conns.Load(); open < int64(senders) {
		t.Errorf("%d connections are open, want all %d slow clients", open, senders)
	}
}

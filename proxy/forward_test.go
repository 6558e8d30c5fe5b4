package proxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/net/http2"

	"orch/proxy/turns"
)

// rawStatusLine sends raw bytes and returns the response's status line.
func rawStatusLine(t *testing.T, p *testProxy, request string) string {
	t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(testTimeout))
	if _, err := io.WriteString(c, request); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		t.Fatalf("%q: %v", request, err)
	}
	return strings.TrimSpace(line)
}

// TestInternalPathsAreBlocked covers every spelling that a service might read as an internal path.
func TestInternalPathsAreBlocked(t *testing.T) { forEachPlainPair(t, testInternalPathsAreBlocked) }

func testInternalPathsAreBlocked(t *testing.T, pp protocolPair) {
	var reached atomic.Int64
	row := pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/health" {
			reached.Add(1)
		}
	})
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, row))
	for _, target := range []string{
		"/api/v1/_crash", "/api/v1/%5Fcrash", "/api/v1/%5fcrash", "/api/v1/%255Fcrash", "//api/v1/_crash", "/api//v1/_crash", "/./api/v1/_crash",
		"/x/../api/v1/_crash", "/api/x/../v1/_crash", "/api/v1;a=b/_crash", "/API/V1/_CRASH", "/api/v1/_crash/", "/api/v1/_crash?x", "/api/v1/./_crash",
		"/api/%2e/v1/_crash", "/api/x/%2e%2e/v1/_crash", "/api%2Fv1%2F_crash", "/api\\v1\\_crash", "http://h/api/v1/_crash",
		"/api/v1/_crash/..", "/api/v1/_crash/../photos", "/api/v1/_crash/%2e%2e", "/api/v1/_crash;/..;/x", "/api/v1/_crash%2F..", "/../api/v1/_crash",
	} {
		got := pp.rawStatus(t, p, "POST", target)
		if !slices.Contains([]string{"400", "403", "404", http2.ErrCodeProtocol.String()}, got) {
			t.Errorf("%s: status = %s, want a rejection", target, got)
		}
	}
	if n := reached.Load(); n > 0 {
		t.Errorf("%d requests reached the row, want none", n)
	}
	open := actsTable(2, row)
	open.Services[0].ExposeInternal = true
	p.SetTable(open)
	if got := pp.rawStatus(t, p, "POST", "/api/v1/_crash"); got != "200" {
		t.Errorf("with ExposeInternal: status = %s, want 200", got)
	}
}

func TestAmbiguousFramingIsRejected(t *testing.T) {
	forEachRowProtocol(t, testAmbiguousFramingIsRejected)
}

func testAmbiguousFramingIsRejected(t *testing.T, pp protocolPair) {
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, pp.startRows(t, 1)...))
	for name, c := range map[string]struct{ request, want string }{
		"both lengths":           {"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", " 400 "},
		"two lengths":            {"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\nContent-Length: 4\r\n\r\nabcd", " 400 "},
		"a signed length":        {"POST / HTTP/1.1\r\nHost: h\r\nContent-Length: +3\r\n\r\nabc", " 400 "},
		"an odd encoding":        {"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", " 400 "},
		"no host":                {"GET / HTTP/1.1\r\n\r\n", " 400 "},
		"space before the colon": {"GET / HTTP/1.1\r\nHost : h\r\n\r\n", " 400 "},
		"connection drops":       {"GET / HTTP/1.1\r\nHost: h\r\nConnection: close, content-length\r\n\r\n", " 400 "},
		"body too large":         {"POST / HTTP/1.1\r\nHost: h\r\nConnection: close\r\nContent-Length: 2000000\r\n\r\n", " 413 "},
		"header too large":       {"GET / HTTP/1.1\r\nHost: h\r\nX: " + strings.Repeat("x", 80<<10) + "\r\n\r\n", " 431 "},
		"extension method":       {"BREW / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n", " 200 "},
	} {
		if got := rawStatusLine(t, p, c.request); !strings.Contains(got, c.want) {
			t.Errorf("%s: %s, want%s", name, got, c.want)
		}
	}
}

// TestBadBodyIsTheClientsFault checks that the client gets a 400 and no row is suspected.
func TestBadBodyIsTheClientsFault(t *testing.T) { forEachRowProtocol(t, testBadBodyIsTheClientsFault) }

func testBadBodyIsTheClientsFault(t *testing.T, pp protocolPair) {
	p := startProxy(t, "n1", &turnCounter{},
		actsTable(1, pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) })))
	got := rawStatusLine(t, p, "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\nZZ\r\n")
	if !strings.Contains(got, " 400 ") {
		t.Errorf("status line = %s, want 400", got)
	}
	if n := p.suspected.count(); n > 0 {
		t.Errorf("suspected = %v, want none", p.suspected.rows)
	}
}

func TestAddressChangeKeepsInFlightCount(t *testing.T) {
	forEachPlainPair(t, testAddressChangeKeepsInFlightCount)
}

func testAddressChangeKeepsInFlightCount(t *testing.T, pp protocolPair) {
	entered, release := make(chan struct{}), make(chan struct{})
	old := pp.startRow(t, 1, func(http.ResponseWriter, *http.Request) { close(entered); <-release })
	next := pp.startRow(t, 1, nil)
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, old))
	done := make(chan error, 1)
	go func() {
		resp, err := pp.client(t).Get(p.url + "/")
		if err == nil {
			resp.Body.Close()
		}
		done <- err
	}()
	<-entered
	p.SetTable(actsTable(2, next))
	if l := p.InFlight(); len(l) != 1 || l[0].InFlight != 1 {
		t.Errorf("in flight %+v, want the one at the old address", l)
	}
	close(release)
	if err := <-done; err != nil {
		t.Error(err)
	}
	pp.client(t).CloseIdleConnections()
}

// TestHeaders checks that hop-by-hop headers are removed, and that forwarding headers from an
// untrusted client are replaced.
func TestHeaders(t *testing.T) { forEachPlainPair(t, testHeaders) }

func testHeaders(t *testing.T, pp protocolPair) {
	seen := make(chan http.Header, 1)
	hosts := make(chan string, 1)
	row := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
		seen <- r.Header.Clone()
		hosts <- r.Host
		if !pp.rowHTTP2 {
			w.Header().Set("Connection", "X-Hop")
			w.Header().Set("X-Hop", "1")
		}
		w.Header().Set("X-Orch-Turn", "forged")
	})
	// In its response to "Connection: close", net/http would replace the row's Connection field.
	p := startProxy(t, "n1", &turnCounter{}, withKeepAlive(actsTable(1, row)))
	req, err := http.NewRequest("GET", p.url+"/", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = "acts.example"
	for k, v := range map[string]string{"X-Forwarded-For": "6.6.6.6", "Forwarded": "for=6.6.6.6", "Connection": "X-Mine", "X-Mine": "1", "Keep-Alive": "1", "X-Kept": "1", "Upgrade": "h2c",
		"HTTP2-Settings": "AAMAAABkAAQAAP__", "X-Real-IP": "6.6.6.6", "X-Forwarded-Port": "443", "X_Forwarded_For": "6.6.6.6", "X-Original-URL": "/api/v1/_crash", "Proxy": "http://evil/", "X-Orch-Node": "n9"} {
		req.Header.Set(k, v)
	}
	if pp.clientHTTP2 { // which cannot name hop-by-hop fields
		for _, name := range []string{"Connection", "X-Mine", "Upgrade"} {
			req.Header.Del(name)
		}
	}
	resp, err := pp.client(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	t.Cleanup(pp.client(t).CloseIdleConnections)
	h := <-seen
	if host := <-hosts; host != "acts.example" || h.Get("X-Forwarded-Host") != "acts.example" {
		t.Errorf("host %q, forwarded %q", host, h.Get("X-Forwarded-Host"))
	}
	if h.Get("X-Forwarded-For") != "127.0.0.1" || h.Get("X-Forwarded-Proto") != "http" || h.Get("X-Kept") != "1" {
		t.Errorf("forwarded headers = %v, want the proxy's own values and X-Kept", h)
	}
	if got := h.Values("X-Real-Ip"); len(got) != 1 || got[0] != "127.0.0.1" {
		t.Errorf("X-Real-IP = %q, want only the client's address", got)
	}
	if got := h.Get("Forwarded"); got != `for=127.0.0.1;host="acts.example";proto=http` {
		t.Errorf("Forwarded: %s", got)
	}
	for _, gone := range []string{
		"X-Mine", "Keep-Alive", "Upgrade", "Http2-Settings", "Via", "X-Forwarded-Port", "X_forwarded_for",
		"X-Original-Url", "Proxy", "X-Orch-Node",
	} {
		if h.Get(gone) != "" {
			t.Errorf("%s reached the row", gone)
		}
	}
	if resp.Header.Get("X-Hop") != "" || !strings.HasSuffix(resp.Header.Get("X-Orch-Turn"), "leased") ||
		resp.Header.Get("X-Orch-Container") != "acts/1" {
		t.Errorf("response headers = %v, want the proxy's debug headers and no X-Hop", resp.Header)
	}
}

// TestLongestPrefixWins checks that prefixes are compared across services and only match whole
// segments.
func TestLongestPrefixWins(t *testing.T) { forEachPlainPair(t, testLongestPrefixWins) }

func testLongestPrefixWins(t *testing.T, pp protocolPair) {
	table := actsTable(1, pp.startRow(t, 1, nil))
	users := table.Services[0]
	users.Name, users.Routes, users.Rows = "users", []string{"/api/v1/users"}, []Row{pp.startRow(t, 2, nil)}
	table.Services = append(table.Services, users)
	p := startProxy(t, "n1", &turnCounter{}, table)
	for path, want := range map[string]string{"/": "1", "/api/v1/users": "2", "/api/v1/users/x": "2", "/api/v1/usersx": "1"} {
		if _, got := pp.do(t, "GET", p.url+path, ""); got != want {
			t.Errorf("%s went to %s, want %s", path, got, want)
		}
	}
}

// TestStreamsBothWays checks that data arrives in both directions before either body ends.
func TestStreamsBothWays(t *testing.T) { forEachPlainPair(t, testStreamsBothWays) }

func testStreamsBothWays(t *testing.T, pp protocolPair) {
	row := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
		http.NewResponseController(w).EnableFullDuplex()
		lines := bufio.NewScanner(r.Body)
		for lines.Scan() {
			fmt.Fprintf(w, "echo %s\n", lines.Text())
			http.NewResponseController(w).Flush()
		}
	})
	p := startProxy(t, "n1", &turnCounter{}, withoutBuffer(actsTable(1, row)))
	r, w := io.Pipe()
	req, err := http.NewRequest("POST", p.url+"/", r)
	if err != nil {
		t.Fatal(err)
	}
	go io.WriteString(w, "one\n")
	resp, err := pp.client(t).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	t.Cleanup(pp.client(t).CloseIdleConnections)
	responses := bufio.NewReader(resp.Body)
	for i, msg := range []string{"one", "two", "three"} {
		if i > 0 {
			io.WriteString(w, msg+"\n")
		}
		if line, err := responses.ReadString('\n'); err != nil || line != "echo "+msg+"\n" {
			t.Fatalf("unexpected data %q, %v", line, err)
		}
	}
	w.Close()
}

func TestWebSocket(t *testing.T) {
	row := startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		c, err := websocket.Accept(w, r, nil)
		if err != nil {
			return
		}
		defer c.CloseNow()
		kind, b, err := c.Read(r.Context())
		if err == nil {
			c.Write(r.Context(), kind, append([]byte("echo "), b...))
			c.Close(websocket.StatusNormalClosure, "")
		}
	})
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, row))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c, _, err := websocket.Dial(ctx, strings.Replace(p.url, "http", "ws", 1)+"/ws", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.CloseNow()
	if err := c.Write(ctx, websocket.MessageText, []byte("hello")); err != nil {
		t.Fatal(err)
	}
	if load := p.InFlight(); len(load) != 1 || load[0].InFlight != 1 {
		t.Errorf("in flight = %+v, want one request", load)
	}
	if _, b, err := c.Read(ctx); err != nil || string(b) != "echo hello" {
		t.Errorf("unexpected data %q, %v", b, err)
	}
}

// TestRowReturnsToRotation checks that a row that left the rotation with a request in flight gets
// turns again in the same generation.
func TestRowReturnsToRotation(t *testing.T) { forEachPlainPair(t, testRowReturnsToRotation) }

func testRowReturnsToRotation(t *testing.T, pp protocolPair) {
	entered, release := make(chan struct{}), make(chan struct{})
	row := pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			close(entered)
			<-release
		}
	})
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, row))
	done := make(chan error, 1)
	go func() {
		resp, err := pp.client(t).Get(p.url + "/slow")
		if err == nil {
			resp.Body.Close()
		}
		done <- err
	}()
	<-entered
	p.SetTable(actsTable(2))
	p.SetTable(actsTable(3, row))
	if resp, body := pp.do(t, "GET", p.url+"/", ""); resp.StatusCode != 200 {
		t.Errorf("response = %s %s, want 200", resp.Status, body)
	}
	close(release)
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// TestRunDrains checks that shutdown completes in-flight requests and stops accepting.
func TestRunDrains(t *testing.T) { forEachPlainPair(t, testRunDrains) }

func testRunDrains(t *testing.T, pp protocolPair) {
	entered, release := make(chan struct{}), make(chan struct{})
	p := startProxy(t, "n1", &turnCounter{},
		actsTable(1, pp.startRow(t, 1, func(http.ResponseWriter, *http.Request) { close(entered); <-release })))
	done := make(chan error, 1)
	go func() {
		resp, err := pp.client(t).Get(p.url + "/")
		if err == nil {
			resp.Body.Close()
		}
		done <- err
	}()
	<-entered
	stopped := make(chan struct{})
	go func() { p.stop(); close(stopped) }()
	deadline := time.Now().Add(testTimeout)
	for {
		c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			break
		}
		c.Close()
		if time.Now().After(deadline) {
			t.Fatal("the proxy still accepts connections")
		}
	}
	close(release)
	if err := <-done; err != nil {
		t.Errorf("the request in flight: %v", err)
	}
	<-stopped
	pp.client(t).CloseIdleConnections()
}

// newThreeRowService returns a service with three rows.
func newThreeRowService() *service {
	s := &service{}
	for i := range 3 {
		s.rows = append(s.rows, &upstream{Row: Row{Number: i + 1}, limit: 1024})
	}
	return s
}

// runAllocator returns an allocator that takes long leases until the test ends.
func runAllocator(t testing.TB) *turns.Allocator {
	allocator := turns.NewAllocator(turns.Config{
		Service: "acts", Node: "n1", Counter: nodeTurns{&turnCounter{}, "n1"}, Seq: new(atomic.Uint64),
	})
	allocator.SetBatched(true)

	var running sync.WaitGroup
	running.Go(func() { allocator.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return allocator
}

// BenchmarkPick measures taking a turn, and claiming and releasing a row.
func BenchmarkPick(b *testing.B) {
	s := newThreeRowService()
	s.turns = runAllocator(b)
	ctx := b.Context()

	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			turn, _ := s.turns.Take(ctx, turns.LeasedMode)
			s.pick(turn, nil, "", unlimited).release()
		}
	})
}

// A guessed type would turn a file that a user has uploaded into a page.
func TestResponseWithoutATypeGetsNone(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		const page = "<html><script>alert(1)</script></html>"
		table := untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/hinted" {
				w.WriteHeader(http.StatusEarlyHints)
			}
			w.Header()["Content-Type"] = nil
			w.Header().Set("X-Content-Type-Options", "nosniff")
			io.WriteString(w, page)
		}))
		c := pp.start(t, Config{}, table)

		for range 20 { // net/http guesses only if the body overtakes the flush of the header
			for _, path := range []string{"/file", "/hinted"} {
				resp, body := c.get(t, path)
				if got := resp.Header["Content-Type"]; got != nil || body != page {
					t.Fatalf("%s: type %q and body %q, want no type and the container's body", path, got, body)
				}
			}
		}
	})
}

package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"path"
	"strings"
	"testing"

	"orch/proxy/http1"
	"orch/scripts/testkit/testutil"
)

// FuzzIsInternalPath checks that a path is internal if any interpretation of it is.
func FuzzIsInternalPath(f *testing.F) {
	for _, s := range []string{
		"/api/v1/_crash", "/%61pi/x/../v1//_CRASH;x", "/..", "", "/%2525", "/api/v1/_crash/..",
		"/api/v1/_x/../../v1/photos", "\\api\\v1\\_crash",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, p string) {
		readings := []string{p}
		for q := http1.PercentDecode(p); q != readings[len(readings)-1]; q = http1.PercentDecode(q) {
			readings = append(readings, q)
		}
		for _, q := range readings {
			for _, r := range []string{q, path.Clean("/" + q), path.Clean("/" + strings.ReplaceAll(q, "\\", "/"))} {
				if len(r) >= len(internalPrefix) && strings.EqualFold(r[:len(internalPrefix)], internalPrefix) && !isInternalPath(p) {
					t.Errorf("%q is not treated as internal, but may be read as %q", p, r)
				}
			}
		}
	})
}

func TestOrdinaryPathsAreNotInternal(t *testing.T) {
	for _, p := range []string{
		"/", "/api/v1/photos", "/api/v1", "/api/v1/", "/api/v1/x_y", "/api/v2/_x", "/_x", "/api/v1/a%20b",
		"/api/v1/caf\u00e9", "/x/api/v1/_x", "/api/v1/../_x",
	} {
		if isInternalPath(p) {
			t.Errorf("isInternalPath(%q) = true, want false", p)
		}
	}
}

func BenchmarkIsInternalPath(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		isInternalPath("/api/v1/categories/animals/acts")
	}
}

// TestAliveEndpoint checks that the node reports itself alive, regardless of its services.
func TestAliveEndpoint(t *testing.T) { forEachClientProtocol(t, testAliveEndpoint) }

func testAliveEndpoint(t *testing.T, pp protocolPair) {
	p := startWithConfig(t, Config{}, Table{})
	send := func(table Table, path string, want int) {
		t.Helper()
		p.SetTable(table)
		if resp, body := pp.do(t, "GET", p.url+path, ""); resp.StatusCode != want || (want == 200 && body != "") {
			t.Errorf("%s: %d %q, want %d", path, resp.StatusCode, body, want)
		}
	}
	send(Table{}, alivePath, 200)
	send(actsTable(2, Row{Number: 1, Generation: 1, Addr: "127.0.0.1:1"}), alivePath, 200)
	send(Table{Unavailable: true}, alivePath, 503)
	send(Table{Unavailable: true}, "/photos", 503)
	send(Table{}, "/photos", 404)
	send(Table{}, "/%2d/%61live", 200)
	send(Table{}, alivePath+"/", 404)
}

func TestAliveEndpointFailsDuringShutdown(t *testing.T) {
	p := startWithConfig(t, Config{}, Table{})
	conn, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	io.WriteString(conn, "GET "+alivePath+" HTTP/1.1\r\nHost: h\r\n\r\nGET "+alivePath) // the second request is incomplete
	in := bufio.NewReader(conn)
	if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != 200 {
		t.Fatalf("before shutdown: response = %v, %v, want 200", resp, err)
	}
	stopped := make(chan struct{})
	go func() { p.stop(); close(stopped) }()
	testutil.WaitFor(t, "shutdown starts", p.clients.stopping.Load)
	io.WriteString(conn, " HTTP/1.1\r\nHost: h\r\n\r\n")
	if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != 503 || !resp.Close {
		t.Errorf("during shutdown: response = %v, %v, want 503 and close", resp, err)
	}
	<-stopped
}

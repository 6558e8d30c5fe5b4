package proxy

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// TestAliveEndpoint checks on both paths that the node reports itself alive, regardless of its
// services, until it shuts down.
func TestAliveEndpoint(t *testing.T) {
	for _, netHTTP := range []bool{false, true} {
		p := startProxyWith(t, Config{Node: "n1", NetHTTP: netHTTP}, &turnCounter{}, Table{})
		send := func(table Table, path string, want int) {
			t.Helper()
			p.SetTable(table)
			resp, err := http.Get(p.url + path)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if b, err := io.ReadAll(resp.Body); resp.StatusCode != want || err != nil || want == 200 && len(b) > 0 {
				t.Errorf("net/http %v, %s: %d %q, %v, want %d", netHTTP, path, resp.StatusCode, b, err, want)
			}
		}
		send(Table{}, alivePath, 200)
		send(actsTable(2, Row{Number: 1, Generation: 1, Addr: "127.0.0.1:1"}), alivePath, 200)
		send(Table{Unavailable: true}, alivePath, 503)
		send(Table{Unavailable: true}, "/photos", 503)
		send(Table{}, "/photos", 404)
		send(Table{}, "/%2d/%61live", 200)
		send(Table{}, alivePath+"/", 404)
		if netHTTP { // net/http closes waiting connections at shutdown, even in the middle of a header
			continue
		}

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
}

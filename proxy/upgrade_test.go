package proxy

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

// switchingBackend switches to the requested protocol, or to the one in the query, and then echoes.
func switchingBackend(t *testing.T) Row {
	return startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		protocol := r.Header.Get("Upgrade")
		if protocol == "" {
			return
		}
		if r.URL.RawQuery != "" {
			protocol = r.URL.RawQuery
		}
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: "+protocol+"\r\n\r\n")
		io.Copy(conn, buffered.Reader)
	})
}

func TestUpgradeToOtherProtocols(t *testing.T) {
	onBothPaths(t, func(t *testing.T, via requestPath) {
		p := via.startWithConfig(t, Config{}, untimedTable(switchingBackend(t)))
		for _, c := range []struct{ request, protocol, status string }{
			{"POST /ts2021", "tailscale-control-protocol", "101"},
			{"GET /derp", "DERP", "101"},
			{"GET /", "irc/6.9", "101"},
			{"GET /?h2c", "DERP", "502"},
			{"POST /api/v1/_crash", "DERP", "403"},
			{"DELETE /", "DERP", "200"},
			{"GET /", "h2c", "200"},
			{"POST /", "H2C-14", "200"},
			{"GET /", "HTTP/2.0", "200"},
			{"GET /", "TLS/1.2", "200"},
			{"GET /", "SPDY/3.1", "200"},
			{"GET /", "DERP, h2c", "200"},
			{"GET /", "DERP/1,h2c", "200"},
			{"GET /", "DERP h2c", "200"},
		} {
			conn := dialProxy(t, p)
			conn.send(c.request + " HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\nConnection: upgrade\r\nUpgrade: " + c.protocol + "\r\n\r\n")
			header := conn.readHeader()
			if !strings.HasPrefix(header, "HTTP/1.1 "+c.status) {
				t.Errorf("%s with Upgrade: %s: response = %q, want status %s", c.request, c.protocol, header, c.status)
			} else if c.status == "101" {
				conn.send("ping")
				if !strings.Contains(header, "Upgrade: "+c.protocol+"\r\n") || !conn.expect("ping") {
					t.Errorf("%s: no tunnel after %q", c.protocol, header)
				}
			}
			conn.Close()
		}
	})
}

func FuzzUpgradeAllowed(f *testing.F) {
	for _, seed := range []string{"DERP", "a/1", "a, h2c", "a/1;h2c", "H2C", "/", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, protocol string) {
		if upgradeAllowed("GET", protocol) &&
			(protocol == "" || strings.ContainsAny(protocol, ",; \t\r\n\"") || strings.HasPrefix(strings.ToLower(protocol), "h2")) {
			t.Errorf("Upgrade: %q is allowed", protocol)
		}
	})
}

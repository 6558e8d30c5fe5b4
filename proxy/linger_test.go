package proxy

import (
	"io"
	"strings"
	"testing"

	"orch/scripts/local"
)

// TestLingeringCloseIsBounded: who never closes a connection that has been refused, or goes on
// to send, does not keep it.
func TestLingeringCloseIsBounded(t *testing.T) {
	const buffers = 16 << 20 // bytes that the kernel may hold between the two
	for name, more := range map[string]func(*scriptedConn) int{
		"silent": func(c *scriptedConn) int { return 0 },
		"sending": func(c *scriptedConn) int {
			for n, data := 0, randomBytes(32<<10); ; {
				m, err := c.Write(data)
				if n += m; err != nil {
					return n
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := startProxy(t, "n1", &turnCounter{}, actsTable(1, startBackend(t, 1, nil)))
			c := dialProxy(t, p)
			c.send("GET / HTTP/9.9\r\n\r\n")
			if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 505 ") {
				t.Fatalf("%q", header)
			}
			io.Copy(io.Discard, c.in) // to the end of the proxy's side
			if n := more(c); n > lingerBytes+buffers {
				t.Errorf("%d bytes more were taken", n)
			}
			local.Until(t, "the connection ends", func() bool { return p.metrics.conns.Load() == 0 })
		})
	}
}

package proxy

import (
	"io"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// TestLingeringCloseIsBounded checks that a rejected client cannot keep its connection by never
// closing it or by sending more.
func TestLingeringCloseIsBounded(t *testing.T) {
	const buffers = 16 << 20 // what the kernel may buffer between the two ends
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
				t.Fatalf("unexpected response header %q", header)
			}
			io.Copy(io.Discard, c.in) // until the proxy half-closes
			if n := more(c); n > lingerBytes+buffers {
				t.Errorf("the proxy accepted %d more bytes, want about lingerBytes", n)
			}
			testutil.WaitFor(t, "the connection closes", func() bool { return p.metrics.conns.Load() == 0 })
		})
	}
}

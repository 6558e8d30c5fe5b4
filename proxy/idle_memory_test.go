package proxy

import (
	"bytes"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// TestIdleConnectionsStayUnderMemoryLimit checks that a thousand idle keep-alive connections use
// only a few KiB each.
func TestIdleConnectionsStayUnderMemoryLimit(t *testing.T) {
	const limit = 6 << 10 // bytes per connection, including both ends and the netpoller
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, fixedResponseRow(t, 1)))
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // sync.Pool keeps its contents for one more cycle
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	var conns []net.Conn
	defer func() {
		for _, c := range conns {
			c.Close()
		}
	}()
	before := heap()
	buf := make([]byte, 4<<10)
	for range 1000 {
		c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, c)
		c.SetDeadline(time.Now().Add(testTimeout))
		io.WriteString(c, getRequest)
		for n := 0; !bytes.HasSuffix(buf[:n], []byte("hello")); {
			m, err := c.Read(buf[n:])
			if err != nil {
				t.Fatal(err)
			}
			n += m
		}
	}
	testutil.WaitFor(t, "all buffers are released", func() bool { return heap() < before+uint64(len(conns))*limit })
}

package proxy

import (
	"bytes"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"

	"orch/proxy/turns"
	"orch/scripts/testkit/testutil"
)

// fixedResponseRow sends the same response to every request, without allocating.
func fixedResponseRow(t testing.TB, number int) Row {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	resp := []byte("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 5\r\n\r\nhello")
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { c.Close() })
			go func() {
				buf := make([]byte, 4<<10)
				for {
					n, err := c.Read(buf)
					if err != nil {
						return
					}
					if bytes.HasSuffix(buf[:n], []byte("\r\n\r\n")) {
						if _, err := c.Write(resp); err != nil {
							return
						}
					}
				}
			}()
		}
	}()
	return Row{Number: number, Generation: 1, Addr: l.Addr().String(), Direct: true}
}

// requestRepeater returns a function that sends request on one connection and reads the responses,
// without allocating.
func requestRepeater(t testing.TB, p *testProxy, request string) (roundTrip func()) {
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	sent, responses := []byte(request), strings.Count(request, " HTTP/1.1\r\n")
	buf := make([]byte, 4<<10)
	return func() {
		if _, err := c.Write(sent); err != nil {
			t.Fatal(err)
		}
		for n := 0; bytes.Count(buf[:n], []byte("hello")) < responses; {
			m, err := c.Read(buf[n:])
			if err != nil && err != io.EOF || m == 0 {
				t.Fatalf("unexpected data %q, %v", buf[:n], err)
			}
			n += m
		}
	}
}

// TestRequestAllocatesNothing measures the whole request path in steady state. The only allocations
// left are the refiller's: one lease per 50 ms, regardless of the request rate.
func TestRequestAllocatesNothing(t *testing.T) {
	testutil.WithoutRace(t) // the race detector allocates
	for name, request := range map[string]string{
		"GET":        "GET /api/v1/photos HTTP/1.1\r\nHost: h\r\nUser-Agent: bench\r\nAccept: */*\r\nCookie: a=b\r\n\r\n",
		"small POST": "POST /api/v1/acts HTTP/1.1\r\nHost: h\r\nContent-Type: application/json\r\nContent-Length: 4\r\n\r\n\r\n\r\n",
		"pipelined":  "GET /a HTTP/1.1\r\nHost: h\r\n\r\nGET /b HTTP/1.1\r\nHost: h\r\n\r\n",
		"asset":      "GET /assets/App.JS HTTP/1.1\r\nHost: h\r\n\r\n",
	} {
		table := actsTable(1, fixedResponseRow(t, 1), fixedResponseRow(t, 2), fixedResponseRow(t, 3))
		p := startProxy(t, "n1", &turnCounter{}, withKeepAlive(table)) // whatever rate this machine reaches
		roundTrip := requestRepeater(t, p, request)
		for range 2000 {
			roundTrip()
		}
		if n := allocsPerRun(20_000, roundTrip); n > 0.05 {
			t.Errorf("%s: %v allocations per request, want none", name, n)
		}
		p.stop()
	}
}

// allocsPerRun is like testing.AllocsPerRun, but does not round down.
func allocsPerRun(runs int, f func()) float64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range runs {
		f()
	}
	runtime.ReadMemStats(&after)
	return float64(after.Mallocs-before.Mallocs) / float64(runs)
}

// TestPickAllocatesNothing includes the case in which the first choice is draining.
func TestPickAllocatesNothing(t *testing.T) {
	testutil.WithoutRace(t) // the race detector allocates
	s := newThreeRowService()
	s.turns = runAllocator(t)
	s.rows[1].drain()
	if n := allocsPerRun(100_000, func() {
		turn, _ := s.turns.Take(t.Context(), turns.LeasedMode)
		s.pick(turn, nil, "", unlimited).release()
	}); n > 0.01 {
		t.Errorf("%v allocations per pick, want none", n)
	}
}

// BenchmarkRequest measures a whole request over loopback, with the client, proxy and row in this
// process.
func BenchmarkRequest(b *testing.B) {
	table := actsTable(1, fixedResponseRow(b, 1), fixedResponseRow(b, 2), fixedResponseRow(b, 3))
	p := startProxy(b, "n1", &turnCounter{}, withKeepAlive(table))
	roundTrip := requestRepeater(b, p, "GET /api/v1/photos HTTP/1.1\r\nHost: h\r\nUser-Agent: bench\r\nAccept: */*\r\nCookie: a=b\r\n\r\n")
	for range 100 {
		roundTrip()
	}
	b.ReportAllocs()
	for b.Loop() {
		roundTrip()
	}
}

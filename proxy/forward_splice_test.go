package proxy

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// fixedLengthRow returns a row that responds with body, or echoes a POST, and always sets
// Content-Length.
func fixedLengthRow(t *testing.T, body []byte) Row {
	return startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		out := body
		if r.Method == http.MethodPost {
			var err error
			if out, err = io.ReadAll(r.Body); err != nil {
				return // the request was aborted
			}
		}
		w.Header().Set("Content-Length", fmt.Sprint(len(out)))
		w.Write(out)
	})
}

// pooledPipes returns the number of pooled pipes and checks that each is empty.
func pooledPipes(t *testing.T, p *testProxy) int {
	t.Helper()
	p.pipes.mu.Lock()
	defer p.pipes.mu.Unlock()
	for _, s := range p.pipes.free {
		if n, err := unix.IoctlGetInt(s.r, unix.TIOCINQ); err != nil || n != 0 || s.buffered != 0 || s.faulty {
			t.Errorf("a pooled pipe holds %d bytes, with buffered = %d and faulty = %t: %v", n, s.buffered, s.faulty, err)
		}
	}
	return len(p.pipes.free)
}

// TestLargeBodiesAreSpliced checks that both directions use a pipe, which is then pooled.
func TestLargeBodiesAreSpliced(t *testing.T) {
	for _, method := range []string{"GET", "POST"} {
		p := startProxy(t, "n1", &turnCounter{}, withoutBuffer(actsTable(1, fixedLengthRow(t, randomBytes(512<<10)))))
		sent := ""
		if method == "POST" {
			sent = string(randomBytes(512 << 10))
		}
		if resp, body := doRequest(t, method, p.url+"/x", sent); resp.StatusCode != 200 || body != string(randomBytes(512<<10)) {
			t.Errorf("%s: %s, %d bytes", method, resp.Status, len(body))
		}
		testutil.WaitFor(t, method+": a pipe was used", func() bool { return pooledPipes(t, p) > 0 })
		p.stop()
	}
}

// TestAbortedSplicesLeaveNoDataInPipes aborts bodies from either side. No data may remain in a
// pooled pipe, and later large bodies must arrive intact.
func TestAbortedSplicesLeaveNoDataInPipes(t *testing.T) {
	body := randomBytes(700_000)
	table := withoutBuffer(actsTable(1, fixedLengthRow(t, body)))
	cut := scriptedRow(t, 1, func(c *scriptedConn) { // sends half a response and resets
		if c.readHeader() != "" {
			c.send("HTTP/1.1 200 OK\r\nContent-Length: 700000\r\n\r\n")
			c.Write(body[:300_000])
			c.SetLinger(0)
		}
	})
	table.Services = append(table.Services, table.Services[0])
	table.Services[1].Name, table.Services[1].Routes, table.Services[1].Rows = "cut", []string{"/cut"}, []Row{cut}
	p := startProxy(t, "n1", &turnCounter{}, table)
	for range 5 {
		c := dialProxy(t, p)
		c.send("POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 900000\r\n\r\n")
		c.Write(body[:200_000])
		c.SetLinger(0)
		c.Close()
		c = dialProxy(t, p)
		c.send("GET /cut HTTP/1.1\r\nHost: h\r\n\r\n")
		if got, err := io.ReadAll(c.in); err == nil && len(got) > 700_000 {
			t.Errorf("read %d bytes of a truncated response without an error", len(got))
		}
		for range 3 {
			if resp, got := doRequest(t, "GET", p.url+"/x", ""); resp.StatusCode != 200 || got != string(body) {
				t.Fatalf("GET: status = %s with %d bytes, want 200 with the %d original bytes", resp.Status, len(got), len(body))
			}
			if resp, got := doRequest(t, "POST", p.url+"/x", string(body)); resp.StatusCode != 200 || got != string(body) {
				t.Fatalf("POST: status = %s with %d bytes, want 200 with the %d original bytes", resp.Status, len(got), len(body))
			}
		}
	}
	p.stop()
	pooledPipes(t, p)
}

// TestFailedSplicePipeIsDiscarded also checks that an error does not change the pipe's byte count.
func TestFailedSplicePipeIsDiscarded(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	client.(*net.TCPConn).SetLinger(0)
	client.Close()
	s := newSplicePipe()
	if n, err := s.fillFrom(rawSocket(server), 1<<20); n != 0 || err == nil || s.buffered != 0 {
		t.Errorf("fillFrom = %d, %v with %d buffered, want an error and an empty pipe", n, err, s.buffered)
	}
	var pool pipePool
	pool.put(s)
	if len(pool.free) != 0 {
		t.Error("the faulty pipe was pooled")
	}
}

// TestSplicedBodyThenRequest checks that pipelined requests and responses stay intact after a
// spliced body.
func TestSplicedBodyThenRequest(t *testing.T) {
	body := randomBytes(100_000)
	p := startProxy(t, "n1", &turnCounter{}, withoutBuffer(withKeepAlive(actsTable(1, fixedLengthRow(t, body)))))
	c := dialProxy(t, p)
	var sent bytes.Buffer
	for range 20 {
		fmt.Fprintf(&sent, "POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		sent.WriteString("GET /x HTTP/1.1\r\nHost: h\r\n\r\n")
	}
	go c.Write(sent.Bytes())
	for i := range 40 {
		if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 OK\r\n") {
			t.Fatalf("response %d: %q", i, header)
		}
		got := make([]byte, len(body))
		if _, err := io.ReadFull(c.in, got); err != nil || !bytes.Equal(got, body) {
			t.Fatalf("response %d has the wrong body: %v", i, err)
		}
	}
}

func TestUnusedPipesAreClosed(t *testing.T) {
	var p pipePool
	defer p.close()
	for _, s := range []*splicePipe{p.get(), p.get(), p.get()} {
		p.put(s)
	}
	for i, want := range []int{3, 3, 1, 1, 1} {
		p.put(p.get())
		if p.trim(pipeIdleMillis + int64(i)*pipeIdleMillis/2); len(p.free) != want {
			t.Fatalf("trim %d left %d pipes, want %d", i, len(p.free), want)
		}
	}
	if p.trim(4 * pipeIdleMillis); len(p.free) != 0 {
		t.Errorf("%d pipes left when idle, want none", len(p.free))
	}
}

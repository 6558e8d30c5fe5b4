package proxy

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"orch/scripts/local"

	"golang.org/x/sys/unix"
)

// fixedLengthRow is a row that answers with body, whose length it gives, or with what it was sent.
func fixedLengthRow(t *testing.T, body []byte) Row {
	return startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		out := body
		if r.Method == http.MethodPost {
			var err error
			if out, err = io.ReadAll(r.Body); err != nil {
				return // it was cut off
			}
		}
		w.Header().Set("Content-Length", fmt.Sprint(len(out)))
		w.Write(out)
	})
}

// pooledPipes is how many pipes wait for the next body, each of them empty.
func pooledPipes(t *testing.T, p *testProxy) int {
	t.Helper()
	p.pipes.mu.Lock()
	defer p.pipes.mu.Unlock()
	for _, s := range p.pipes.free {
		if n, err := unix.IoctlGetInt(s.r, unix.TIOCINQ); err != nil || n != 0 || s.buffered != 0 || s.faulty {
			t.Errorf("a pipe is kept that holds %d bytes, by its own count %d (faulty: %t), %v", n, s.buffered, s.faulty, err)
		}
	}
	return len(p.pipes.free)
}

// TestLargeBodiesAreSpliced: they go through a pipe, both ways, which is kept for the next.
func TestLargeBodiesAreSpliced(t *testing.T) {
	for _, method := range []string{"GET", "POST"} {
		p := startProxy(t, "n1", &turnCounter{}, actsTable(1, fixedLengthRow(t, randomBytes(512<<10))))
		sent := ""
		if method == "POST" {
			sent = string(randomBytes(512 << 10))
		}
		if resp, body := doRequest(t, method, p.url+"/x", sent); resp.StatusCode != 200 || body != string(randomBytes(512<<10)) {
			t.Errorf("%s: %s, %d bytes", method, resp.Status, len(body))
		}
		local.Until(t, method+": a pipe was used", func() bool { return pooledPipes(t, p) > 0 })
		p.stop()
	}
}

// TestPipesOutliveResets: bodies that break off in their middle, by either side, leave
// nothing in a pipe and nothing amiss in the count of it: the next large body, through the
// same proxy, is whole.
func TestPipesOutliveResets(t *testing.T) {
	body := randomBytes(700_000)
	table := actsTable(1, fixedLengthRow(t, body))
	cut := scriptedRow(t, 1, func(c *scriptedConn) { // answers half, then resets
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
			t.Errorf("%d bytes of half an answer", len(got))
		}
		for range 3 {
			if resp, got := doRequest(t, "GET", p.url+"/x", ""); resp.StatusCode != 200 || got != string(body) {
				t.Fatalf("%s, %d bytes of %d, or not the same", resp.Status, len(got), len(body))
			}
			if resp, got := doRequest(t, "POST", p.url+"/x", string(body)); resp.StatusCode != 200 || got != string(body) {
				t.Fatalf("%s, %d bytes of %d came back, or not the same", resp.Status, len(got), len(body))
			}
		}
	}
	p.stop()
	pooledPipes(t, p)
}

// TestFailedSplicePipeIsDiscarded: an error takes nothing off the count of the pipe, and a pipe
// that has seen one is not kept.
func TestFailedSplicePipeIsDiscarded(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	far, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	near, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	far.(*net.TCPConn).SetLinger(0)
	far.Close()
	s := newSplicePipe()
	if n, err := s.fillFrom(rawSocket(near), 1<<20); n != 0 || err == nil || s.buffered != 0 {
		t.Errorf("%d bytes, %v; the pipe holds %d", n, err, s.buffered)
	}
	var kept pipePool
	kept.put(s)
	if len(kept.free) != 0 {
		t.Error("it is kept")
	}
}

// TestSplicedBodyThenRequest: what comes right behind a large body is the next request, and
// what comes behind a large answer is the next answer.
func TestSplicedBodyThenRequest(t *testing.T) {
	body := randomBytes(100_000)
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, fixedLengthRow(t, body)))
	c := dialProxy(t, p)
	var sent bytes.Buffer
	for range 20 {
		fmt.Fprintf(&sent, "POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
		sent.WriteString("GET /x HTTP/1.1\r\nHost: h\r\n\r\n")
	}
	go c.Write(sent.Bytes())
	for i := range 40 {
		if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 OK\r\n") {
			t.Fatalf("answer %d: %q", i, header)
		}
		got := make([]byte, len(body))
		if _, err := io.ReadFull(c.in, got); err != nil || !bytes.Equal(got, body) {
			t.Fatalf("answer %d is not what it should be, %v", i, err)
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
			t.Fatalf("trim %d keeps %d, want %d", i, len(p.free), want)
		}
	}
	if p.trim(4 * pipeIdleMillis); len(p.free) != 0 {
		t.Errorf("%d are kept at rest", len(p.free))
	}
}

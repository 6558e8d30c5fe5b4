package proxy

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// randomBytes returns deterministic random data, which reveals lost, duplicated or reordered bytes.
func randomBytes(n int) []byte {
	r := rand.New(rand.NewPCG(1, 2))
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// TestLargeBodies checks both directions, with fixed-length and chunked framing.
func TestLargeBodies(t *testing.T) { onBothPaths(t, testLargeBodies) }

func testLargeBodies(t *testing.T, via requestPath) {
	p := via.startProxy(t, "n1", &turnCounter{}, actsTable(1, startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		if r.ContentLength < 0 {
			w.(http.Flusher).Flush() // makes the response chunked too
		}
		w.Write(b)
	})))
	for _, size := range []int{1, spliceThreshold - 1, spliceThreshold + 1, 100_000, 1 << 20} {
		body := randomBytes(size)
		for _, chunked := range []bool{false, true} {
			var r io.Reader = bytes.NewReader(body)
			if chunked {
				r = io.MultiReader(r)
			}
			resp, err := testClient(t).Post(p.url+"/x", "text/plain", r)
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || !bytes.Equal(got, body) {
				t.Errorf("%d bytes, chunked %t: %d came back, %v", size, chunked, len(got), err)
			}
		}
	}
	testClient(t).CloseIdleConnections()
}

// TestSlowReaderIsNotIdle uses a client that reads steadily, but so slowly that the kernel accepts
// no writes for longer than BodyTimeout.
func TestSlowReaderIsNotIdle(t *testing.T) {
	body := randomBytes(8 << 20)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(len(body)))
		w.Write(body)
	}))
	t.Cleanup(s.Close)
	source := &turnCounter{}
	p := New(Config{Node: "n1", DrainTimeout: time.Second, BodyTimeout: 2 * time.Second}, nodeTurns{source, "n1"}, &suspectRecorder{})
	p.SetTable(actsTable(1, Row{Number: 1, Generation: 1, Addr: s.Listener.Addr().String(), Direct: true}))
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- p.Run(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.(*net.TCPConn).SetReadBuffer(32 << 10)
	io.Copy(c, strings.NewReader("GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"))
	r := bufio.NewReader(c)
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Fatal(err)
	}
	// Avoid a growing buffer, which pauses for a second under the race detector.
	got, data := 0, make([]byte, 15_000)
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for want := range slices.Chunk(body, len(data)) {
		if n, err := io.ReadFull(resp.Body, data[:len(want)]); err != nil || !bytes.Equal(data[:n], want) {
			t.Fatalf("after %d bytes, the next %d differ from the row's: %v", got, n, err)
		}
		if got += len(want); got > 4<<20 && got < 5<<20 { // let the kernel's buffer grow first
			<-tick.C
		}
	}
	if rest, err := io.ReadAll(resp.Body); len(rest) > 0 || err != nil {
		t.Errorf("got %d extra bytes, %v", len(rest), err)
	}
}

// TestStalledReaderTimesOut checks that a client that stops reading releases its row.
func TestStalledReaderTimesOut(t *testing.T) {
	ended := make(chan error, 1)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		var err error
		for part := randomBytes(1 << 20); err == nil; {
			_, err = w.Write(part)
		}
		ended <- err
	}))
	t.Cleanup(s.Close)
	p := startWithConfig(t, Config{BodyTimeout: 400 * time.Millisecond}, untimedTable(Row{
		Number: 1, Generation: 1, Addr: s.Listener.Addr().String(), Direct: true,
	}))
	c, err := net.Dial("tcp", strings.TrimPrefix(p.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	io.WriteString(c, "GET / HTTP/1.1\r\nHost: h\r\n\r\n")
	if _, err := io.CopyN(io.Discard, c, 1<<20); err != nil {
		t.Fatal(err)
	}
	await(t, ended, "the unread response to be aborted")
}

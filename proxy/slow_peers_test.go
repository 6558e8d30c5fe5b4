package proxy

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

const slowClientLimit = 100 * time.Millisecond

func respondWithBodySize(w http.ResponseWriter, r *http.Request) {
	n, err := io.Copy(io.Discard, r.Body)
	fmt.Fprint(w, n, " ", err)
}

// pausedBody sends two bytes, and between them pauses for longer than slowClientLimit.
func pausedBody(t *testing.T, p *testProxy) io.Reader {
	return io.MultiReader(strings.NewReader("a"), readerFunc(func([]byte) (int, error) {
		awaitSweep(t, p.Proxy, 3*slowClientLimit)
		return 0, io.EOF
	}), strings.NewReader("b"))
}

func TestCallByNameMayBeSlow(t *testing.T) {
	cfg := Config{
		HeaderTimeout: slowClientLimit, BodyTimeout: slowClientLimit, MinBodyAfter: time.Millisecond, MinBodyRate: 1 << 20,
	}

	forEachForwardingPath(t, func(t *testing.T, pp protocolPair) {
		table := untimedTable(pp.startRow(t, 1, respondWithBodySize))
		table.Services[0].Timeout = testTimeout
		c := pp.startCallByName(t, cfg, table)

		resp := c.send(t, "POST", "/", pausedBody(t, c.proxy))
		if got := readText(t, resp.Body); got != "2 <nil>" {
			t.Errorf("response = %s %q, want the whole body to arrive", resp.Status, got)
		}
	})
}

func TestContainerMayReadLateWithinItsTimeout(t *testing.T) {
	const size = 32 << 20 // more than the sockets can buffer

	forEachForwardingPath(t, func(t *testing.T, pp protocolPair) {
		mayRead := make(chan struct{})
		table := untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			<-mayRead
			respondWithBodySize(w, r)
		}))
		table.Services[0].Timeout, table.Services[0].MaxBody = time.Hour, 0

		// A call by name has no limit of its own, so that a busy machine cannot make the client too slow.
		c := pp.startCallByName(t, Config{BodyTimeout: slowClientLimit}, table)
		time.AfterFunc(10*slowClientLimit, func() { close(mayRead) })

		resp := c.send(t, "POST", "/", strings.NewReader(strings.Repeat("x", size)))
		if got := readText(t, resp.Body); got != fmt.Sprint(size, " <nil>") {
			t.Errorf("response = %s %q, want the whole body to arrive", resp.Status, got)
		}
	})
}

// TestEarlyResponseComesBeforeTheReset relies on the delay as a lower bound only.
func TestEarlyResponseComesBeforeTheReset(t *testing.T) {
	for _, pp := range []protocolPair{{clientHTTP2: true}, {clientHTTP2: true, rowHTTP2: true}} {
		c := pp.start(t, Config{}, untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, _ *http.Request) {
			http.NewResponseController(w).EnableFullDuplex()
			w.Header().Set("Connection", "close")
			io.WriteString(w, "no")
		})))

		upload, more := io.Pipe()
		defer more.Close()
		go io.WriteString(more, "begun")

		start := time.Now()
		got := readText(t, c.send(t, "POST", "/", upload).Body)
		if took := time.Since(start); got != "no" || took < streamResetDelay {
			t.Errorf("%+v: the stream ended after %v with %q, want the response and at least %v", pp, took, got, streamResetDelay)
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

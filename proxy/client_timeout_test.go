package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

// TestTimeoutFiresAfterIdleSweep checks that the first client wakes an idle sweep, so that its
// timeout fires on time.
func TestTimeoutFiresAfterIdleSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		go p.clients.sweep(ctx, p)
		time.Sleep(10*idleSweepInterval + idleSweepInterval/10)
		conn, other := net.Pipe()
		defer other.Close()
		c := &clientConn{proxy: p, ctx: ctx, conn: conn}
		p.clients.add(c)
		c.setTimeout(2 * sweepInterval)
		time.Sleep(4 * sweepInterval)
		if !c.timedOut() {
			t.Errorf("not timed out after %v with a timeout of %v", 4*sweepInterval, 2*sweepInterval)
		}
		p.clients.remove(c)
	})
}

// TestSweepSlowsDownWithoutClients also checks that a new client finds the clock up to date.
func TestSweepSlowsDownWithoutClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &connRegistry{start: time.Now(), wakeup: make(chan struct{}, 1)}
		for range 2 {
			if d := r.nextSweepInterval(); d != idleSweepInterval {
				t.Fatalf("sweep interval without clients = %v, want %v", d, idleSweepInterval)
			}
			time.Sleep(idleSweepInterval - time.Millisecond)
			c := &clientConn{}
			r.add(c)
			if now := r.now.Load(); now != r.elapsedMillis() {
				t.Errorf("clock after adding a client = %d ms, want %d", now, r.elapsedMillis())
			}
			select {
			case <-r.wakeup:
			default:
				t.Error("adding a client did not wake the sweep")
			}
			if d := r.nextSweepInterval(); d != sweepInterval {
				t.Errorf("sweep interval with a client = %v, want %v", d, sweepInterval)
			}
			r.remove(c)
		}
	})
}

func TestPendingInputExtendsIdleTimeoutOnce(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	conn, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	p := startWithConfig(t, Config{}, actsTable(1))
	c := &clientConn{proxy: p.Proxy, ctx: t.Context(), conn: conn, sock: rawSocket(conn)}
	c.enterIdle()

	if _, err := io.WriteString(client, "\r\n"); err != nil {
		t.Fatal(err)
	}
	testutil.WaitFor(t, "the empty line arrives", c.hasPendingInput)

	for i, wantClosing := range []bool{false, true} {
		c.deadline.Store(overdue)
		c.handleInterrupt()
		if c.closing != wantClosing {
			t.Errorf("after timeout %d: closing = %t, want %t", i+1, c.closing, wantClosing)
		}
	}
}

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

	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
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

	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		mayRead := make(chan struct{})
		table := untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			<-mayRead
			respondWithBodySize(w, r)
		}))
		table.Services[0].Timeout, table.Services[0].MaxBody = time.Hour, 0

		// A call by name has no limit of its own, so that a busy machine cannot make the client too slow.
		const bodyTimeout = 3 * time.Second // connecting and sending the header must also fit into it
		c := pp.startCallByName(t, Config{BodyTimeout: bodyTimeout}, table)
		time.AfterFunc(2*bodyTimeout, func() { close(mayRead) })

		resp := c.send(t, "POST", "/", strings.NewReader(strings.Repeat("x", size)))
		if got := readText(t, resp.Body); got != fmt.Sprint(size, " <nil>") {
			t.Errorf("response = %s %q, want the whole body to arrive", resp.Status, got)
		}
	})
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

func TestConnectionsAreKeptOnlyAboveTheRate(t *testing.T) {
	s := &service{Service: Service{KeepAliveIfBusy: true}}
	u := &upstream{}
	now := int64(0)
	keptAt := func(perSecond, seconds int64) (kept int64) {
		for i := range perSecond * seconds {
			at := now + i*1000/perSecond
			u.reuse.countRequest(at)
			if s.keepsConns(u, at) {
				kept++
			}
		}
		now += seconds * 1000
		return kept
	}

	if kept := keptAt(150, 60); kept != 0 {
		t.Errorf("at 150 a second, %d requests got kept connections, want none", kept)
	}
	if kept, want := keptAt(250, 60), int64(250*60-reuseAbove); kept != want {
		t.Errorf("at 250 a second, %d requests got kept connections, want %d", kept, want)
	}
	keptAt(150, reuseMillis/1000)
	if kept := keptAt(150, 60); kept != 0 {
		t.Errorf("after the peak, %d requests got kept connections, want none", kept)
	}
}

// startWithReuseRule runs a proxy that keeps connections only to a busy row, and makes row one if busy is true.
func startWithReuseRule(t *testing.T, row Row, busy bool) *testProxy {
	table := untimedTable(row)
	table.Services[0].KeepAliveIfBusy = true
	p := startWithConfig(t, Config{}, table)
	if busy {
		p.routing.Load().services["acts"].rows[0].reuse.busyUntil.Store(1 << 50)
	}
	return p
}

func TestQuietRowGetsAConnectionForEachRequest(t *testing.T) {
	type ending struct {
		askedToClose bool
		err          error
	}
	ends := make(chan ending, 1)
	p := startWithReuseRule(t, scriptedRow(t, 1, func(c *scriptedConn) {
		r, err := http.ReadRequest(c.in)
		if err != nil {
			return
		}
		io.Copy(io.Discard, r.Body)
		c.send(okResponse)
		_, err = c.in.ReadByte()
		ends <- ending{r.Close, err}
	}), false)

	// Only a server that has been asked to close gets a reset, because the others would log it.
	for size, want := range map[int]ending{
		0: {true, syscall.ECONNRESET}, maxBodyReadWithHeader: {true, syscall.ECONNRESET},
		maxBodyReadWithHeader + 1: {false, io.EOF}, 100 << 10: {false, io.EOF},
	} {
		doRequest(t, "POST", p.url+"/", strings.Repeat("x", size))
		got := await(t, ends, "the end of the connection")
		if got.askedToClose != want.askedToClose || !errors.Is(got.err, want.err) {
			t.Errorf("body of %d bytes: the container saw %v, want %v", size, got, want)
		}
	}
}

func TestLateSecondResponseReachesNoOtherClient(t *testing.T) {
	p := startWithReuseRule(t, scriptedRow(t, 1, func(c *scriptedConn) {
		c.readHeader()
		c.send(okResponse)
		if _, err := c.in.Peek(1); err == nil { // the worst moment: the next request has been sent
			c.send("HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nprivate")
		}
	}), false)

	for range 10 {
		if _, body := doRequest(t, "GET", p.url+"/", ""); body != "ok" {
			t.Fatalf("body = %q, want ok", body)
		}
	}
}

func TestBusyRowThatMishandlesKeptConnectionsGetsNoMore(t *testing.T) {
	for name, c := range map[string]struct {
		respond  func(*scriptedConn) (keepsServing bool)
		wantKept bool
	}{
		"correct":     {func(c *scriptedConn) bool { c.send(okResponse); return true }, true},
		"stray bytes": {func(c *scriptedConn) bool { c.send(okResponse + "more"); return true }, false},
		"silent close": {func(c *scriptedConn) bool {
			c.send(okResponse)
			c.in.Peek(1)
			return false
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			var askedToKeep atomic.Bool
			p := startWithReuseRule(t, scriptedRow(t, 1, func(conn *scriptedConn) {
				for serving := true; serving; {
					r, err := http.ReadRequest(conn.in)
					if err != nil {
						return
					}
					io.Copy(io.Discard, r.Body)
					askedToKeep.Store(!r.Close)
					serving = c.respond(conn)
				}
			}), true)

			for range 20 {
				if resp, body := doRequest(t, "GET", p.url+"/", ""); body != "ok" {
					t.Fatalf("response = %s %q, want ok", resp.Status, body)
				}
			}
			if got := askedToKeep.Load(); got != c.wantKept {
				t.Errorf("the last request was for a kept connection: %t, want %t", got, c.wantKept)
			}
		})
	}
}

func TestLostSYNFailsNoRequestToTheOnlyRow(t *testing.T) {
	var dials atomic.Int64
	loseEveryOther := func(ctx context.Context, d net.Dialer, network, addr string) (net.Conn, error) {
		if dials.Add(1)%2 == 1 {
			return nil, os.ErrDeadlineExceeded
		}
		return d.DialContext(ctx, network, addr)
	}

	c := protocolPair{}.start(t, Config{Dial: loseEveryOther, Hold: testTimeout}, untimedTable(startBackend(t, 1, nil)))
	for range 3 {
		if resp := c.send(t, "POST", "/", strings.NewReader("order")); resp.StatusCode != http.StatusOK {
			t.Errorf("status = %d, want 200", resp.StatusCode)
		}
	}
	if n := c.proxy.suspected.count(); n > 0 {
		t.Errorf("the row was reported %d times, want never", n)
	}
}

package proxy

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"orch/scripts/testkit/testutil"
)

const okResponse = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// TestExpectContinue checks that, without Buffer, the client gets 100 Continue only when the row sends it.
func TestExpectContinue(t *testing.T) {
	const post = "POST / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n"
	for name, c := range map[string]struct {
		row    func(*scriptedConn)
		client func(*scriptedConn)
	}{
		"the row sends 100": {
			func(w *scriptedConn) {
				if header := w.readHeader(); !strings.Contains(strings.ToLower(header), "\r\nexpect: 100-continue\r\n") {
					t.Errorf("the row did not get Expect: %q", header)
				}
				w.send("HTTP/1.1 100 Continue\r\n\r\n")
				w.expect("hello")
				w.send(okResponse)
			},
			func(w *scriptedConn) {
				if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 100 ") {
					t.Errorf("unexpected first response %q", header)
				}
				w.send("hello")
				if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") {
					t.Errorf("unexpected second response %q", header)
				}
				w.expect("ok")
			},
		},
		"the row rejects the body": {
			func(w *scriptedConn) {
				w.readHeader()
				w.send("HTTP/1.1 417 Expectation Failed\r\nContent-Length: 2\r\n\r\nno")
				w.expectEOF() // the rest of the body would be read as a request
			},
			func(w *scriptedConn) {
				if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 417 ") ||
					!strings.Contains(header, "\r\nConnection: close\r\n") {
					t.Errorf("unexpected response header %q", header)
				}
				w.expect("no")
				w.expectEOF()
			},
		},
		"the row responds without reading the body": {
			func(w *scriptedConn) {
				w.readHeader()
				w.send(okResponse)
				w.expectEOF()
			},
			func(w *scriptedConn) {
				if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") ||
					!strings.Contains(header, "\r\nConnection: close\r\n") {
					t.Errorf("unexpected response header %q", header)
				}
				w.expect("ok")
				w.expectEOF()
			},
		},
		"the row never sends 100": {
			func(w *scriptedConn) {
				w.readHeader()
				w.expect("hello")
				w.send(okResponse)
			},
			func(w *scriptedConn) {
				w.send("hello") // as a client does after its own timeout
				header := w.readHeader()
				if !strings.HasPrefix(header, "HTTP/1.1 200 ") {
					t.Errorf("unexpected response header %q", header)
				}
				w.expect("ok")
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := dialProxy(t, startWithConfig(t, Config{}, withoutBuffer(untimedTable(scriptedRow(t, 1, c.row)))))
			w.send(post)
			c.client(w)
		})
	}
}

// TestEarlyHints checks that a 103 is forwarded before the final response. It is omitted
// for HTTP/1.0, which does not support it.
func TestEarlyHints(t *testing.T) {
	for _, version := range []string{"1.1", "1.0"} {
		seen := make(chan struct{})
		p := startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
			w.readHeader()
			w.send("HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n")
			if version == "1.1" {
				await(t, seen, "the hint")
			}
			w.send(okResponse)
		})))
		w := dialProxy(t, p)
		w.send("GET / HTTP/" + version + "\r\nHost: h\r\nConnection: close\r\n\r\n")
		header := w.readHeader()
		if version == "1.1" {
			if !strings.HasPrefix(header, "HTTP/"+version+" 103 ") || !strings.Contains(header, "\r\nLink: </a.css>\r\n") {
				t.Errorf("unexpected first response %q", header)
			}
			close(seen)
			header = w.readHeader()
		}
		if !strings.Contains(header, " 200 OK") || strings.Contains(header, "Link") {
			t.Errorf("HTTP/%s: unexpected final response %q", version, header)
		}
		w.expect("ok")
	}
}

// TestEventsAreNotBuffered checks that each event reaches the client before the row sends the next.
func TestEventsAreNotBuffered(t *testing.T) {
	for _, framing := range []string{"Transfer-Encoding: chunked\r\n", ""} {
		seen := make(chan int)
		p := startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
			w.readHeader()
			w.send("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n" + framing + "\r\n")
			for i := range 5 {
				event := fmt.Sprintf("data: %d\n\n", i)
				if framing != "" {
					event = fmt.Sprintf("%x\r\n%s\r\n", len(event), event)
				}
				w.send(event)
				if got := await(t, seen, "the event"); got != i {
					t.Errorf("event %d, want %d", got, i)
				}
			}
			if framing != "" {
				w.send("0\r\n\r\n")
			}
		})))
		w := dialProxy(t, p)
		w.send("GET /events HTTP/1.1\r\nHost: h\r\nAccept: text/event-stream\r\n\r\n")
		if header := w.readHeader(); !strings.Contains(header, "\r\nContent-Type: text/event-stream\r\n") ||
			!strings.Contains(header, "\r\nTransfer-Encoding: chunked\r\n") {
			t.Fatalf("unexpected response header %q", header)
		}
		for i := range 5 {
			event := fmt.Sprintf("data: %d\n\n", i)
			if !w.expect(fmt.Sprintf("%x\r\n%s\r\n", len(event), event)) {
				return
			}
			seen <- i
		}
		w.expect("0\r\n\r\n")
	}
}

// TestUploadIsNotBuffered checks that each chunk reaches the row before the client sends the next.
func TestUploadIsNotBuffered(t *testing.T) {
	arrived := make(chan int)
	p := startWithConfig(t, Config{}, withoutBuffer(untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
		w.readHeader()
		for i := range 5 {
			w.expect(fmt.Sprintf("6\r\nhello%d\r\n", i))
			arrived <- i
		}
		w.expect("0\r\n\r\n")
		w.send(okResponse)
	}))))
	w := dialProxy(t, p)
	w.send("POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n")
	for i := range 5 {
		w.send(fmt.Sprintf("6\r\nhello%d\r\n", i))
		if got := await(t, arrived, "the chunk"); got != i {
			t.Errorf("chunk %d, want %d", got, i)
		}
	}
	w.send("0\r\n\r\n")
	if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") {
		t.Errorf("unexpected response header %q", header)
	}
	w.expect("ok")
}

// TestLongPoll checks that only the service's timeout limits the wait for a response, not the
// header, body or idle timeouts.
func TestLongPoll(t *testing.T) { forEachPlainPair(t, testLongPoll) }

func testLongPoll(t *testing.T, pp protocolPair) {
	const short = 200 * time.Millisecond
	limits := Config{HeaderTimeout: short, IdleTimeout: short, BodyTimeout: short, Hold: short,
		DialTimeout: testTimeout}
	for method, body := range map[string]func() io.Reader{
		"GET":  func() io.Reader { return nil },
		"POST": func() io.Reader { return unknownLength([]byte("hi")) },
	} {
		c := pp.start(t, limits, Table{})
		c.proxy.SetTable(untimedTable(pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			awaitSweep(t, c.proxy.Proxy, 5*short)
			io.WriteString(w, "ok")
		})))
		resp := c.send(t, method, "/", body())
		if got := readText(t, resp.Body); resp.StatusCode != 200 || got != "ok" {
			t.Errorf("%s without a timeout: response = %s %q, want 200", method, resp.Status, got)
		}

		table := untimedTable(pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
		}))
		table.Services[0].Timeout = short
		if resp := pp.start(t, limits, table).send(t, method, "/", body()); resp.StatusCode != 504 {
			t.Errorf("%s with a timeout: status = %s, want 504", method, resp.Status)
		}
	}
}

// TestIdleStreamTimeout checks that a paused stream survives until ResponseIdleTimeout, and is then
// visibly truncated.
func TestIdleStreamTimeout(t *testing.T) {
	const pause = 300 * time.Millisecond
	stream := func(again <-chan struct{}) func(*scriptedConn) {
		return func(w *scriptedConn) {
			w.readHeader()
			w.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n")
			<-again
			w.send("2\r\nyo\r\n0\r\n\r\n")
		}
	}
	open := func(quiet time.Duration, resume <-chan struct{}) (*testProxy, *scriptedConn) {
		cfg := Config{ResponseIdleTimeout: quiet, IdleTimeout: pause / 3, BodyTimeout: pause / 3,
			HeaderTimeout: pause / 3}
		p := startWithConfig(t, cfg, untimedTable(scriptedRow(t, 1, stream(resume))))
		w := dialProxy(t, p)
		w.send("GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
		w.readHeader()
		w.expect("2\r\nhi\r\n")
		return p, w
	}
	resume := make(chan struct{})
	p, w := open(testTimeout, resume)
	awaitSweep(t, p.Proxy, pause)
	close(resume)
	w.expect("2\r\nyo\r\n0\r\n\r\n")
	never := make(chan struct{})
	defer close(never)
	_, w = open(pause, never)
	w.expectEOF()
}

// switchingBackend switches to the requested protocol, or to the one in the query, and then echoes.
func switchingBackend(t *testing.T) Row {
	return startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		protocol := r.Header.Get("Upgrade")
		if protocol == "" {
			return
		}
		if r.URL.RawQuery != "" {
			protocol = r.URL.RawQuery
		}
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: "+protocol+"\r\n\r\n")
		io.Copy(conn, buffered.Reader)
	})
}

func TestUpgradeToOtherProtocols(t *testing.T) {
	p := startWithConfig(t, Config{}, untimedTable(switchingBackend(t)))
	for _, c := range []struct{ request, protocol, status string }{
		{"POST /ts2021", "tailscale-control-protocol", "101"},
		{"GET /derp", "DERP", "101"},
		{"GET /", "irc/6.9", "101"},
		{"GET /?h2c", "DERP", "502"},
		{"POST /api/v1/_crash", "DERP", "403"},
		{"DELETE /", "DERP", "200"},
		{"GET /", "h2c", "200"},
		{"POST /", "H2C-14", "200"},
		{"GET /", "HTTP/2.0", "200"},
		{"GET /", "TLS/1.2", "200"},
		{"GET /", "SPDY/3.1", "200"},
		{"GET /", "DERP, h2c", "200"},
		{"GET /", "DERP/1,h2c", "200"},
		{"GET /", "DERP h2c", "200"},
	} {
		conn := dialProxy(t, p)
		conn.send(c.request + " HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\nConnection: upgrade\r\nUpgrade: " + c.protocol + "\r\n\r\n")
		header := conn.readHeader()
		if !strings.HasPrefix(header, "HTTP/1.1 "+c.status) {
			t.Errorf("%s with Upgrade: %s: response = %q, want status %s", c.request, c.protocol, header, c.status)
		} else if c.status == "101" {
			conn.send("ping")
			if !strings.Contains(header, "Upgrade: "+c.protocol+"\r\n") || !conn.expect("ping") {
				t.Errorf("%s: no tunnel after %q", c.protocol, header)
			}
		}
		conn.Close()
	}
}

func FuzzUpgradeAllowed(f *testing.F) {
	for _, seed := range []string{"DERP", "a/1", "a, h2c", "a/1;h2c", "H2C", "/", ""} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, protocol string) {
		if upgradeAllowed("GET", protocol) &&
			(protocol == "" || strings.ContainsAny(protocol, ",; \t\r\n\"") || strings.HasPrefix(strings.ToLower(protocol), "h2")) {
			t.Errorf("Upgrade: %q is allowed", protocol)
		}
	})
}

// webSocketEchoRow returns a row that echoes messages and reports on closed how the connection
// ended. The message "leave" makes it close first.
func webSocketEchoRow(t *testing.T, closed chan<- error) Row {
	return startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		c, err := websocket.Accept(w, r, nil)
		if err != nil {
			closed <- err
			return
		}
		defer c.CloseNow()
		c.SetReadLimit(1 << 20)
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		for {
			kind, b, err := c.Read(ctx)
			switch {
			case err != nil:
				closed <- err
				return
			case string(b) == "leave":
				closed <- c.Close(4001, "the row leaves")
				return
			}
			if err := c.Write(ctx, kind, b); err != nil {
				closed <- err
				return
			}
		}
	})
}

// TestWebSocketSession uses a real client and server. It covers text, binary, ping, and a close
// from either side with its code and reason.
func TestWebSocketSession(t *testing.T) {
	t.Run("plain", func(t *testing.T) {
		closed := make(chan error, 1)
		p := startWithConfig(t, Config{}, untimedTable(webSocketEchoRow(t, closed)))
		runWebSocketSession(t, strings.Replace(p.url, "http", "ws", 1), closed)
	})
	t.Run("tls", func(t *testing.T) {
		closed := make(chan error, 1)
		addr := startTLS(t, t.TempDir(), untimedTable(webSocketEchoRow(t, closed)))
		runWebSocketSession(t, "wss://"+addr, closed)
	})
}

func runWebSocketSession(t *testing.T, url string, closed <-chan error) {
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	tr := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer tr.CloseIdleConnections()
	dial := func() *websocket.Conn {
		c, _, err := websocket.Dial(ctx, url+"/ws", &websocket.DialOptions{HTTPClient: &http.Client{Transport: tr}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.CloseNow() })
		c.SetReadLimit(1 << 20)
		return c
	}
	c := dial()
	for kind, message := range map[websocket.MessageType][]byte{
		websocket.MessageText: []byte("hello"), websocket.MessageBinary: randomBytes(300_000),
	} {
		if err := c.Write(ctx, kind, message); err != nil {
			t.Fatal(err)
		}
		if k, b, err := c.Read(ctx); err != nil || k != kind || !bytes.Equal(b, message) {
			t.Fatalf("%v of %d bytes came back as %v of %d, %v", kind, len(message), k, len(b), err)
		}
	}
	reading := make(chan error, 1)
	go func() {
		_, _, err := c.Read(ctx)
		reading <- err
	}()
	if err := c.Ping(ctx); err != nil {
		t.Errorf("ping: %v", err)
	}
	if err := c.Write(ctx, websocket.MessageText, []byte("leave")); err != nil {
		t.Fatal(err)
	}
	var e websocket.CloseError
	if err := await(t, reading, "the row's close"); !errors.As(err, &e) || e.Code != 4001 || e.Reason != "the row leaves" {
		t.Errorf("close from the row = %v, want code 4001 with its reason", err)
	}
	if err := await(t, closed, "the row to finish"); err != nil {
		t.Errorf("the row closes: %v", err)
	}
	c = dial()
	if err := c.Close(4002, "the client leaves"); err != nil {
		t.Errorf("the client closes: %v", err)
	}
	if err := await(t, closed, "the row to finish"); !errors.As(err, &e) || e.Code != 4002 || e.Reason != "the client leaves" {
		t.Errorf("close from the client = %v, want code 4002 with its reason", err)
	}
}

// TestWebSocketHoldsItsRow checks that a draining row stays claimed while a WebSocket is open, and
// gets no other requests.
func TestWebSocketHoldsItsRow(t *testing.T) {
	closed := make(chan error, 1)
	row := webSocketEchoRow(t, closed)
	p := startWithConfig(t, Config{}, untimedTable(row))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c, _, err := websocket.Dial(ctx, strings.Replace(p.url, "http", "ws", 1)+"/ws", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.CloseNow()
	row.Draining = true
	p.SetTable(untimedTable(row, startBackend(t, 2, nil)))
	for _, want := range []string{"a", "b", "c"} {
		if _, body := doRequest(t, "GET", p.url+"/", ""); body != "2" {
			t.Errorf("served by row %s, want 2", body)
		}
		if err := c.Write(ctx, websocket.MessageText, []byte(want)); err != nil {
			t.Fatal(err)
		}
		if _, b, err := c.Read(ctx); err != nil || string(b) != want {
			t.Fatalf("unexpected data %q, %v", b, err)
		}
		if load := p.InFlight(); !slices.Contains(load, RowLoad{"acts", 1, 1, 1}) {
			t.Errorf("in flight = %+v, want the WebSocket on row 1", load)
		}
	}
	if err := c.Close(websocket.StatusNormalClosure, ""); err != nil {
		t.Error(err)
	}
	await(t, closed, "the row to finish")
	testutil.WaitFor(t, "the row is released", func() bool { return len(p.InFlight()) == 0 })
}

package proxy

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"
)

const okResponse = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// TestExpectContinue: the body is the client's to send once the row says so, and not before.
func TestExpectContinue(t *testing.T) { onBothPaths(t, testExpectContinue) }

func testExpectContinue(t *testing.T) {
	const post = "POST / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n"
	for name, c := range map[string]struct {
		row    func(*scriptedConn)
		client func(*scriptedConn)
	}{
		"the row says go on": {
			func(w *scriptedConn) {
				if header := w.readHeader(); !strings.Contains(strings.ToLower(header), "\r\nexpect: 100-continue\r\n") {
					t.Errorf("the row is not asked: %q", header)
				}
				w.send("HTTP/1.1 100 Continue\r\n\r\n")
				w.expect("hello")
				w.send(okResponse)
			},
			func(w *scriptedConn) {
				if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 100 ") {
					t.Errorf("first comes %q", header)
				}
				w.send("hello")
				if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") {
					t.Errorf("then comes %q", header)
				}
				w.expect("ok")
			},
		},
		"the row does not want it": {
			func(w *scriptedConn) {
				w.readHeader()
				w.send("HTTP/1.1 417 Expectation Failed\r\nContent-Length: 2\r\n\r\nno")
				w.expectEOF() // the rest of that body would be read as a request
			},
			func(w *scriptedConn) {
				if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 417 ") || !strings.Contains(header, "\r\nConnection: close\r\n") {
					t.Errorf("there comes %q", header)
				}
				w.expect("no")
				w.expectClose()
			},
		},
		"the row answers without it": {
			func(w *scriptedConn) {
				w.readHeader()
				w.send(okResponse)
				w.expectEOF()
			},
			func(w *scriptedConn) {
				if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") || !strings.Contains(header, "\r\nConnection: close\r\n") {
					t.Errorf("there comes %q", header)
				}
				w.expect("ok")
				w.expectClose()
			},
		},
		"the row never says go on": {
			func(w *scriptedConn) {
				w.readHeader()
				w.expect("hello")
				w.send(okResponse)
			},
			func(w *scriptedConn) {
				w.send("hello") // as a client does that has waited long enough
				header := w.readHeader()
				if useNetHTTP && strings.HasPrefix(header, "HTTP/1.1 100 ") { // net/http has not waited so long
					header = w.readHeader()
				}
				if !strings.HasPrefix(header, "HTTP/1.1 200 ") {
					t.Errorf("there comes %q", header)
				}
				w.expect("ok")
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := dialProxy(t, startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, c.row))))
			w.send(post)
			c.client(w)
		})
	}
}

// expectClose says whether the proxy closes the client's connection over an unread body.
// net/http does so only when the body has come, or the client has gone.
func (w *scriptedConn) expectClose() {
	w.t.Helper()
	if !useNetHTTP {
		w.expectEOF()
	}
}

// TestEarlyHints go on at once, before the row has its answer; the own path spares
// HTTP/1.0, which does not know them.
func TestEarlyHints(t *testing.T) { onBothPaths(t, testEarlyHints) }

func testEarlyHints(t *testing.T) {
	for _, version := range []string{"1.1", "1.0"} {
		seen := make(chan struct{})
		p := startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
			w.readHeader()
			w.send("HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n")
			if version == "1.1" || useNetHTTP {
				await(t, seen, "the hint")
			}
			w.send(okResponse)
		})))
		w := dialProxy(t, p)
		w.send("GET / HTTP/" + version + "\r\nHost: h\r\nConnection: close\r\n\r\n")
		header := w.readHeader()
		if version == "1.1" || useNetHTTP {
			if !strings.HasPrefix(header, "HTTP/"+version+" 103 ") || !strings.Contains(header, "\r\nLink: </a.css>\r\n") {
				t.Errorf("first comes %q", header)
			}
			close(seen)
			header = w.readHeader()
		}
		if !strings.Contains(header, " 200 OK") || strings.Contains(header, "Link") {
			t.Errorf("HTTP/%s: then comes %q", version, header)
		}
		w.expect("ok")
	}
}

// TestEventsAreNotBuffered: each event reaches the client before the row has the next.
func TestEventsAreNotBuffered(t *testing.T) { onBothPaths(t, testEventsAreNotBuffered) }

func testEventsAreNotBuffered(t *testing.T) {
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
		if header := w.readHeader(); !strings.Contains(header, "\r\nContent-Type: text/event-stream\r\n") || !strings.Contains(header, "\r\nTransfer-Encoding: chunked\r\n") {
			t.Fatalf("there comes %q", header)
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

// TestUploadIsNotBuffered: each chunk reaches the row before the client has the next.
func TestUploadIsNotBuffered(t *testing.T) { onBothPaths(t, testUploadIsNotBuffered) }

func testUploadIsNotBuffered(t *testing.T) {
	arrived := make(chan int)
	p := startWithConfig(t, Config{}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
		w.readHeader()
		for i := range 5 {
			w.expect(fmt.Sprintf("6\r\nhello%d\r\n", i))
			arrived <- i
		}
		w.expect("0\r\n\r\n")
		w.send(okResponse)
	})))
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
		t.Errorf("there comes %q", header)
	}
	w.expect("ok")
}

// TestLongPoll: a row that is silent for long before it answers is bounded by its
// service's limit alone, and not by those of heads, bodies and idle connections.
func TestLongPoll(t *testing.T) { onBothPaths(t, testLongPoll) }

func testLongPoll(t *testing.T) {
	const short = 200 * time.Millisecond
	limits := Config{HeadTimeout: short, IdleTimeout: short, BodyTimeout: short, Hold: short, DialTimeout: testTimeout}
	for _, request := range []string{"GET / HTTP/1.1\r\nHost: h\r\n\r\n", "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n"} {
		silence := func(w *scriptedConn) {
			for w.readHeader() != "" {
				if strings.HasPrefix(request, "POST") {
					w.expect("2\r\nhi\r\n0\r\n\r\n")
				}
				<-time.After(5 * short)
				w.send(okResponse)
			}
		}
		w := dialProxy(t, startWithConfig(t, limits, untimedTable(scriptedRow(t, 1, silence))))
		w.send(request)
		if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") {
			t.Errorf("%.4s: without a limit there comes %q", request, header)
		}
		w.expect("ok")
		table := untimedTable(scriptedRow(t, 1, func(w *scriptedConn) { io.Copy(io.Discard, w.in) }))
		table.Services[0].Timeout = short
		w = dialProxy(t, startWithConfig(t, limits, table))
		w.send(request)
		if header := w.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 504 ") {
			t.Errorf("%.4s: with a limit there comes %q", request, header)
		}
	}
}

// TestIdleStreamTimeout: a stream that pauses is not cut before QuietTimeout, and then visibly.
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
	get := func(quiet time.Duration, again <-chan struct{}) *scriptedConn {
		w := dialProxy(t, startWithConfig(t, Config{QuietTimeout: quiet, IdleTimeout: pause / 3, BodyTimeout: pause / 3, HeadTimeout: pause / 3}, untimedTable(scriptedRow(t, 1, stream(again)))))
		w.send("GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")
		w.readHeader()
		w.expect("2\r\nhi\r\n")
		return w
	}
	again := make(chan struct{})
	w := get(testTimeout, again)
	<-time.After(pause)
	close(again)
	w.expect("2\r\nyo\r\n0\r\n\r\n")
	never := make(chan struct{})
	defer close(never)
	get(pause, never).expectEOF()
}

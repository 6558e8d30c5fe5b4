package proxy

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"orch/scripts/local"

	"golang.org/x/net/http2"
)

// The tests in this file are of the end of a node: what it has received is answered.

const postRequest = "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 4\r\n\r\nbody"

// peerClosed says whether the other side has ended the connection, with nothing before it.
func peerClosed(t *testing.T, c net.Conn) bool {
	t.Helper()
	ended := false
	var b [1]byte
	if err := rawSocket(c).Control(func(fd uintptr) {
		n, err := recv(fd, b[:], syscall.MSG_PEEK)
		ended = n == 0 && err == 0
	}); err != nil {
		t.Error(err)
	}
	return ended
}

// TestShutdownUnderLoadLosesNoRequest: of clients that send one request after the other none loses any:
// the last answer says that it is the last.
func TestShutdownUnderLoadLosesNoRequest(t *testing.T) {
	p := startProxy(t, "n1", &turnCounter{}, actsTable(1, startBackends(t, 3)...))
	var completed atomic.Int64
	var clients sync.WaitGroup
	for range 64 {
		c := dialProxy(t, p)
		clients.Go(func() {
			last := time.Now()
			for n := 1; !peerClosed(t, c.TCPConn); n++ {
				c.send(postRequest)
				gap := time.Since(last)
				resp, err := http.ReadResponse(c.in, nil)
				if err != nil && gap >= defaultLastCall-sweepInterval {
					return // this machine has kept it from asking for longer than is waited for
				}
				if err != nil {
					t.Errorf("request %d of a connection: %v", n, err)
					return
				}
				if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != 200 {
					t.Errorf("request %d of a connection: %s, %v", n, resp.Status, err)
					return
				}
				completed.Add(1)
				last = time.Now()
				if resp.Close {
					c.expectEOF()
					return
				}
			}
		})
	}
	awaitCount(t, &completed, 300)
	p.stop()
	clients.Wait()
}

// TestPipelinedRequestIsServedDuringShutdown: a client that was not told that its connection ends may
// send another request, and gets its answer, also when the end begins in between.
func TestPipelinedRequestIsServedDuringShutdown(t *testing.T) {
	end := make(chan struct{})
	p := startWithConfig(t, Config{DrainTimeout: testTimeout}, untimedTable(scriptedRow(t, 1, func(w *scriptedConn) {
		for header := w.readHeader(); header != ""; header = w.readHeader() {
			if strings.HasPrefix(header, "POST") {
				w.expect("body")
				w.send(okResponse)
				continue
			}
			w.send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n")
			<-end
			w.send("0\r\n\r\n")
		}
	})))
	c := dialProxy(t, p)
	c.send(getRequest)
	if header := c.readHeader(); strings.Contains(header, "Connection: close") {
		t.Fatalf("%q", header)
	}
	c.expect("2\r\nhi\r\n")
	stopped := make(chan struct{})
	go func() { p.stop(); close(stopped) }()
	local.Until(t, "it drains", p.clients.stopping.Load)
	c.send(postRequest)
	close(end)
	c.expect("0\r\n\r\n")
	if header := c.readHeader(); !strings.HasPrefix(header, "HTTP/1.1 200 ") || !strings.Contains(header, "\r\nConnection: close\r\n") {
		t.Errorf("%q", header)
	}
	c.expect("ok")
	c.expectEOF()
	c.Close()
	await(t, stopped, "the end")
}

// TestShutdownServesAcceptQueue: connections that the kernel has made, and nobody has accepted
// when the node ends, are served, with TLS or without.
func TestShutdownServesAcceptQueue(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprintf("tls %t", secure), func(t *testing.T) {
			l, err := Listen(t.Context(), "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			addr := l.Addr().String()
			if secure {
				cert, key := writeCertFiles(t, t.TempDir(), 1)
				if l, err = Secure(l, cert, key); err != nil {
					t.Fatal(err)
				}
			}
			cfg := Config{Node: "n1", DrainTimeout: testTimeout, DialTimeout: testTimeout}
			if secure {
				cfg.LastCall = testTimeout // these clients have more to send, and are held up with this machine
			}
			p := New(cfg, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
			p.SetTable(actsTable(1, startBackend(t, 1, nil)))
			var clients sync.WaitGroup
			for range 20 {
				tcp, err := net.Dial("tcp", addr)
				if err != nil {
					t.Fatal(err)
				}
				defer tcp.Close()
				tcp.SetDeadline(time.Now().Add(testTimeout))
				c := tcp
				if secure {
					c = tls.Client(tcp, &tls.Config{InsecureSkipVerify: true})
				} else {
					io.WriteString(c, postRequest)
				}
				clients.Go(func() {
					if secure {
						io.WriteString(c, postRequest) // after a handshake
					}
					resp, err := http.ReadResponse(bufio.NewReader(c), nil)
					if err != nil || resp.StatusCode != 200 {
						t.Errorf("%+v, %v", resp, err)
					}
					c.Close()
				})
			}
			if !secure {
				silent, err := net.Dial("tcp", addr)
				if err != nil {
					t.Fatal(err)
				}
				defer silent.Close()
			}
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			start := time.Now()
			if err := p.Run(ctx, l); err != nil {
				t.Error(err)
			}
			clients.Wait()
			if took := time.Since(start); took > testTimeout/2 {
				t.Errorf("who sends nothing keeps the node for %s", took)
			}
		})
	}
}

// TestInterruptedIdleConnectionServesPendingRequest: a connection whose wait is ended from outside does not end over a request
// that has come; and ends where none has.
func TestInterruptedIdleConnectionServesPendingRequest(t *testing.T) {
	cert, key := writeCertFiles(t, t.TempDir(), 1)
	for _, secure := range []bool{false, true} {
		for name, end := range map[string]func(t *testing.T, c *clientConn, dialled time.Time){
			"the node ends": func(t *testing.T, c *clientConn, dialled time.Time) {
				c.proxy.clients.stopping.Store(true)
				if c.handleInterrupt(); c.closing || c.recheckAt.Load() == 0 {
					t.Error("it ends as soon as it has been used, or is not looked at again")
				}
				c.proxy.clients.now.Add(defaultLastCall.Milliseconds() + 1) // as when the node was held up
				local.Until(t, "it may go", c.mayCloseIdle)
				if waited := time.Since(dialled); waited < defaultLastCall-sweepInterval {
					t.Errorf("it may go after %s, for the clock has leapt", waited)
				}
			},
			"its time is over": func(_ *testing.T, c *clientConn, _ time.Time) { c.deadline.Store(overdue) },
		} {
			for _, comes := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s, tls %t, a request %t", name, secure, comes), func(t *testing.T) {
					l, err := Listen(t.Context(), "127.0.0.1:0")
					if err != nil {
						t.Fatal(err)
					}
					defer l.Close()
					dialled := time.Now()
					far, err := net.Dial("tcp", l.Addr().String())
					if err != nil {
						t.Fatal(err)
					}
					defer far.Close()
					far.SetDeadline(time.Now().Add(testTimeout))
					if secure {
						if l, err = Secure(l, cert, key); err != nil {
							t.Fatal(err)
						}
						far = tls.Client(far, &tls.Config{InsecureSkipVerify: true})
					}
					conn, err := l.Accept()
					if err != nil {
						t.Fatal(err)
					}
					defer conn.Close()
					p := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{}) // without Run, its clock stands still
					p.SetTable(actsTable(1, startBackend(t, 1, nil)))
					p.routing.Load().services["acts"].turns.spare.Store(&turnLease{end: 1, half: 1})
					defer p.transport.CloseIdleConnections()
					c := &clientConn{proxy: p, ctx: t.Context(), conn: conn}
					if s, ok := conn.(*tlsConn); ok {
						c.sock = rawSocket(s.tracked.Conn)
						shaken := make(chan error, 1)
						go func() { shaken <- far.(*tls.Conn).Handshake() }()
						if err := s.Handshake(); err != nil {
							t.Fatal(err)
						}
						if err := await(t, shaken, "the handshake"); err != nil {
							t.Fatal(err)
						}
					} else {
						c.sock = rawSocket(conn)
						c.raw = c.sock
					}
					c.enterIdle()
					if comes {
						io.WriteString(far, strings.Replace(postRequest, "\r\n\r\n", "\r\nConnection: close\r\n\r\n", 1))
						local.Until(t, "it is there", c.hasPendingInput)
					}
					end(t, c, dialled)
					conn.SetDeadline(longAgo)
					c.handleInterrupt()
					if c.closing == comes {
						t.Fatalf("the connection ends: %t", c.closing)
					}
					if !comes {
						return
					}
					served := make(chan struct{})
					go func() { c.serve(); close(served) }()
					resp, err := http.ReadResponse(bufio.NewReader(far), nil)
					if err != nil || resp.StatusCode != 200 {
						t.Errorf("%+v, %v", resp, err)
					}
					await(t, served, "the end")
					for _, u := range p.pool {
						u.idle.close()
					}
				})
			}
		}
	}
}

// TestHandshakeDuringShutdown: a connection that has been accepted is served, if its handshake
// comes; who sends nothing does not keep the node.
func TestHandshakeDuringShutdown(t *testing.T) {
	for _, silent := range []bool{false, true} {
		cfg := Config{DrainTimeout: testTimeout}
		if !silent {
			cfg.LastCall = testTimeout
		}
		p, addr := startTLSWithConfig(t, cfg, actsTable(1, startBackend(t, 1, nil)))
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(testTimeout))
		local.Until(t, "it is accepted", func() bool {
			n := 0
			p.clients.each(func(*clientConn) { n++ })
			return n == 1
		})
		stopped := make(chan struct{})
		start := time.Now()
		go func() { p.stop(); close(stopped) }()
		local.Until(t, "it drains", p.clients.stopping.Load)
		if !silent {
			s := tls.Client(c, &tls.Config{InsecureSkipVerify: true})
			io.WriteString(s, postRequest)
			resp, err := http.ReadResponse(bufio.NewReader(s), nil)
			if err != nil || resp.StatusCode != 200 || !resp.Close {
				t.Errorf("%+v, %v", resp, err)
			}
			s.Close()
		}
		await(t, stopped, "the end")
		if took := time.Since(start); took > testTimeout/2 {
			t.Errorf("silent %t: the end took %s", silent, took)
		}
	}
}

// TestHTTP2AfterShutdownGetsGoAway: a connection for which net/http takes no other any more is told
// that none of its requests was taken.
func TestHTTP2AfterShutdownGetsGoAway(t *testing.T) {
	cert, key := writeCertFiles(t, t.TempDir(), 1)
	l, err := Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	secure, err := Secure(l, cert, key)
	if err != nil {
		t.Fatal(err)
	}
	p := New(Config{Node: "n1"}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	served := make(chan struct{})
	go func() {
		defer close(served)
		conn, err := secure.Accept()
		if err != nil {
			return
		}
		closed := newConnListener()
		closed.Close()
		p.serveConn(context.WithoutCancel(t.Context()), conn, "", closed)
	}()
	f := dialHTTP2(t, l.Addr().String(), 1<<16)
	f.sendHeaders(true, ":method", "GET", ":scheme", "https", ":path", "/", ":authority", "h")
	if frame, err := f.ReadFrame(); err != nil || frame.Header().Type != http2.FrameSettings {
		t.Errorf("first comes %v, %v", frame, err)
	}
	frame, err := f.ReadFrame()
	if away, ok := frame.(*http2.GoAwayFrame); !ok || away.LastStreamID != 0 || away.ErrCode != http2.ErrCodeNo {
		t.Errorf("then comes %v, %v", frame, err)
	}
	if frame, err := f.ReadFrame(); err != io.EOF {
		t.Errorf("at the end comes %v, %v", frame, err)
	}
	f.conn.Close()
	await(t, served, "the end")
}

// TestLongFinalResponseIsDelivered: what of a last answer is still on its way when the proxy has written
// all of it arrives, also where the client has sent more than is read.
func TestLongFinalResponseIsDelivered(t *testing.T) {
	body := randomBytes(2 << 20)
	for name, c := range map[string]struct{ sent, more string }{
		"the node ends":              {getRequest, getRequest},
		"the client ends, with more": {"GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n\r\n", "\r\n"},
	} {
		t.Run(name, func(t *testing.T) {
			entered, release := make(chan struct{}), make(chan struct{})
			p := startWithConfig(t, Config{DrainTimeout: testTimeout}, untimedTable(startBackend(t, 1, func(w http.ResponseWriter, _ *http.Request) {
				entered <- struct{}{}
				<-release
				w.Header().Set("Content-Length", fmt.Sprint(len(body)))
				w.Write(body)
			})))
			w := dialProxy(t, p)
			w.send(c.sent)
			await(t, entered, "the request")
			if c.sent == getRequest {
				go p.stop()
				local.Until(t, "it drains", p.clients.stopping.Load)
			}
			w.send(c.more)
			close(release)
			resp, err := http.ReadResponse(w.in, nil)
			if err != nil || !resp.Close {
				t.Fatalf("%+v, %v", resp, err)
			}
			tick := time.NewTicker(time.Millisecond)
			defer tick.Stop()
			var got bytes.Buffer
			for err == nil { // slower than it can be sent
				_, err = io.CopyN(&got, resp.Body, 64<<10)
				<-tick.C
			}
			if err != io.EOF || !bytes.Equal(got.Bytes(), body) {
				t.Errorf("%d bytes came of %d: %v", got.Len(), len(body), err)
			}
			w.Close()
		})
	}
}

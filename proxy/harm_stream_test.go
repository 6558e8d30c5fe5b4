package proxy

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/memnet"
	"orch/scripts/testkit/testutil"
)

// inVirtualTime runs test with a proxy in front of app, on a network without latency.
func (h harmSetup) inVirtualTime(t *testing.T, app http.HandlerFunc, test func(*testing.T, harmClient)) {
	if raceDetector { // see withSite
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}

	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // net/http waits before it closes a connection with unread input

		network := memnet.New()
		network.SetLatency(0)
		host := network.Host("127.0.0.1")
		listen := func(addr string) net.Listener {
			l, err := host.Listen(addr)
			if err != nil {
				t.Fatal(err)
			}
			return l
		}
		front, back := listen("127.0.0.1:80"), listen("127.0.0.1:81")
		url := "http://" + front.Addr().String()
		if h.clientHTTP2 { // without TLS, the proxy detects HTTP/2 only on a socket
			cert, key := writeCertFiles(t, t.TempDir(), 1)
			secure, err := NewTLSListener(front, cert, key, os.ReadFile)
			if err != nil {
				t.Fatal(err)
			}
			front, url = secure, "https://"+front.Addr().String()
		}

		dial := func(ctx context.Context, _ net.Dialer, _, addr string) (net.Conn, error) {
			return host.Dial(ctx, addr)
		}
		p := New(Config{Node: "n1", Dial: dial}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		table := h.table(Row{Number: 1, Generation: 1, Addr: back.Addr().String(), Direct: true})
		table.Services[0].Timeout = 30 * time.Second
		p.SetTable(table)

		ctx, stop := context.WithCancel(t.Context())
		server := &http.Server{Handler: app}
		var running sync.WaitGroup
		running.Go(func() { server.Serve(back) })
		running.Go(func() { p.Run(ctx, front) })
		defer running.Wait()
		defer server.Close()
		defer stop()

		transport := &http.Transport{
			Protocols:       new(http.Protocols),
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				return host.Dial(ctx, addr)
			},
		}
		transport.Protocols.SetHTTP1(!h.clientHTTP2)
		transport.Protocols.SetHTTP2(h.clientHTTP2)
		defer transport.CloseIdleConnections()

		c := harmClient{&optionClient{&testProxy{Proxy: p}, url, transport}, h}
		test(t, c)
		c.awaitReleased(t)
	})
}

// harmLiveStream returns count lines of the given size, one in each interval. Each begins with the time of sending.
func harmLiveStream(count, size int, interval time.Duration) io.Reader {
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		for range count {
			if _, err := fmt.Fprintf(w, "%-*d\n", size-1, time.Now().UnixNano()); err != nil {
				return
			}
			time.Sleep(interval)
		}
	}()
	return r
}

// harmDelays reads a harmLiveStream, and returns how late each line was.
func harmDelays(stream io.Reader) (delays []time.Duration) {
	for lines := bufio.NewScanner(stream); lines.Scan(); {
		var sent int64
		fmt.Sscan(lines.Text(), &sent)
		delays = append(delays, time.Since(time.Unix(0, sent)))
	}
	return delays
}

// wantDelays checks that no line is lost, that none is later than limit, and that the stream catches up.
func (h harmSetup) wantDelays(t *testing.T, delays []time.Duration, count int, limit time.Duration) {
	t.Helper()
	if len(delays) != count {
		t.Fatalf("%d lines arrived, want %d", len(delays), count)
	}
	if !h.defaults {
		limit = 0
	}

	for i, delay := range delays {
		if delay > limit {
			t.Fatalf("line %d was %v late, want at most %v", i, delay, limit)
		}
	}
	if last := delays[count-1]; last > 0 {
		t.Errorf("the last line was %v late, want no delay", last)
	}
}

func TestHarmLiveUpload(t *testing.T) {
	for _, stream := range []struct {
		name            string
		count, size     int
		interval, limit time.Duration
	}{
		{"steady", 500, 1000, 200 * time.Millisecond, 30 * time.Second},
		{"with pauses", 50, 4000, 2 * time.Second, time.Second},
		{"more than fits in memory", 200, 32_000, 200 * time.Millisecond, 30 * time.Second},
	} {
		t.Run(stream.name, func(t *testing.T) {
			harmForEach(t, func(t *testing.T, h harmSetup) {
				var delays []time.Duration
				app := func(_ http.ResponseWriter, r *http.Request) { delays = harmDelays(r.Body) }

				h.inVirtualTime(t, app, func(t *testing.T, c harmClient) {
					body := harmLiveStream(stream.count, stream.size, stream.interval)
					if got := harmDescribe(c.do(t.Context(), "PUT", "/", body, harmUnknown)); got != "200 " {
						t.Fatalf("response = %q, want 200", got)
					}
					synctest.Wait()
					h.wantDelays(t, delays, stream.count, stream.limit)
				})
			})
		})
	}
}

// harmEcho starts its response after delay, and then returns whatever arrives.
func harmEcho(delay time.Duration) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		controller := http.NewResponseController(w)
		controller.EnableFullDuplex()
		time.Sleep(delay)

		buf := make([]byte, 4<<10)
		for controller.Flush() == nil {
			n, err := r.Body.Read(buf)
			w.Write(buf[:n])
			if err != nil {
				return
			}
		}
	}
}

// TestHarmDuplexDialogue has a client that waits for the response's header, and then for the echo of each message.
func TestHarmDuplexDialogue(t *testing.T) {
	harmForEach(t, func(t *testing.T, h harmSetup) {
		h.inVirtualTime(t, harmEcho(0), func(t *testing.T, c harmClient) {
			body, messages := io.Pipe()
			defer messages.Close()
			began := time.Now()
			resp, err := c.do(t.Context(), "POST", "/", body, harmUnknown)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()

			delays := []time.Duration{time.Since(began)}
			echoes := bufio.NewReader(resp.Body)
			for i := range 10 {
				time.Sleep(20 * time.Second)
				sent, message := time.Now(), fmt.Sprintln("message", i)
				io.WriteString(messages, message)
				if echo, err := echoes.ReadString('\n'); echo != message {
					t.Fatalf("echo = %q, %v, want %q", echo, err, message)
				}
				delays = append(delays, time.Since(sent))
			}
			h.wantDelays(t, delays, 11, time.Second)
		})
	})
}

// TestHarmDuplexTrickle sends less than MinBodyRate, which is allowed once the container has responded.
func TestHarmDuplexTrickle(t *testing.T) {
	harmForEach(t, func(t *testing.T, h harmSetup) {
		h.inVirtualTime(t, harmEcho(2*time.Second), func(t *testing.T, c harmClient) {
			resp, err := c.do(t.Context(), "POST", "/", harmLiveStream(200, 24, 400*time.Millisecond), harmUnknown)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()

			if lines := len(harmDelays(resp.Body)); resp.StatusCode != http.StatusOK || lines != 200 {
				t.Errorf("response = %s with %d lines, want 200 with 200 lines", resp.Status, lines)
			}
		})
	})
}

// TestHarmSlowUpload takes longer than the service's timeout, and than a stream is read ahead.
func TestHarmSlowUpload(t *testing.T) {
	harmForEach(t, func(t *testing.T, h harmSetup) {
		harmForEachLength(t, 300*1000, func(t *testing.T, length int64) {
			app := func(w http.ResponseWriter, r *http.Request) {
				lines := len(harmDelays(r.Body))
				time.Sleep(29 * time.Second)
				fmt.Fprint(w, lines)
			}
			h.inVirtualTime(t, app, func(t *testing.T, c harmClient) {
				body := harmLiveStream(300, 1000, 500*time.Millisecond)
				if got := <-c.upload(t.Context(), body, length); got != "200 300" {
					t.Errorf("response = %q, want 200 and 300 lines", got)
				}
			})
		})
	})
}

// TestHarmLiveResponse checks that no event is delayed, also in the response to an upload.
func TestHarmLiveResponse(t *testing.T) {
	for _, contentType := range []string{"text/event-stream", "application/x-ndjson"} {
		t.Run(contentType, func(t *testing.T) {
			app := func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				w.Header().Set("Content-Type", contentType)
				for lines := bufio.NewScanner(harmLiveStream(20, 30, 5*time.Second)); lines.Scan(); {
					fmt.Fprintln(w, lines.Text())
					http.NewResponseController(w).Flush()
				}
			}

			harmForEach(t, func(t *testing.T, h harmSetup) {
				h.inVirtualTime(t, app, func(t *testing.T, c harmClient) {
					resp, err := c.do(t.Context(), "POST", "/", harmData(100_000), 100_000)
					if err != nil {
						t.Fatal(err)
					}
					defer resp.Body.Close()

					h.wantDelays(t, harmDelays(resp.Body), 20, 0)
				})
			})
		})
	}
}

// TestHarmLiveResponseNoticesSlowClient covers applications that skip data, such as a camera's frames, while
// their client is behind. A spool would hide that from them, and the client would fall ever further behind.
func TestHarmLiveResponseNoticesSlowClient(t *testing.T) {
	for name, field := range map[string][2]string{
		"events":    {"Content-Type", "text/event-stream"},
		"camera":    {"Content-Type", "multipart/x-mixed-replace; boundary=frame"},
		"on demand": {"X-Accel-Buffering", "no"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			harmForEach(t, func(t *testing.T, h harmSetup) {
				c := h.serve(t, func(w http.ResponseWriter, r *http.Request) {
					w.Header().Set(field[0], field[1])
					harmApp(w, r)
				})

				resp := c.download(t, harmDownloadSize, harmUnknown)
				c.awaitBlockedSweeps(t)
				if used := c.proxy.bufferMemory.used.Load(); used > 0 {
					t.Errorf("the response holds %d bytes of the budget, want none", used)
				}
				harmWantDownload(t, resp.Body, harmDownloadSize)
			})
		})
	}
}

// awaitBlockedSweeps waits until a response that nobody reads would have been spooled.
func (c harmClient) awaitBlockedSweeps(t *testing.T) {
	t.Helper()
	awaitSweep(t, c.proxy.Proxy, (blockedSweeps+2)*sweepInterval)
}

func TestHarmWebSocket(t *testing.T) {
	for name, pp := range map[string]protocolPair{"plain": {}, "TLS": {secure: true}} {
		t.Run(name, func(t *testing.T) {
			harmWithControl(t, pp, func(t *testing.T, h harmSetup) {
				closed := make(chan error, 2)
				c := h.startProxy(t, Config{SpoolDir: t.TempDir()}, h.table(webSocketEchoRow(t, closed)))
				runWebSocketSession(t, c.url, closed)
			})
		})
	}
}

// TestHarmGRPC also checks that a stream is not read ahead, which would delay it.
func TestHarmGRPC(t *testing.T) {
	harmWithControl(t, protocolPair{clientHTTP2: true}, func(t *testing.T, h harmSetup) {
		row, _, _ := serveGRPC(t, 1)
		c := h.startProxy(t, Config{SpoolDir: t.TempDir()}, h.table(row))
		client := newGRPCClient(t, strings.TrimPrefix(c.url, "http://"), false)
		testUnary(t, t.Context(), client)
		testStreams(t, t.Context(), client)

		stream, err := client.FullDuplexCall(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		testutil.WaitFor(t, "the silent call has a container", func() bool { return len(c.proxy.InFlight()) > 0 })
		testutil.WaitFor(t, "the call holds no buffer", func() bool { return c.proxy.bufferMemory.used.Load() == 0 })

		stream.CloseSend()
		if _, err := stream.Recv(); err != io.EOF {
			t.Errorf("end of the call = %v, want EOF", err)
		}
	})
}

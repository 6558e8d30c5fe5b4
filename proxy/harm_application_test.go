package proxy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/proxy/http1"
	"orch/scripts/testkit/testutil"
)

// harmCountedBody counts the bytes that a client has taken for sending.
type harmCountedBody struct {
	io.Reader
	taken atomic.Int64
}

func (b *harmCountedBody) Read(buf []byte) (int, error) {
	n, err := b.Reader.Read(buf)
	b.taken.Add(int64(n))
	return n, err
}

// TestHarmEarlyRefusal checks that a client with Expect gets the container's own refusal. A body that is too
// large to be read ahead is not even sent over HTTP/1.1.
func TestHarmEarlyRefusal(t *testing.T) {
	for name, body := range map[string]struct{ size, length int64 }{
		"small":          {2000, 2000},
		"on disk":        {harmUploadSize, harmUploadSize},
		"unknown length": {harmUploadSize, harmUnknown},
		"too large":      {maxSpooled + 1, maxSpooled + 1},
	} {
		for _, status := range []int{http.StatusUnauthorized, http.StatusRequestEntityTooLarge} {
			t.Run(fmt.Sprint(name, " ", status), func(t *testing.T) {
				t.Parallel()
				harmForEach(t, func(t *testing.T, h harmSetup) {
					c := h.serve(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "refused", status) })
					c.transport.ExpectContinueTimeout = testTimeout
					data := &harmCountedBody{Reader: harmData(body.size)}

					result := await(t, c.upload(t.Context(), data, body.length, "Expect", "100-continue"), "a refusal")
					if want := fmt.Sprint(status, " refused\n"); result != want {
						t.Errorf("upload = %q, want %q", result, want)
					}

					maySend := h.clientHTTP2 || (h.defaults && body.length <= maxSpooled)
					if taken := data.taken.Load(); taken > 0 && !maySend {
						t.Errorf("the client has sent %d bytes, want none", taken)
					}
				})
			})
		}
	}
}

// TestHarmProxyRefusesBeforeBody checks that the proxy's own refusals do not ask for the body.
func TestHarmProxyRefusesBeforeBody(t *testing.T) {
	for status, restrict := range map[string]func(*Service){
		"401 ": func(s *Service) { s.BasicAuth = map[string]string{"admin": "no hash"} },
		"413 ": func(s *Service) { s.MaxBody = 1000 },
	} {
		t.Run(status, func(t *testing.T) {
			harmForEach(t, func(t *testing.T, h harmSetup) {
				table := h.table(h.startRow(t, 1, harmApp))
				restrict(&table.Services[0])
				c := h.startProxy(t, Config{SpoolDir: t.TempDir()}, table)
				c.transport.ExpectContinueTimeout = testTimeout
				data := &harmCountedBody{Reader: harmData(harmUploadSize)}

				result := await(t, c.upload(t.Context(), data, harmUploadSize, "Expect", "100-continue"), "the refusal")
				if taken := data.taken.Load(); !strings.HasPrefix(result, status) || taken > 0 {
					t.Errorf("upload = %q after %d bytes, want %sand no bytes", result, taken, status)
				}
			})
		})
	}
}

// TestHarmBodySizes covers the sizes at which a body moves to another place.
func TestHarmBodySizes(t *testing.T) {
	edges := []int64{1, maxInlineBody, copySize - http1.MaxTrailer, copySize, maxSpooledMemory, maxSpooledMemory + diskStep}
	harmForEachWithTLS(t, func(t *testing.T, h harmSetup) {
		c := h.serve(t, harmApp)
		c.transport.ExpectContinueTimeout = testTimeout
		for _, edge := range edges {
			for size := edge - 1; size <= edge+1; size++ {
				harmWantUpload(t, <-c.upload(t.Context(), harmData(size), size), size)
				harmWantUpload(t, <-c.upload(t.Context(), harmData(size), harmUnknown, "Expect", "100-continue"), size)
			}
		}
	})
}

func TestHarmSlowDownloadIsIntact(t *testing.T) {
	harmForEachEnding(t, harmDownloadSize, func(t *testing.T, h harmSetup, length int64) {
		c := h.serve(t, harmApp)
		resp := c.download(t, harmDownloadSize, length)
		c.awaitSpoolFile(t)
		harmWantDownload(t, resp.Body, harmDownloadSize)
		harmWantDownload(t, c.download(t, 1000, 1000).Body, 1000)
	})
}

// TestHarmSpooledResponseGoesOn has a client that catches up with a spool, and then waits for the container.
func TestHarmSpooledResponseGoesOn(t *testing.T) {
	harmForEach(t, func(t *testing.T, h harmSetup) {
		resume := make(chan struct{})
		c := h.serve(t, func(w http.ResponseWriter, r *http.Request) {
			for range 2 {
				harmApp(w, r)
				http.NewResponseController(w).Flush()
				harmPause{r.Context(), resume}.Read(nil)
			}
		})

		resp := c.download(t, harmDownloadSize, harmUnknown)
		for range 2 {
			c.awaitSpoolFile(t)
			harmWantDownload(t, io.LimitReader(resp.Body, harmDownloadSize), harmDownloadSize)
			testutil.WaitFor(t, "the disk is released", func() bool { return c.proxy.bufferDisk.used.Load() == 0 })
			resume <- struct{}{}
		}
		harmWantDownload(t, resp.Body, 0)
	})
}

// TestHarmResumableUpload checks that the container gets the part that was sent before the connection broke.
// Otherwise a client on a bad network starts from the same offset for ever.
func TestHarmResumableUpload(t *testing.T) {
	for field, value := range map[string]string{"Tus-Resumable": "1.0.0", "Upload-Complete": "?1"} {
		t.Run(field, func(t *testing.T) {
			harmForEach(t, func(t *testing.T, h harmSetup) {
				var stored atomic.Int64
				app := func(_ http.ResponseWriter, r *http.Request) {
					n, _ := io.Copy(io.Discard, r.Body)
					stored.Store(n)
				}

				h.inVirtualTime(t, app, func(t *testing.T, c harmClient) {
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
					defer cancel()
					<-c.upload(ctx, harmPausedData(ctx, 200_000, 100_000, nil), 200_000, field, value)

					synctest.Wait()
					if n := stored.Load(); n != 100_000 {
						t.Errorf("the container has stored %d bytes, want 100000", n)
					}
				})
			})
		})
	}
}

// TestHarmResetLosesNoRequestBody has a container that responds first, and reads the body when the proxy has finished.
func TestHarmResetLosesNoRequestBody(t *testing.T) {
	const size = 12_000
	harmForEach(t, func(t *testing.T, h harmSetup) {
		sent, finished, received := make(chan struct{}), make(chan struct{}), make(chan string, 1)
		row := scriptedRow(t, 1, func(conn *scriptedConn) {
			conn.readHeader()
			<-sent
			conn.send("HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n")
			<-finished
			received <- harmChecksum(io.LimitReader(conn.in, size))
		})
		c := h.startProxy(t, Config{SpoolDir: t.TempDir()}, h.table(row))

		result := c.upload(t.Context(), harmData(size), size)
		testutil.WaitFor(t, "the request has a container", func() bool { return len(c.proxy.InFlight()) > 0 })
		awaitSweep(t, c.proxy.Proxy, 2*sweepInterval)
		close(sent)
		if got := await(t, result, "the response"); got != "202 " {
			t.Errorf("response = %q, want 202", got)
		}
		awaitDrained(t, c.proxy, 1)
		close(finished)

		if got, want := await(t, received, "the body"), harmChecksum(harmData(size)); got != want {
			t.Errorf("the container has read %q, want %q", got, want)
		}
	})
}

// TestHarmContainerIgnoresBody has a container that needs no body for its large response. If it closed the
// connection with the body unread, its kernel would send a reset and drop the end of the response.
func TestHarmContainerIgnoresBody(t *testing.T) {
	for _, size := range []int64{100, 12_000, 100_000} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			harmForEach(t, func(t *testing.T, h harmSetup) {
				c := h.serve(t, func(w http.ResponseWriter, _ *http.Request) { io.Copy(w, harmData(8<<20)) })
				for range 3 {
					resp, err := c.do(t.Context(), "POST", "/", harmData(size), size)
					if err != nil {
						t.Fatal(err)
					}
					harmWantDownload(t, resp.Body, 8<<20)
					resp.Body.Close()
				}
			})
		})
	}
}

// TestHarmClientKeepsItsConnection checks that the end of a container's connection is not passed on.
func TestHarmClientKeepsItsConnection(t *testing.T) {
	harmForEach(t, func(t *testing.T, h harmSetup) {
		c := h.serve(t, harmApp)
		c.transport.MaxConnsPerHost = 1
		conns := map[net.Conn]bool{}
		trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { conns[info.Conn] = true }}
		ctx := httptrace.WithClientTrace(t.Context(), trace)

		for range 5 {
			if got := harmDescribe(c.do(ctx, "GET", "/?size=0&length=0", nil, 0)); got != "200 " {
				t.Fatalf("response = %q, want 200", got)
			}
		}
		if len(conns) != 1 {
			t.Errorf("the client has used %d connections, want 1", len(conns))
		}
	})
}

// TestHarmBusyContainerReloads has a server that closes its idle connections once, as nginx does for a new
// configuration. Without kept connections, its requests would fill the table of connection tracking.
func TestHarmBusyContainerReloads(t *testing.T) {
	harmForEach(t, func(t *testing.T, h harmSetup) {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, r.RemoteAddr)
		}))
		t.Cleanup(server.Close)
		row := Row{Number: 1, Generation: 1, Node: "n1", Addr: server.Listener.Addr().String(), Direct: true}
		c := h.startProxy(t, Config{}, h.table(row))
		c.proxy.routing.Load().services["acts"].rows[0].reuse.busyUntil.Store(1 << 50)

		for reloads := range 3 {
			conns := map[string]bool{}
			for range 10 {
				_, conn := c.get(t, "/")
				conns[conn] = true
				awaitDrained(t, c.proxy, 1)
			}
			if len(conns) != 1 {
				t.Fatalf("after %d reloads, 10 requests have used %d connections, want 1", reloads, len(conns))
			}
			server.CloseClientConnections()
		}
	})
}

package proxy

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"orch/scripts/testkit/testutil"
)

// harmForEachEnding runs test for bodies of known and unknown length, and checks that no goroutine is left.
// The cleanup of each harmClient checks the budget and the files.
func harmForEachEnding(t *testing.T, size int64, test func(t *testing.T, h harmSetup, length int64)) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	harmForEachWithTLS(t, func(t *testing.T, h harmSetup) {
		harmForEachLength(t, size, func(t *testing.T, length int64) { test(t, h, length) })
	})
}

// beginUpload returns when the proxy has most of an upload. The rest follows when resume is closed.
func (c harmClient) beginUpload(t *testing.T, ctx context.Context, length int64) (<-chan string, chan struct{}) {
	t.Helper()
	resume := make(chan struct{})
	result := c.upload(ctx, harmPausedData(ctx, harmUploadSize, 2<<20, resume), length)
	testutil.WaitFor(t, "the upload is on disk or has a container", func() bool {
		return c.proxy.bufferDisk.used.Load() > 0 || len(c.proxy.InFlight()) > 0
	})
	return result, resume
}

func harmWantFailure(t *testing.T, result string) {
	t.Helper()
	if strings.HasPrefix(result, "200 ") {
		t.Errorf("upload = %q, want a failure", result)
	}
}

func harmWantCutDownload(t *testing.T, body io.Reader) {
	t.Helper()
	if n, err := io.Copy(io.Discard, body); err == nil {
		t.Errorf("the download looks complete after %d bytes, want an error", n)
	}
}

func (c harmClient) awaitIdle(t *testing.T) {
	t.Helper()
	c.awaitReleased(t)
	awaitDrained(t, c.proxy, 1)
}

func TestHarmClientLeavesDuringUpload(t *testing.T) {
	harmForEachEnding(t, harmUploadSize, func(t *testing.T, h harmSetup, length int64) {
		c := h.serve(t, func(_ http.ResponseWriter, r *http.Request) {
			if n, err := io.Copy(io.Discard, r.Body); err == nil {
				t.Errorf("the upload looks complete after %d bytes, want an error", n)
			}
		})

		ctx, leave := context.WithCancel(t.Context())
		result, _ := c.beginUpload(t, ctx, length)
		leave()
		harmWantFailure(t, await(t, result, "the upload to end"))

		c.awaitIdle(t)
		if c.proxy.suspected.count() > 0 {
			t.Error("the container is suspected, want the client to be at fault")
		}
	})
}

func TestHarmClientLeavesDuringDownload(t *testing.T) {
	harmForEachEnding(t, harmDownloadSize, func(t *testing.T, h harmSetup, length int64) {
		c := h.serve(t, harmApp)
		resp := c.download(t, harmDownloadSize, length)
		c.awaitSpoolFile(t)
		resp.Body.Close()
		c.awaitIdle(t)
	})
}

func TestHarmUploadStalls(t *testing.T) {
	harmForEach(t, func(t *testing.T, h harmSetup) {
		harmForEachLength(t, 200_000, func(t *testing.T, length int64) {
			h.inVirtualTime(t, harmApp, func(t *testing.T, c harmClient) {
				ctx, cancel := context.WithTimeout(t.Context(), 70*time.Second)
				defer cancel()

				result := <-c.upload(ctx, harmPausedData(ctx, 200_000, 100_000, nil), length)
				if !strings.HasPrefix(result, "408 ") {
					t.Errorf("upload = %q, want 408", result)
				}
			})
		})
	})
}

func TestHarmContainerNeverResponds(t *testing.T) {
	app := func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
	}

	harmForEach(t, func(t *testing.T, h harmSetup) {
		harmForEachLength(t, 200_000, func(t *testing.T, length int64) {
			h.inVirtualTime(t, app, func(t *testing.T, c harmClient) {
				if result := <-c.upload(t.Context(), harmData(200_000), length); !strings.HasPrefix(result, "504 ") {
					t.Errorf("upload = %q, want 504", result)
				}
			})
		})
	})
}

// TestHarmPausedStreamFindsNoContainer ends a request while its read ahead is still waiting for the client.
func TestHarmPausedStreamFindsNoContainer(t *testing.T) {
	harmForEach(t, func(t *testing.T, h harmSetup) {
		h.inVirtualTime(t, harmApp, func(t *testing.T, c harmClient) {
			c.proxy.SetTable(h.table())
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()

			result := <-c.upload(ctx, harmPausedData(ctx, 2000, 1000, nil), harmUnknown)
			if !strings.HasPrefix(result, "503 ") {
				t.Errorf("upload = %q, want 503", result)
			}
		})
	})
}

func TestHarmDownloadStalls(t *testing.T) {
	testutil.SlowTier(t)
	harmForEachEnding(t, harmDownloadSize, func(t *testing.T, h harmSetup, length int64) {
		cfg := Config{SpoolDir: t.TempDir(), BodyTimeout: time.Second}
		c := h.startProxy(t, cfg, h.table(h.startRow(t, 1, harmApp)))
		resp := c.download(t, harmDownloadSize, length)
		awaitDrained(t, c.proxy, 1)
		harmWantCutDownload(t, resp.Body)
	})
}

func TestHarmContainerDiesDuringUpload(t *testing.T) {
	harmForEachEnding(t, harmUploadSize, func(t *testing.T, h harmSetup, length int64) {
		c := h.serve(t, func(_ http.ResponseWriter, r *http.Request) {
			io.CopyN(io.Discard, r.Body, 1<<20)
			panic(http.ErrAbortHandler)
		})

		harmWantFailure(t, await(t, c.upload(t.Context(), harmData(harmUploadSize), length), "the upload to end"))
		c.awaitIdle(t)
	})
}

func TestHarmContainerDiesDuringDownload(t *testing.T) {
	harmForEachEnding(t, 2*harmDownloadSize, func(t *testing.T, h harmSetup, length int64) {
		die := make(chan struct{})
		c := h.serve(t, func(w http.ResponseWriter, r *http.Request) {
			harmApp(w, r)
			harmPause{r.Context(), die}.Read(nil)
			panic(http.ErrAbortHandler)
		})

		resp := c.download(t, harmDownloadSize, length)
		c.awaitSpoolFile(t)
		close(die)
		harmWantCutDownload(t, resp.Body)
		c.awaitIdle(t)
	})
}

func TestHarmShutdownEndsTransfers(t *testing.T) {
	harmForEachEnding(t, harmUploadSize, func(t *testing.T, h harmSetup, length int64) {
		if h.secure {
			testutil.SlowTier(t) // crypto/tls tries for 5 s to notify a client that does not read
		}

		cfg := Config{SpoolDir: t.TempDir(), DrainTimeout: 50 * time.Millisecond}
		c := h.startProxy(t, cfg, h.table(h.startRow(t, 1, harmApp)))
		result, resume := c.beginUpload(t, t.Context(), length)
		resp := c.download(t, harmDownloadSize, harmUnknown)
		if h.defaults {
			testutil.WaitFor(t, "both bodies are on disk", func() bool { return harmOpenFiles(cfg.SpoolDir) == 2 })
		}

		awaitStop(t, c.proxy)
		c.awaitReleased(t)
		close(resume)
		harmWantFailure(t, await(t, result, "the upload to end"))
		harmWantCutDownload(t, resp.Body)
	})
}

// harmReplaceableRow returns a container, and a function that stops it unless it has a request in flight.
func harmReplaceableRow(t *testing.T) (row Row, stopIfDrained func(*Proxy)) {
	l, err := net.Listen("tcp", testutil.ReserveAddr())
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(harmApp)}
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(l) })
	t.Cleanup(func() {
		server.Close()
		serving.Wait()
	})

	return Row{Number: 1, Generation: 1, Node: "n1", Addr: l.Addr().String(), Direct: true}, func(p *Proxy) {
		if len(p.InFlight()) == 0 {
			server.Close()
		}
	}
}

func TestHarmUploadSurvivesDrain(t *testing.T) {
	harmForEachEnding(t, harmUploadSize, func(t *testing.T, h harmSetup, length int64) {
		old, stopIfDrained := harmReplaceableRow(t)
		replacement := h.startRow(t, 2, harmApp)
		c := h.startProxy(t, Config{SpoolDir: t.TempDir()}, h.table(old))
		result, resume := c.beginUpload(t, t.Context(), length)

		old.Draining = true
		c.proxy.SetTable(h.table(old, replacement))
		stopIfDrained(c.proxy.Proxy)
		close(resume)

		harmWantUpload(t, await(t, result, "the upload"), harmUploadSize)
		if c.proxy.suspected.count() > 0 {
			t.Error("the drained container has been tried and is suspected")
		}
	})
}

// TestHarmUploadSurvivesMovedRoute gives the route to another service, while the first one still runs.
func TestHarmUploadSurvivesMovedRoute(t *testing.T) {
	harmForEachEnding(t, harmUploadSize, func(t *testing.T, h harmSetup, length int64) {
		blue, green := h.startRow(t, 1, harmApp), h.startRow(t, 1, harmApp)
		c := h.startProxy(t, Config{SpoolDir: t.TempDir()}, h.table(blue))
		result, resume := c.beginUpload(t, t.Context(), length)

		table := h.table(green)
		table.Services = append(table.Services, h.table(blue).Services...)
		table.Services[0].Name = "green"
		table.Services[1].Routes = []string{"/old"}
		c.proxy.SetTable(table)
		close(resume)

		harmWantUpload(t, await(t, result, "the upload"), harmUploadSize)
	})
}

// TestHarmUploadSurvivesReload also replaces the container after the reload, which the old process learns by Follow.
func TestHarmUploadSurvivesReload(t *testing.T) {
	harmForEach(t, func(t *testing.T, h harmSetup) {
		harmForEachLength(t, harmUploadSize, func(t *testing.T, length int64) {
			old, stopIfDrained := harmReplaceableRow(t)
			replacement := h.startRow(t, 2, harmApp)
			c := h.startProxy(t, Config{SpoolDir: t.TempDir(), DialTimeout: testTimeout}, h.table())
			takeOver, ended := harmReplaceProcess(t, &c, h.table(old))

			result, resume := c.beginUpload(t, t.Context(), length)
			takeOver()
			testutil.WaitFor(t, "the old process drains", c.proxy.clients.stopping.Load)
			awaitSweep(t, c.proxy.Proxy, 2*sweepInterval) // longer than its DrainTimeout

			old.Draining = true
			c.proxy.Follow(h.table(old, replacement))
			stopIfDrained(c.proxy.Proxy)
			close(resume)

			harmWantUpload(t, await(t, result, "the upload"), harmUploadSize)
			if err := await(t, ended, "the old process to end"); err != nil {
				t.Error(err)
			}
		})
	})
}

// harmReplaceProcess gives c a new proxy, which another process can take over.
func harmReplaceProcess(t *testing.T, c *harmClient, table Table) (takeOver func(), ended <-chan error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cfg := c.proxy.cfg
	cfg.DrainTimeout = time.Millisecond
	p := New(cfg, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
	p.SetTable(table)
	c.proxy, c.url = &testProxy{Proxy: p}, "http://"+l.Addr().String()

	ctx, cancel := context.WithCancelCause(t.Context())
	result := make(chan error, 1)
	go func() { result <- p.Run(ctx, l) }()
	return func() { cancel(TakenOver{Until: t.Context()}) }, result
}

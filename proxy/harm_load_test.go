package proxy

import (
	"io"
	"net/http"
	"runtime"
	"sync/atomic"
	"testing"

	"orch/scripts/testkit/testutil"
)

// harmSlowUploads are uploads that have each sent a first part, and wait.
type harmSlowUploads struct {
	size    int64
	resume  chan struct{}
	results []<-chan string
}

func (c harmClient) beginSlowUploads(t *testing.T, count int, size int64) harmSlowUploads {
	uploads := harmSlowUploads{size: size, resume: make(chan struct{})}
	var waiting atomic.Int64
	for i := range count {
		data := harmData(size)
		pause := readerFunc(func([]byte) (int, error) {
			waiting.Add(1)
			return harmPause{t.Context(), uploads.resume}.Read(nil)
		})
		body := io.MultiReader(io.LimitReader(data, size-1000), pause, data)

		length := size
		if i%4 == 3 {
			length = harmUnknown
		}
		uploads.results = append(uploads.results, c.upload(t.Context(), body, length))
		if i%50 == 49 || i == count-1 { // more at once would overflow a listener's queue
			testutil.WaitFor(t, "the first parts are sent", func() bool { return waiting.Load() > int64(i) })
		}
	}
	return uploads
}

func (u harmSlowUploads) finish(t *testing.T) {
	close(u.resume)
	want, failed := "200 "+harmChecksum(harmData(u.size)), map[string]int{}
	for _, result := range u.results {
		if got := await(t, result, "an upload"); got != want {
			failed[got]++
		}
	}
	if len(failed) > 0 {
		t.Errorf("failed uploads = %v, want none", failed)
	}
}

func TestHarmThousandSlowUploads(t *testing.T) {
	testutil.SlowTier(t)
	harmForEach(t, func(t *testing.T, h harmSetup) {
		c := h.serve(t, harmApp)
		uploads := c.beginSlowUploads(t, 1000, 100_000)
		harmWantDownload(t, c.download(t, 1000, 1000).Body, 1000)
		uploads.finish(t)
	})
}

func harmLiveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc + stats.StackInuse)
}

// TestHarmMemoryAtTenTimesTheLoad takes 200 slow uploads and 5 slow downloads as usual. Ten times as many exceed the
// budget for memory, and for disk. The clients and the container share the heap, so the control is subtracted.
func TestHarmMemoryAtTenTimesTheLoad(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t)
	const uploads, downloads = 2000, 50

	var control int64
	harmForEach(t, func(t *testing.T, h harmSetup) {
		cfg := Config{SpoolDir: t.TempDir(), MaxInFlight: 2 * uploads, bufferDisk: 256 << 20}
		c := h.startProxy(t, cfg, h.table(h.startRow(t, 1, harmApp)))
		c.transport.HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
		before := harmLiveHeap()

		var responses []*http.Response
		for range downloads {
			responses = append(responses, c.download(t, harmDownloadSize/2, harmDownloadSize/2))
		}
		c.awaitSpoolFile(t)
		slow := c.beginSlowUploads(t, uploads, 200_000)
		c.awaitBlockedSweeps(t)

		grown := harmLiveHeap() - before
		memory, disk := c.proxy.bufferMemory.used.Load(), c.proxy.bufferDisk.used.Load()
		t.Logf("the heap has grown by %d MiB; the budget has %d MiB of memory and %d MiB of disk in use",
			grown>>20, memory>>20, disk>>20)
		if !h.defaults {
			control = grown
		} else if control > 0 && grown-control > defaultBufferMemory {
			t.Errorf("the heap has %d MiB more than in the control, want at most the budget", (grown-control)>>20)
		}
		if memory > defaultBufferMemory || disk > cfg.bufferDisk {
			t.Error("the budget is exceeded")
		}

		slow.finish(t)
		for _, resp := range responses {
			harmWantDownload(t, resp.Body, harmDownloadSize/2)
		}
	})
}

func TestHarmFiveGigabytes(t *testing.T) {
	testutil.SlowTier(t)
	testutil.WithoutRace(t)
	const size = 5_000_000_000
	want := harmChecksum(harmData(size))

	harmForEach(t, func(t *testing.T, h harmSetup) {
		harmForEachLength(t, size, func(t *testing.T, length int64) {
			c := h.serve(t, harmApp)
			if got := <-c.upload(t.Context(), harmData(size), length); got != "200 "+want {
				t.Errorf("upload = %q, want 200 and %q", got, want)
			}

			resp := c.download(t, size, length)
			c.awaitBlockedSweeps(t)
			if got := harmChecksum(resp.Body); got != want {
				t.Errorf("download = %q, want %q", got, want)
			}
		})
	})
}

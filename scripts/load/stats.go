package main

import (
	"fmt"
	"io"
	"maps"
	"math/bits"
	"slices"
	"sync"
	"time"
)

// requestStats counts responses by method and status and records their latency.
type requestStats struct {
	mu        sync.Mutex
	responses map[string]int64
	failures  int64
	total     int64
	samples   []string // the first few failures
	latency   histogram
	skipped   int64 // visits skipped because of the concurrency limit
}

const maxSamples = 5

func (t *requestStats) add(method string, status int, body string, took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.responses == nil {
		t.responses = map[string]int64{}
	}
	key := fmt.Sprintf("%s %d", method, status)
	if status == 0 {
		key = method + " no response"
	}
	t.responses[key]++
	t.total++
	t.latency.add(took)
	if status == 0 || status >= 400 {
		t.failures++
		if len(t.samples) < maxSamples {
			t.samples = append(t.samples, fmt.Sprintf("%s: %.160s", key, body))
		}
	}
}

func (t *requestStats) skip() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.skipped++
}

func (t *requestStats) failed() int64 { t.mu.Lock(); defer t.mu.Unlock(); return t.failures }
func (t *requestStats) count() int64  { t.mu.Lock(); defer t.mu.Unlock(); return t.total }

func (t *requestStats) print(out io.Writer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprintf(out, "%d requests, %d failed, p50 %s, p99 %s, longest %s\n", t.total, t.failures, t.latency.quantile(0.50), t.latency.quantile(0.99), t.latency.longest.Round(time.Millisecond))
	for _, k := range slices.Sorted(maps.Keys(t.responses)) {
		fmt.Fprintf(out, "  %-16s %d\n", k, t.responses[k])
	}
	for _, s := range t.samples {
		fmt.Fprintf(out, "  failed: %s\n", s)
	}
	if t.skipped > 0 {
		fmt.Fprintf(out, "%d visits were skipped at the concurrency limit: raise -people, or the service is too slow for this rate\n", t.skipped)
	}
}

// histogram records durations in eight buckets per power of two, so the error is at most 12%.
type histogram struct {
	counts  [64 * 8]int64
	total   int64
	longest time.Duration
}

func (h *histogram) add(d time.Duration) {
	h.counts[bucketIndex(d)]++
	h.total++
	h.longest = max(h.longest, d)
}

func bucketIndex(d time.Duration) int {
	n := uint64(max(d, 8))
	top := bits.Len64(n) - 1
	return top*8 + int(n>>(top-3)&7)
}

// quantile returns the upper edge of the bucket that contains the q-quantile.
func (h *histogram) quantile(q float64) time.Duration {
	want := int64(q * float64(h.total))
	var seen int64
	for i, n := range h.counts {
		seen += n
		if n > 0 && seen > want {
			edge := time.Duration((8 + i%8 + 1)) << (i/8 - 3)
			return min(edge, h.longest).Round(10 * time.Microsecond)
		}
	}
	return h.longest
}

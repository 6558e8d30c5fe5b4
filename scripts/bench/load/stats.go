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

func (r *requestStats) add(method string, status int, body string, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.responses == nil {
		r.responses = map[string]int64{}
	}
	key := fmt.Sprintf("%s %d", method, status)
	if status == 0 {
		key = method + " no response"
	}
	r.responses[key]++
	r.total++
	r.latency.add(took)
	if status == 0 || status >= 400 {
		r.failures++
		if len(r.samples) < maxSamples {
			r.samples = append(r.samples, fmt.Sprintf("%s: %.160s", key, body))
		}
	}
}

func (r *requestStats) skip() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.skipped++
}

func (r *requestStats) failed() int64 { r.mu.Lock(); defer r.mu.Unlock(); return r.failures }
func (r *requestStats) count() int64  { r.mu.Lock(); defer r.mu.Unlock(); return r.total }

func (r *requestStats) print(out io.Writer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintf(out, "%d requests, %d failed, p50 %s, p99 %s, longest %s\n", r.total, r.failures, r.latency.quantile(0.50),
		r.latency.quantile(0.99), r.latency.longest.Round(time.Millisecond))
	for _, k := range slices.Sorted(maps.Keys(r.responses)) {
		fmt.Fprintf(out, "  %-16s %d\n", k, r.responses[k])
	}
	for _, s := range r.samples {
		fmt.Fprintf(out, "  failed: %s\n", s)
	}
	if r.skipped > 0 {
		fmt.Fprintf(out, "%d visits were skipped at the concurrency limit: raise -people, or the service is too slow for this rate\n", r.skipped)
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

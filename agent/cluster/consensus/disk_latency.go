package consensus

import (
	"slices"
	"sync"
	"time"
)

const (
	// latencySamples is how many recent appends are remembered: twice what the 99.9th percentile
	// needs.
	latencySamples = 2048
	// writesPerHeartbeat is how many writes at the 99.9th percentile must fit into a heartbeat
	// timeout. Heartbeats wait behind writes, and several writes may be queued.
	writesPerHeartbeat = 5
	// Limits of the disk probe at startup.
	maxProbeWrites   = 64
	maxProbeDuration = 500 * time.Millisecond
)

// diskLatency records how long recent log appends took.
type diskLatency struct {
	mu      sync.Mutex
	samples [latencySamples]time.Duration
	n       int
}

func (l *diskLatency) observe(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.samples[l.n%latencySamples] = d
	l.n++
}

// p999 returns the 99.9th percentile. With fewer than 1,000 samples, that is the maximum.
func (l *diskLatency) p999() time.Duration {
	l.mu.Lock()
	s := slices.Clone(l.samples[:min(l.n, latencySamples)])
	l.mu.Unlock()
	if len(s) == 0 {
		return 0
	}
	slices.Sort(s)
	return s[len(s)-1-len(s)/1000]
}

// probe measures small writes to d, each with an fsync. It ignores errors, because the fence
// detects a failing disk on the first real write.
func (l *diskLatency) probe(d diskStore) {
	end := time.Now().Add(maxProbeDuration)
	for i := range uint64(maxProbeWrites) {
		start := time.Now()
		if start.After(end) || d.SetUint64([]byte("OrchDiskProbe"), i) != nil {
			return
		}
		l.observe(time.Since(start))
	}
}

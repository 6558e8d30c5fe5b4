// Package stats keeps one node's figures about requests and resources. Bounded memory holds them by
// the second for five minutes, and by the minute for a day. Files hold them by the minute for two days,
// and by the hour for 30. A file that is damaged or cannot be written only leaves a gap.
//
// Times are whole seconds of cluster time, so that the figures of all nodes can be added up. Nodes
// of different releases exchange the types that have JSON keys.
package stats

import (
	"math"
	"time"
)

// Histogram counts requests by latency. Bucket i ends at firstBound << i, and the last has no end.
type Histogram [17]uint32

const (
	firstBound = 1 << 17 * time.Nanosecond
	// MaxLatency is where the last bucket starts. LongHistogram divides that one.
	MaxLatency = firstBound << (len(Histogram{}) - 2)
)

// Add adds the counts of another histogram, which may be nil.
func (h *Histogram) Add(other *Histogram) {
	if other == nil {
		return
	}
	for i, n := range other {
		h[i] += n
	}
}

// Count returns the number of requests. h may be nil.
func (h *Histogram) Count() (sum uint64) {
	if h == nil {
		return 0
	}
	for _, n := range h {
		sum += uint64(n)
	}
	return sum
}

// Quantile interpolates within a bucket, as Prometheus does. For the last bucket it returns the lower
// bound, and without requests 0.
func (h *Histogram) Quantile(q float64) time.Duration {
	var l Latencies
	l.Add(Sample{Latency: h})
	return l.Quantile(q)
}

// LongHistogram counts the requests of the last bucket of a Histogram. It has four buckets for each
// doubling, and its last has no end.
type LongHistogram [21]uint32

// LongestLatency is where the last bucket of a LongHistogram starts. No percentile exceeds it.
const LongestLatency = MaxLatency << (len(LongHistogram{}) / 4)

// Latencies adds up the histograms of many samples, whose counts may exceed 32 bits.
type Latencies struct {
	short [len(Histogram{})]uint64
	long  [len(LongHistogram{})]uint64
}

// Add adds the requests of a sample.
func (l *Latencies) Add(s Sample) {
	for i := 0; s.Latency != nil && i < len(l.short); i++ {
		l.short[i] += uint64(s.Latency[i])
	}
	for i := 0; s.Long != nil && i < len(l.long); i++ {
		l.long[i] += uint64(s.Long[i])
	}
}

// Quantile interpolates within a bucket. It returns 0 without requests, and MaxLatency if the requests
// that took longer are in samples that an earlier release has stored.
func (l *Latencies) Quantile(q float64) time.Duration {
	d, rest := quantile(l.short[:], q, 0, func(i int) time.Duration { return firstBound << i })
	d, _ = quantile(l.long[:], rest, d, func(i int) time.Duration {
		return time.Duration(float64(MaxLatency) * math.Exp2(float64(i+1)/4))
	})
	return d
}

// quantile is for buckets from lower on. For the last bucket it returns the lower bound, and which
// quantile of that bucket is wanted.
func quantile(counts []uint64, q float64, lower time.Duration, end func(int) time.Duration) (time.Duration, float64) {
	var total uint64
	for _, n := range counts {
		total += n
	}
	rank, last := q*float64(total), len(counts)-1
	if rank == 0 {
		return lower, 0
	}
	for i, n := range counts[:last] {
		if rank <= float64(n) {
			return lower + time.Duration(float64(end(i)-lower)*rank/float64(n)), 0
		}
		rank, lower = rank-float64(n), end(i)
	}
	return lower, rank / float64(counts[last])
}

// Usage is an amount of resources: CPU in cores, and the rest in bytes.
type Usage struct {
	CPU    float32 `json:"cpu,omitempty"`
	Memory float32 `json:"memory,omitempty"`
	Disk   float32 `json:"disk,omitempty"`
}

// Plus returns the sum of two amounts.
func (u Usage) Plus(o Usage) Usage { return Usage{u.CPU + o.CPU, u.Memory + o.Memory, u.Disk + o.Disk} }

func (u Usage) times(f float32) Usage { return Usage{u.CPU * f, u.Memory * f, u.Disk * f} }

// Replicas counts containers.
type Replicas struct {
	Healthy int32 `json:"healthy"`
	Desired int32 `json:"desired"`
}

// Sample is what one node measured in a period. The zero value is a gap.
type Sample struct {
	Latency *Histogram `json:"latency,omitempty"` // nil without requests
	Errors  uint32     `json:"errors,omitempty"`
	// Connections counts the TCP connections that are not in Latency.
	Connections uint32 `json:"connections,omitempty"`
	// Seconds is for how long requests were counted.
	Seconds uint16 `json:"seconds,omitempty"`
	// Usage is the mean over usageSeconds. It is zero if nothing was measured.
	usageSeconds uint16
	Usage        Usage `json:"usage,omitzero"`
	// Replicas is from the last moment at which the most were missing.
	Replicas    Replicas `json:"replicas,omitzero"`
	HasReplicas bool     `json:"has_replicas,omitempty"`

	Long *LongHistogram `json:"long,omitempty"` // nil without such requests
	// Slow counts the requests that took longer than the service's alert.p95. It is not stored.
	Slow uint32 `json:"slow,omitempty"`
	// abandoned, excusedErrors and failedMillis are as in Responses. Only alerts need them.
	abandoned, excusedErrors, failedMillis uint32
	// Restarts counts the containers of this node that crashed or failed their health check.
	Restarts uint32 `json:"restarts,omitempty"`
	// PeakMemory is the most that one container used, and MemoryLimit the highest limit of one, in bytes.
	PeakMemory  float32 `json:"peak_memory,omitempty"`
	MemoryLimit float32 `json:"memory_limit,omitempty"`

	// InFlightSeconds adds up the requests that were in flight or queued in each second.
	InFlightSeconds float32 `json:"in_flight_seconds,omitempty"`
	// HasInFlight tells a measured zero from a sample of an earlier release. It is not set while idle.
	HasInFlight bool `json:"has_in_flight,omitempty"`
}

// setInFlight must be called after the requests and seconds are set.
func (s *Sample) setInFlight(count int) {
	s.InFlightSeconds = float32(count) * float32(s.Seconds)
	s.HasInFlight = count > 0 || s.Requests() > 0 // keeps the lines of an idle service short
}

// Requests returns the number of requests and TCP connections.
func (s *Sample) Requests() uint64 { return s.Latency.Count() + uint64(s.Connections) }

// addCounts adds what is combined in the same way across periods and across services.
func (s *Sample) addCounts(other Sample) {
	if other.Latency != nil {
		if s.Latency == nil {
			s.Latency = &Histogram{}
		}
		s.Latency.Add(other.Latency)
	}

	if other.Long != nil {
		if s.Long == nil {
			s.Long = &LongHistogram{}
		}
		for i, n := range other.Long {
			s.Long[i] += n
		}
	}

	s.Errors += other.Errors
	s.Connections += other.Connections
	s.Slow += other.Slow
	s.abandoned += other.abandoned
	s.excusedErrors += other.excusedErrors
	s.failedMillis += other.failedMillis
	s.Restarts += other.Restarts
	s.InFlightSeconds += other.InFlightSeconds
	s.HasInFlight = s.HasInFlight || other.HasInFlight
	s.PeakMemory, s.MemoryLimit = max(s.PeakMemory, other.PeakMemory), max(s.MemoryLimit, other.MemoryLimit)
}

// WithoutLatency turns the requests of a TCP service into connections, whose durations are no latency.
func (s Sample) WithoutLatency() Sample {
	s.Connections = uint32(s.Requests())
	s.Latency = nil
	s.Long = nil
	return s
}

// extend adds a later period. It shares no memory with that sample.
func (s *Sample) extend(later Sample) {
	s.addCounts(later)
	s.Seconds += later.Seconds
	if later.usageSeconds > 0 {
		s.usageSeconds += later.usageSeconds
		share := float32(later.usageSeconds) / float32(s.usageSeconds)
		s.Usage = s.Usage.times(1 - share).Plus(later.Usage.times(share))
	}
	if later.HasReplicas && later.Replicas.missing() >= s.Replicas.missing() {
		s.Replicas, s.HasReplicas = later.Replicas, true
	}
}

func (r Replicas) missing() int32 { return max(0, r.Desired-r.Healthy) }

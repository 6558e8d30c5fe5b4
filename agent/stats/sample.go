// Package stats keeps one node's figures about requests and resources: by the second for five
// minutes, and by the minute for a day. They are held in bounded memory and lost on a restart.
//
// Times are whole seconds of cluster time, so that the figures of all nodes can be added up. Nodes
// of different releases exchange the types that have JSON keys.
package stats

import "time"

// Histogram counts requests by latency. Bucket i ends at firstBound << i, and the last has no end.
type Histogram [17]uint32

const (
	firstBound = 1 << 17 * time.Nanosecond
	// MaxLatency is where the last bucket starts. No percentile exceeds it.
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
	rank, lower := q*float64(h.Count()), time.Duration(0)
	if rank == 0 {
		return 0
	}
	for i, n := range h[:len(h)-1] {
		upper := firstBound << i
		if rank <= float64(n) {
			return lower + time.Duration(float64(upper-lower)*rank/float64(n))
		}
		rank, lower = rank-float64(n), upper
	}
	return lower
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
}

// Requests returns the number of requests and TCP connections.
func (s *Sample) Requests() uint64 { return s.Latency.Count() + uint64(s.Connections) }

// extend adds a later period. It shares no memory with that sample.
func (s *Sample) extend(later Sample) {
	if later.Latency != nil {
		if s.Latency == nil {
			s.Latency = &Histogram{}
		}
		s.Latency.Add(later.Latency)
	}
	s.Errors += later.Errors
	s.Connections += later.Connections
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

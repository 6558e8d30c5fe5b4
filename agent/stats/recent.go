package stats

import "time"

const (
	// AlertWindow is the time over which a service is judged as failing or slow.
	AlertWindow = 2 * time.Minute
	// SlowShare is the share of requests beyond a limit above which the 95th percentile exceeds it.
	SlowShare = 0.05
)

// RecentRequests counts the requests that a node has received for a service within AlertWindow.
type RecentRequests struct {
	Requests uint64         `json:"requests"`
	Failed   RecentProblems `json:"failed,omitzero"`
	Slow     RecentProblems `json:"slow,omitzero"`
}

// RecentProblems counts the requests that failed, or those that were slow.
type RecentProblems struct {
	Count uint64 `json:"count"`
	// Since is the second at which their share became too high, to the minute.
	Since int64 `json:"since"`
}

// RecentRequests returns the counts of the services that had requests. errorShare returns the share
// from which a service is failing.
func (r *Recorder) RecentRequests(errorShare func(service string) float64) map[string]RecentRequests {
	r.mu.Lock()
	defer r.mu.Unlock()
	out, start := map[string]RecentRequests{}, r.end-int64(AlertWindow/time.Second)
	for name, s := range r.services {
		var sum RecentRequests
		for second := max(start, s.began, 0); second <= s.seconds.newest; second++ {
			sample := &s.seconds.samples[second%int64(len(s.seconds.samples))]
			if sample.stopped() {
				continue
			}
			sum.Requests += sample.Requests()
			sum.Failed.add(second, sample.Errors)
			sum.Slow.add(second, sample.Slow)
		}
		if sum.Failed.Count > 0 {
			sum.Failed.Since = s.onset(sum.Failed.Since, errorShare(name), func(m Sample) uint32 { return m.Errors })
		}
		if sum.Slow.Count > 0 {
			sum.Slow.Since = s.onset(sum.Slow.Since, SlowShare, func(m Sample) uint32 { return m.Slow })
		}
		if sum.Requests > 0 {
			out[name] = sum
		}
	}
	return out
}

// stopped reports whether the service is known to have been stopped, and so was meant to refuse requests.
func (s *Sample) stopped() bool { return s.HasReplicas && s.Replicas.Desired == 0 }

func (p *RecentProblems) add(second int64, count uint32) {
	if p.Count == 0 && count > 0 {
		p.Since = second
	}
	p.Count += uint64(count)
}

// onset goes back from a second for as long as each minute has at least a share of such requests.
func (s *series) onset(second int64, share float64, count func(Sample) uint32) int64 {
	for minute := second/60 - 1; ; minute-- {
		m := s.minutes.sum(minute, minute+1)
		if count(m) == 0 || m.stopped() || float64(count(m)) < share*float64(m.Requests()) {
			return (minute + 1) * 60
		}
	}
}

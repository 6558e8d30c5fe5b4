package stats

import (
	"cmp"
	"math"
	"time"
)

const (
	// AlertWindow is the time over which a service is judged as failing or slow.
	AlertWindow = 2 * time.Minute
	// SlowShare is the share of requests beyond a limit above which the 95th percentile exceeds it.
	SlowShare = 0.05

	windowSeconds = int64(AlertWindow / time.Second)
	// fallbackErrorShare dates the failures of a service that has no limit for them.
	fallbackErrorShare = 0.1
)

// RecentRequests counts the requests that a node has received for a service within AlertWindow.
type RecentRequests struct {
	Requests uint64         `json:"requests"`
	Failed   RecentProblems `json:"failed,omitzero"`
	Slow     RecentProblems `json:"slow,omitzero"`
}

// RecentProblems counts the requests that failed, were slow, or were abandoned.
type RecentProblems struct {
	Count uint64 `json:"count"`
	// Since is the second at which their share became too high.
	Since int64 `json:"since"`
}

// RecentCounts is what a node knows about the requests of a service within AlertWindow.
type RecentCounts struct {
	RecentRequests
	// Abandoned are the requests whose clients gave up after a long wait.
	Abandoned RecentProblems `json:"abandoned,omitzero"`
}

// RecentCounts returns a service's counts, leaving out the seconds before from.
func (r *Recorder) RecentCounts(service string, from int64) RecentCounts {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.services[service]
	if s == nil {
		return RecentCounts{}
	}
	return s.countsFrom(max(from, r.end-windowSeconds))
}

func (s *series) countsFrom(from int64) (sum RecentCounts) {
	for second := max(from, s.began, 0); second <= s.seconds.newest; second++ {
		s.addTo(&sum, &s.seconds.samples[second%int64(len(s.seconds.samples))])
	}
	return sum
}

// addTo adds the requests of a sample that the service was meant to serve.
func (s *series) addTo(sum *RecentCounts, sample *Sample) {
	if sample.stopped() {
		return
	}
	// The proxy's counters are not read at one instant, so a part can be ahead of its total.
	excused := min(sample.excusedErrors, sample.Errors)
	sum.Requests += sample.Requests() - min(uint64(excused), sample.Requests())
	sum.Failed.add(s.failed.second, sample.Errors-excused)
	sum.Slow.add(s.slow.second, sample.Slow)
	sum.Abandoned.add(s.abandoned.second, sample.abandoned)
}

// stopped reports whether the service is known to have been stopped, and so was meant to refuse requests.
func (s *Sample) stopped() bool { return s.HasReplicas && s.Replicas.Desired == 0 }

func (p *RecentProblems) add(since int64, count uint32) {
	if count > 0 {
		p.Since = since
		p.Count += uint64(count)
	}
}

// onset is the second since which too many requests have had a problem. It tells the deployment that came
// before the problem from the rollback that followed, which may be in the same minute.
type onset struct {
	second int64   // when the first of these requests began
	seen   int64   // when it ended
	count  uint64  // problems since then
	excess float64 // problems since then beyond the allowed share
}

// trackOnsets must be called before the sample is added to the series.
func (s *series) trackOnsets(second int64, sample *Sample, errorShare float64) {
	var added, window RecentCounts
	s.addTo(&added, sample)
	if added.Failed.Count+added.Slow.Count+added.Abandoned.Count > 0 {
		window = s.countsFrom(second - windowSeconds)
	}

	track := func(o *onset, share float64, count, inWindow uint64, latency time.Duration) {
		wasTooHigh := inWindow > 0 && float64(inWindow) >= share*float64(window.Requests)
		isNew := second-o.seen < windowSeconds // the window still has the good requests before it
		continues := (isNew || wasTooHigh) && o.excess >= 0
		began := second - int64(latency/time.Second)
		if count > 0 && !continues {
			*o = onset{second: began, seen: second}
		} else if count > 0 && o.count == 1 && second > o.seen+1 {
			o.second = began // a single earlier problem may be unrelated
		}
		o.count += count
		o.excess += float64(count) - share*float64(added.Requests)
	}

	failedAfter := time.Duration(sample.failedMillis) * time.Millisecond / time.Duration(max(added.Failed.Count, 1))
	abandonedAfter := sample.latencyOfSlowest(sample.abandoned)
	errorShare = cmp.Or(errorShare, fallbackErrorShare)
	track(&s.failed, errorShare, added.Failed.Count, window.Failed.Count, failedAfter)
	track(&s.slow, SlowShare, added.Slow.Count, window.Slow.Count, sample.latencyOfSlowest(sample.Slow))
	track(&s.abandoned, errorShare, added.Abandoned.Count, window.Abandoned.Count, abandonedAfter)
}

// latencyOfSlowest returns how long the n slowest requests took at least, or 0 if that is below MaxLatency.
func (s *Sample) latencyOfSlowest(n uint32) time.Duration {
	for i := len(LongHistogram{}) - 1; s.Long != nil && i >= 0; i-- {
		if s.Long[i] >= n {
			return time.Duration(float64(MaxLatency) * math.Exp2(float64(i)/4))
		}
		n -= s.Long[i]
	}
	return 0
}

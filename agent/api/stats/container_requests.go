package stats

import "slices"

// timedRequests counts the requests that one container has answered in one sample.
type timedRequests struct {
	second int64
	number int
	count  uint64
}

// recordRequests keeps the counts of AlertWindow. A few seconds have too few requests to show a container's share.
func (r *Recorder) recordRequests(responses []Responses) {
	for _, s := range r.services {
		s.requests = slices.DeleteFunc(s.requests, r.isExpired)
	}

	for i := range responses {
		c := &responses[i]
		s, count := r.services[c.Service], c.Latency.Count()
		if s != nil && count > 0 {
			s.requests = append(s.requests, timedRequests{r.end - 1, c.Number, count})
		}
	}
}

func (r *Recorder) isExpired(t timedRequests) bool { return t.second < r.end-windowSeconds }

// requestsInWindow returns how many requests each container has answered within AlertWindow.
func (r *Recorder) requestsInWindow() map[Container]uint64 {
	counts := map[Container]uint64{}
	for name, s := range r.services {
		for _, t := range s.requests {
			if !r.isExpired(t) {
				counts[Container{name, t.number}] += t.count
			}
		}
	}
	return counts
}

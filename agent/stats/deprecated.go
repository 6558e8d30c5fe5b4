package stats

// RecentRequests returns the counts of the services that had requests.
//
// Deprecated: Use [Recorder.RecentCounts]. The shares are now taken from [Reading.ErrorShares].
func (r *Recorder) RecentRequests(_ func(service string) float64) map[string]RecentRequests {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string]RecentRequests{}
	for name, s := range r.services {
		if sum := s.countsFrom(r.end - windowSeconds); sum.Requests > 0 {
			out[name] = sum.RecentRequests
		}
	}
	return out
}

package proxy

import "maps"

// RowResponses counts the responses of one row. Number is 0 for the proxy's own responses, and
// Service is empty if no service matched.
type RowResponses struct {
	Service string
	Number  int
	Errors  uint32 // responses with a 5xx status, except those that the client has caused
	// Latency is a histogram of the time to the response header or, for a TCP service, to the end of
	// the connection. Bucket i ends at 2^(17+i) ns, and the last one has no end.
	Latency [timeBuckets]uint32
	// Long divides that last bucket. Its bucket i ends at 2^(32+(i+1)/4) ns, and the last one has no end.
	Long [longBuckets]uint32
	Slow uint32 // requests that took longer than Service.SlowAfter
}

// ResponseReader returns a function that lists the responses since its previous call, omitting the
// rows without any. The function must not be called concurrently.
func (p *Proxy) ResponseReader() func() []RowResponses {
	totals := map[*outcomeCounts]RowResponses{} // not by name, because a service that is added again counts from zero
	return func() (out []RowResponses) {
		// The totals may wrap around, which leaves their differences intact.
		read := func(k statsKey, c *outcomeCounts) {
			before := totals[c]
			var now RowResponses
			for i := range c.latency {
				now.Latency[i] = c.latency[i].Load()
			}
			if now.Latency == before.Latency {
				return
			}
			now.Errors, now.Slow = c.failed.Load(), c.slow.Load()
			added := RowResponses{
				Service: k.service, Number: k.number, Errors: now.Errors - before.Errors, Slow: now.Slow - before.Slow,
			}
			for i, n := range now.Latency {
				added.Latency[i] = n - before.Latency[i]
			}
			for i := range c.long {
				now.Long[i] = c.long[i].Load()
				added.Long[i] = now.Long[i] - before.Long[i]
			}
			now.Service, now.Number = k.service, k.number
			totals[c], out = now, append(out, added)
		}
		read(statsKey{}, &p.unrouted.outcomes)
		p.mu.Lock()
		defer p.mu.Unlock()
		maps.DeleteFunc(totals, func(c *outcomeCounts, row RowResponses) bool {
			s := p.stats[statsKey{row.Service, row.Number}]
			return c != &p.unrouted.outcomes && (s == nil || c != &s.outcomes)
		})
		for k, s := range p.stats {
			if t := p.turns[k.service]; t == nil || !t.asleep.Load() {
				read(k, &s.outcomes)
			}
		}
		return out
	}
}

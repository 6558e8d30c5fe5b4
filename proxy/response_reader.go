package proxy

// RowResponses counts the responses of one row. Number is 0 for the proxy's own responses, and
// Service is empty if no service matched.
type RowResponses struct {
	Service string
	Number  int
	Errors  uint32 // responses with a 5xx status
	// Latency is a histogram. Bucket i ends at 2^(17+i) ns, and the last one has no end.
	Latency [timeBuckets]uint32
}

// ResponseReader returns a function that lists the responses since its previous call, omitting the
// rows without any. The function must not be called concurrently.
func (p *Proxy) ResponseReader() func() []RowResponses {
	totals := map[statsKey]RowResponses{}
	return func() (out []RowResponses) {
		// The totals may wrap around, which leaves their differences intact.
		read := func(k statsKey, s *rowStats) {
			before := totals[k]
			var now RowResponses
			for i := range s.times {
				now.Latency[i] = uint32(s.times[i].Load())
			}
			if now.Latency == before.Latency {
				return
			}
			for code := 500; code <= 599; code++ {
				now.Errors += uint32(s.codes[code-100].Load())
			}
			totals[k] = now
			added := RowResponses{Service: k.service, Number: k.number, Errors: now.Errors - before.Errors}
			for i, n := range now.Latency {
				added.Latency[i] = n - before.Latency[i]
			}
			out = append(out, added)
		}
		read(statsKey{}, &p.unrouted)
		p.mu.Lock()
		defer p.mu.Unlock()
		for k, s := range p.stats {
			if t := p.turns[k.service]; t == nil || !t.asleep.Load() {
				read(k, s)
			}
		}
		return out
	}
}

package proxy

import "time"

// RecentSuccesses is SinceLastSuccess by service and row number, for the rows with a success within limit.
func (p *Proxy) RecentSuccesses(limit time.Duration) map[string]map[int]time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()

	ages := map[string]map[int]time.Duration{}
	for k, s := range p.stats {
		at := s.outcomes.lastSuccess.Load()
		age := time.Duration(p.clients.elapsedMillis()-at) * time.Millisecond
		if at == 0 || age > limit {
			continue
		}

		if ages[k.service] == nil {
			ages[k.service] = map[int]time.Duration{}
		}
		ages[k.service][k.number] = max(0, age)
	}
	return ages
}

package proxy

import "time"

// RecentSuccesses is SinceLastSuccess by service and row number, for the rows with a success within limit.
// It leaves out a row that fails most of its requests, such as an nginx that still serves files for a hung backend.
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

	for k, u := range p.upstreams {
		if attempts, failures := u.history.count(); failures > attempts/2 {
			delete(ages[k.service], k.number)
		}
	}

	return ages
}

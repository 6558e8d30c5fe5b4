package proxy

import (
	"maps"
	"net/http"
	"sync/atomic"
	"time"
)

// BuildResponses counts the attempts on the rows of one build, since the service has had
// CountBuilds. A request that is retried counts once for each row that it was sent to.
type BuildResponses struct {
	Service  string
	Build    uint64
	Requests uint64
	Failures uint64        // 5xx responses, and attempts without a valid response
	Latency  time.Duration // sum of the times until the response header or the failure
}

type buildKey struct {
	service string
	build   uint64
}

type buildStats struct{ successes, failures, nanos atomic.Uint64 }

// BuildResponses returns the counts of the services that have CountBuilds.
func (p *Proxy) BuildResponses() []BuildResponses {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []BuildResponses
	for k, s := range p.builds {
		failures := s.failures.Load()
		out = append(out, BuildResponses{k.service, k.build, s.successes.Load() + failures, failures, time.Duration(s.nanos.Load())})
	}
	return out
}

// buildStatsOf returns the counters of a build, or nil if s needs none. p.mu must be held.
func (p *Proxy) buildStatsOf(s *Service, build uint64) *buildStats {
	if !s.CountBuilds {
		return nil
	}
	k := buildKey{s.Name, build}
	if p.builds[k] == nil {
		p.builds[k] = &buildStats{}
	}
	return p.builds[k]
}

// pruneBuildStats drops the counters that r no longer needs. p.mu must be held.
func (p *Proxy) pruneBuildStats(r *routingTable) {
	maps.DeleteFunc(p.builds, func(k buildKey, _ *buildStats) bool {
		s := r.services[k.service]
		return s == nil || !s.CountBuilds
	})
}

// countResponse counts the current attempt, unless it has been counted.
func (rs *requestState) countResponse(u *upstream, code int) {
	s := u.build.Load()
	if s == nil || rs.attemptStart.IsZero() {
		return
	}
	s.nanos.Add(uint64(time.Since(rs.attemptStart)))
	rs.attemptStart = time.Time{}
	if code >= http.StatusInternalServerError {
		s.failures.Add(1)
	} else {
		s.successes.Add(1)
	}
}

// countFailure counts an attempt that got no response, unless the client or this node is at fault.
func (rs *requestState) countFailure(u *upstream, err error) {
	if code := responseFor(err).status; code == http.StatusBadGateway || code == http.StatusGatewayTimeout {
		rs.countResponse(u, code)
	}
}

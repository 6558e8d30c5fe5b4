package proxy

import (
	"errors"
	"maps"
	"net/http"
	"sync"
	"time"
)

// BuildResponses counts the attempts on the rows of one build on one node, since the service has
// had CountBuilds. A request that is retried counts once for each row that it was sent to.
type BuildResponses struct {
	Service  string
	Build    uint64
	Node     string
	Requests uint64
	Failures uint64        // 5xx responses, and attempts without a valid response
	Latency  time.Duration // sum of the times until the response header or the failure

	// Of the Failures, Hung have timed out or were given up, and Unavailable have status 502 or 503.
	Hung, Unavailable uint64

	// Waited is true if a request has been late, and Responded if any has had a response. Both need WatchFirstResponse.
	Waited    bool
	Responded bool
}

type buildKey struct {
	service string
	build   uint64
}

// buildStats keeps nodes apart, so that the failures of a lost node are not blamed on the build.
type buildStats struct {
	mu     sync.Mutex
	byNode map[string]BuildResponses
}

// BuildResponses returns the counts of the services that have CountBuilds.
func (p *Proxy) BuildResponses() []BuildResponses {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []BuildResponses
	for k, s := range p.builds {
		s.mu.Lock()
		for node, c := range s.byNode {
			c.Service = k.service
			c.Build = k.build
			c.Node = node
			out = append(out, c)
		}
		s.mu.Unlock()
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
		p.builds[k] = &buildStats{byNode: map[string]BuildResponses{}}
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

// countResponse is called when u has sent its response header.
func (rs *requestState) countResponse(u *upstream, code int) {
	failed := raisesAlert(code)
	rs.proxy.forgetFailedDials(u)
	rs.recordAttempt(u, failed)
	rs.countAttempt(u, code)
	rs.noteFirstResponse(u, code)
	rs.releaseLimitAtHeader()
	rs.sampleOrigin(code)

	if rs.client != nil && rs.headerTime >= rs.proxy.cfg.abandonAfter {
		rs.client.notePeerState(rs.proxy.clients.now.Load()) // by now, the sweep looks only once a second
	}
}

// countAttempt notes the end of the current attempt's wait, and counts it unless it has been counted.
func (rs *requestState) countAttempt(u *upstream, code int) {
	uploading := rs.upload.waited()
	rs.headerTime = time.Since(rs.start) - uploading
	if !raisesAlert(code) {
		u.stats.outcomes.noteSuccess(rs.proxy.clients.now.Load())
	}

	s := u.build.Load()
	if s == nil || rs.attemptStart.IsZero() {
		return
	}

	latency := time.Since(rs.attemptStart) - uploading
	rs.attemptStart = time.Time{}

	s.mu.Lock()
	defer s.mu.Unlock()

	c := s.byNode[u.Node]
	c.Requests++
	c.Latency += latency
	switch {
	case code == http.StatusGatewayTimeout || rs.hasClientGivenUp():
		c.Failures++
		c.Hung++
	case code == http.StatusBadGateway || code == http.StatusServiceUnavailable:
		c.Failures++
		c.Unavailable++
	case code >= http.StatusInternalServerError:
		c.Failures++
	}
	s.byNode[u.Node] = c
}

// countFailure counts an attempt that got no response, unless the client, this node or the network
// is at fault.
func (rs *requestState) countFailure(u *upstream, err error, sent sendState) {
	if isNetworkUnreachable(err) || rs.isUploadStalled() {
		return
	}
	if errors.Is(err, errDialTimeout) { // other nodes may reach the row, so only the client's wait is noted
		rs.headerTime = time.Since(rs.start) - rs.upload.waited()
		return
	}

	code := responseFor(err).status
	if errors.Is(err, errClientGone) && rs.wasClientPatient() {
		code = http.StatusGatewayTimeout
	}
	if code != http.StatusBadGateway && code != http.StatusGatewayTimeout {
		return
	}

	rs.countAttempt(u, code)

	queueUsedItsTime := code == http.StatusGatewayTimeout && time.Since(rs.waitedUntil) < minPatience
	if sent == sentMaybe && !queueUsedItsTime {
		const failed = true
		rs.recordAttempt(u, failed)
	}
}

// hasClientGivenUp reports whether a patient client has left. Over HTTP/1.1, its request can still get a response.
func (rs *requestState) hasClientGivenUp() bool {
	return rs.client != nil && rs.client.closedAt.Load() != 0 && rs.wasClientPatient()
}

// wasClientPatient reports whether a client that has left gave its row minPatience to respond.
func (rs *requestState) wasClientPatient() bool {
	sent, complete := rs.bodyEndedAt()
	if !complete || rs.mayStaySilent() {
		return false
	}

	left := rs.clientLeftAt()
	return left.Sub(sent) >= minPatience && left.Sub(rs.waitedUntil) >= minPatience
}

// A build whose requests all hang has no first response; see Service.WatchFirstResponse. Static files are left out,
// because an application that hangs often still serves them.

// lateWatcher returns the stats that are told if the attempt on u is late, or nil. A stream may have nothing to send.
func (rs *requestState) lateWatcher(u *upstream) *buildStats {
	if !rs.service.WatchFirstResponse || rs.isStaticFile() || rs.mayStaySilent() {
		return nil
	}
	return u.build.Load()
}

// noteFirstResponse is called when u has sent a response header. A request has hung if its client has given up, or if
// it fails only after a long time, as when an nginx in the container times out.
func (rs *requestState) noteFirstResponse(u *upstream, code int) {
	if !rs.service.WatchFirstResponse || rs.isStaticFile() {
		return
	}

	failedLate := code >= http.StatusInternalServerError && rs.headerTime >= minPatience
	if failedLate || rs.hasClientGivenUp() {
		return
	}

	if s := u.build.Load(); s != nil {
		s.update(u.Node, func(c *BuildResponses) { c.Responded = true })
	}
}

func (s *buildStats) noteLate(node string) {
	s.update(node, func(c *BuildResponses) { c.Waited = true })
}

func (s *buildStats) update(node string, change func(*BuildResponses)) {
	s.mu.Lock()
	defer s.mu.Unlock()

	c := s.byNode[node]
	change(&c)
	s.byNode[node] = c
}

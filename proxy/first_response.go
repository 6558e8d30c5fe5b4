package proxy

import "net/http"

// This file finds a build whose requests all hang; see Service.WatchFirstResponse. Static files are left out, because
// an application that hangs often still serves them.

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

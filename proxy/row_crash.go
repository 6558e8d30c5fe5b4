package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"orch/proxy/http1"
)

// errCrashed replaces the response of a crashed container for a browser, which then shows the
// waiting page and reloads it.
var errCrashed = &localResponse{
	status: http.StatusServiceUnavailable, message: "the container has crashed; try again in a moment",
	reason: "the container responded with an error, and then failed its health check",
}

// afterServerError decides what follows a 5xx response from u. If u has crashed and the request
// changes nothing, another row is tried. If there is none, a browser gets errCrashed. With
// neither a retry nor an error, the client gets the response.
func (rs *requestState) afterServerError(
	ctx context.Context, code int, u *upstream, replayable, browser bool,
) (retry bool, err error) {
	if !rs.detectCrash(ctx, code, u) {
		return false, nil
	}
	repeatable := isSafeMethod(rs.method) && replayable && !rs.delivered
	if repeatable && rs.waitForUntried(ctx) && rs.allowResend() {
		return true, nil
	}
	if browser {
		return false, errCrashed
	}
	return false, nil
}

// healthResult is the outcome of this proxy's health check of a row.
type healthResult int

const (
	healthUnknown healthResult = iota
	healthPassed
	healthFailed // a bad status or a timeout, whose cause may be outside the container
	healthCrashed
)

const (
	// checkPause is how long 5xx responses go out unchecked after checks have shown nothing about one row.
	checkPause = 5 * time.Second
	// maxComparedRows limits the other rows that are checked for one response.
	maxComparedRows = 2
)

// detectCrash reports whether a 5xx response is the fault of u: a health check that starts after the
// response shows a crash, or fails while that of another row passes. It then ejects u and notifies the leader.
func (rs *requestState) detectCrash(ctx context.Context, code int, u *upstream) bool {
	if code < 500 || !rs.service.isWorthChecking(u) {
		return false
	}

	result := rs.checkHealth(ctx, u)
	isAtFault := result == healthCrashed || (result == healthFailed && rs.anotherRowPasses(ctx, u))
	if result == healthPassed || ctx.Err() != nil {
		return false
	}
	if !isAtFault {
		rs.service.balancer.checksPausedUntil.Store(time.Now().Add(checkPause).UnixNano())
		return false
	}

	rs.reportFailure(u, errors.New("responded with "+http.StatusText(code)+" and failed its health check"))
	return true
}

// isWorthChecking reports whether a health check, which delays the response, could show that u is at fault.
func (s *service) isWorthChecking(u *upstream) bool {
	path, _ := s.healthEndpoint(u)
	if path == "" || s.FailsTogether {
		return false
	}
	if reportsCrashes(path) {
		return true
	}
	return len(s.rows) > 1 && time.Now().UnixNano() >= s.balancer.checksPausedUntil.Load()
}

// reportsCrashes reports whether a health path is one of acts, where status 500 means a crash.
func reportsCrashes(path string) bool {
	return path == defaultHealthPath || path == internalPrefix+"live"
}

func (rs *requestState) anotherRowPasses(ctx context.Context, u *upstream) bool {
	compared := 0
	for _, other := range rs.service.rows {
		if other == u || !other.isAvailable() || !rs.service.hasHTTPCheck(other) {
			continue
		}
		if rs.checkHealth(ctx, other) == healthPassed {
			return true
		}

		compared++
		if compared == maxComparedRows {
			break
		}
	}
	return false
}

func (rs *requestState) checkHealth(ctx context.Context, u *upstream) healthResult {
	ctx = context.WithoutCancel(ctx) // other requests share the result
	return u.health.check(func() healthResult { return rs.proxy.probeHealth(ctx, rs.service, u) })
}

// healthEndpoint returns the path and Host header of a row's health check. path is empty if it has
// no HTTP health check.
func (s *service) healthEndpoint(u *upstream) (path, host string) {
	switch {
	case u.NoHTTPCheck:
		return "", ""
	case u.HealthPath != "":
		return u.HealthPath, u.HealthHost
	}
	return s.HealthPath, s.HealthHost
}

func (s *service) hasHTTPCheck(u *upstream) bool {
	path, _ := s.healthEndpoint(u)
	return path != ""
}

// defaultHealthTimeout limits the health check after a 5xx response if the service sets no timeout
// of its own. The service's timeout comes first, because a slow row is not a failed one.
const defaultHealthTimeout = 300 * time.Millisecond

func (p *Proxy) probeHealth(ctx context.Context, s *service, u *upstream) healthResult {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.HealthTimeout, defaultHealthTimeout))
	defer cancel()

	path, host := s.healthEndpoint(u)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+u.Addr+path, nil)
	if err != nil {
		return healthUnknown
	}
	req.Host = host

	resp, err := p.healthTransportFor(s, u).RoundTrip(req)
	switch {
	case errors.Is(err, errNodeResources): // a local failure says nothing about the row
		return healthUnknown
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, errDialTimeout):
		return healthFailed
	case err != nil:
		return healthCrashed
	}
	defer resp.Body.Close()

	io.Copy(io.Discard, io.LimitReader(resp.Body, http1.MaxHeaderBytes)) // so that the connection can be reused
	return healthOfStatus(resp.StatusCode, path)
}

func (p *Proxy) healthTransportFor(s *service, u *upstream) *http.Transport {
	switch {
	case u.HTTP2:
		return p.h2cTransport
	case !s.keepsConns(u, p.clients.now.Load()):
		return p.freshTransport
	}
	return p.healthTransport
}

func healthOfStatus(status int, path string) healthResult {
	switch {
	case status >= 200 && status <= 299, status == http.StatusNotFound && path == defaultHealthPath:
		return healthPassed
	case status == http.StatusTooManyRequests:
		return healthUnknown
	case status == http.StatusInternalServerError && reportsCrashes(path):
		return healthCrashed
	}
	return healthFailed
}

// defaultHealthPath is probed if the spec names no path. Most containers do not serve it, so a 404
// counts as healthy.
const defaultHealthPath = internalPrefix + "health"

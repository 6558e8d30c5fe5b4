package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"
)

// errCrashed replaces the response of a crashed container for a browser, which then shows the
// waiting page and reloads it.
var errCrashed = &localResponse{
	status: http.StatusServiceUnavailable, message: "the container has crashed; try again in a moment",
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

// detectCrash reports whether a 5xx response from u is due to a crash, meaning that a health check
// started after the response fails too. In that case it ejects u and notifies the leader.
func (rs *requestState) detectCrash(ctx context.Context, code int, u *upstream) bool {
	path, _ := rs.service.healthEndpoint(u)
	if code < 500 || path == "" {
		return false
	}
	if u.health.check(func() bool { return rs.proxy.probeHealth(ctx, rs.service, u) }) || ctx.Err() != nil {
		return false
	}
	rs.reportFailure(u, errors.New("responded with "+http.StatusText(code)+" and failed its health check"))
	return true
}

// healthEndpoint returns the path and Host header of a row's health check. path is empty if it has
// no HTTP health check.
func (s *service) healthEndpoint(u *upstream) (path, host string) {
	switch {
	case u.Unasked:
		return "", ""
	case u.HealthPath != "":
		return u.HealthPath, u.HealthHost
	}
	return s.HealthPath, s.HealthHost
}

// defaultHealthTimeout limits the health check after a 5xx response if the service sets no timeout
// of its own. The service's timeout comes first, because a slow row is not a failed one.
const defaultHealthTimeout = 300 * time.Millisecond

func (p *Proxy) probeHealth(ctx context.Context, s *service, u *upstream) bool {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.HealthTimeout, defaultHealthTimeout))
	defer cancel()

	path, host := s.healthEndpoint(u)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+u.Addr+path, nil)
	if err != nil {
		return false
	}
	req.Host = host

	resp, err := p.transportFor(s, u).RoundTrip(req)
	if err != nil {
		return errors.Is(err, errNodeResources) // a local failure says nothing about the row
	}
	defer resp.Body.Close()

	io.Copy(io.Discard, io.LimitReader(resp.Body, maxHeaderBytes)) // so that the connection can be reused
	if resp.StatusCode == http.StatusNotFound {
		return path == defaultHealthPath
	}

	return resp.StatusCode >= 200 && resp.StatusCode <= 299
}

// defaultHealthPath is probed if the spec names no path. Most containers do not serve it, so a 404
// counts as healthy.
const defaultHealthPath = internalPrefix + "health"

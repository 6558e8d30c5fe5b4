package probe

import (
	"context"
	"errors"
	"net/http"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
	"orch/fsm/appspec"
)

// A probe of a page looks like the request of a visitor. Applications reject or report other names, and may
// redirect plain HTTP before they do any work.

const (
	// UnknownPath is a page that no application has. Its name stays, because users may filter it from their logs.
	UnknownPath = "/orch-load-probe"
	// ServingTimeout limits a probe of a container that has already started.
	ServingTimeout = 2 * time.Second
)

// firstResponseTimeout is long, because an abandoned request stays in the queue of a server that is loading.
const firstResponseTimeout = 15 * time.Second

// StatusClosed stands for a server that has closed the connection on purpose. The number is that of nginx.
const StatusClosed = 444

// PageTarget says how the pages of a container are requested.
type PageTarget struct {
	Addr     string
	Protocol string
	Host     string // if it is empty, Addr is sent
	HTTPS    bool
	// MayClose is true if the name is a guess, which the server may refuse by closing the connection.
	MayClose bool
}

// Page requests a page on a new connection. It returns the status, which is 200 for any success, or an
// *Unhealthy if there is no response. With target.MayClose, the status may be StatusClosed.
func (p *Prober) Page(ctx context.Context, target PageTarget, path string, timeout time.Duration) (int, error) {
	status, err := p.requestPage(ctx, target, path, timeout)
	if !target.MayClose || !wasClosed(err) {
		return status, err
	}

	// Docker's userland proxy also closes the connection if nothing listens, but it does not wait for a request.
	if p.OpenPort(ctx, target.Addr) != nil {
		return 0, err
	}

	status, err = p.requestPage(ctx, target, path, timeout) // the port may have opened after the first request
	if wasClosed(err) {
		return StatusClosed, nil
	}
	return status, err
}

// wasClosed also covers the reset of an HTTP/2 stream, and a response that net/http cannot parse.
func wasClosed(err error) bool {
	unhealthy, ok := errors.AsType[*Unhealthy](err)
	return ok && unhealthy.Refused && !unhealthy.dialFailed
}

func (p *Prober) requestPage(ctx context.Context, target PageTarget, path string, timeout time.Duration) (int, error) {
	s := appspec.Spec{Protocol: target.Protocol, KeepAlive: new(false)}
	s.Health = appspec.Health{Type: appspec.HealthHTTP, Path: path, Host: target.Host}

	proto := "http"
	if target.HTTPS {
		proto = "https"
	}

	err := p.probeWithHeader(ctx, target.Addr, s, http.Header{"X-Forwarded-Proto": {proto}}, timeout)
	if err == nil {
		return http.StatusOK, nil
	}
	if unhealthy, ok := errors.AsType[*Unhealthy](err); ok && unhealthy.status != 0 {
		return unhealthy.status, nil
	}
	return 0, err
}

// Serving tries two pages, because either may need the database. With plain TCP, only an open port can be seen.
func (p *Prober) Serving(ctx context.Context, target PageTarget) health.Serving {
	if target.Protocol == appspec.TCP {
		if p.OpenPort(ctx, target.Addr) != nil {
			return health.ServesNothing
		}
		return health.ServesSomething
	}

	state := health.ServesNothing
	for _, path := range []string{UnknownPath, "/"} {
		status, err := p.Page(ctx, target, path, ServingTimeout)
		if err != nil {
			continue
		}
		if status < 500 {
			return health.ServesSomething
		}
		state = health.ServesErrors
	}
	return state
}

// Reach returns nil if a request gets as far as reach.
func (p *Prober) Reach(ctx context.Context, target PageTarget, reach fsm.Reach) error {
	if reach == fsm.ReachPort {
		return p.OpenPort(ctx, target.Addr)
	}

	_, err := p.Page(ctx, target, UnknownPath, firstResponseTimeout)
	return err
}

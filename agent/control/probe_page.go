package control

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

// A probe of a page looks like the request of a visitor. Applications reject or report other names, and may
// redirect plain HTTP before they do any work.

// statusClosed stands for a server that has closed the connection on purpose. The number is that of nginx.
const statusClosed = 444

// pageTarget says how the pages of a container are requested.
type pageTarget struct {
	addr     string
	protocol string
	host     string // if it is empty, addr is sent
	https    bool
	// mayClose is true if the name is a guess, which the server may refuse by closing the connection.
	mayClose bool
}

func (h *healthChecker) pageTarget(ctx context.Context, v *fsm.State, row fsm.Container) pageTarget {
	sv, _ := v.Service(row.Service)
	s := sv.SpecOf(row)
	seen := h.visitsOf(ctx, v, sv.Name)

	host := cmp.Or(statedHost(s), seen.host)
	isGuess := host == ""
	if isGuess && len(s.Hosts) > 0 {
		host = strings.Replace(s.Hosts[0], "*", "www", 1)
	}

	return pageTarget{
		addr: h.cfg.DialAddr(v, row), protocol: s.Protocol, host: host, mayClose: isGuess,
		https: seen.https || hasCertificate(v, host),
	}
}

// statedHost returns a name that a spec says its containers accept, or "".
func statedHost(s fsm.Spec) string {
	if s.Health.Host != "" {
		return s.Health.Host
	}

	for _, host := range s.Hosts {
		_, isRedirected := s.Redirect[host] // by the proxy, so the application never sees that name
		if !isRedirected && !strings.HasPrefix(host, "*") {
			return host
		}
	}
	return ""
}

func hasCertificate(v *fsm.State, host string) bool {
	name, _, _ := strings.Cut(fsm.NormalHost(host), ":")
	return slices.ContainsFunc(v.Certificates, func(c fsm.Certificate) bool {
		return len(c.Pair.Chain) > 0 && c.Covers(name)
	})
}

// probePage requests a page on a new connection. It returns the status, which is 200 for any success, or an
// *Unhealthy if there is no response. With target.mayClose, the status may be statusClosed.
func (p *prober) probePage(ctx context.Context, target pageTarget, path string, timeout time.Duration) (int, error) {
	status, err := p.requestPage(ctx, target, path, timeout)
	if !target.mayClose || !wasClosed(err) {
		return status, err
	}

	// Docker's userland proxy also closes the connection if nothing listens, but it does not wait for a request.
	if p.probeOpenPort(ctx, target.addr) != nil {
		return 0, err
	}

	status, err = p.requestPage(ctx, target, path, timeout) // the port may have opened after the first request
	if wasClosed(err) {
		return statusClosed, nil
	}
	return status, err
}

// wasClosed also covers the reset of an HTTP/2 stream, and a response that net/http cannot parse.
func wasClosed(err error) bool {
	unhealthy, ok := errors.AsType[*Unhealthy](err)
	return ok && unhealthy.Refused && !unhealthy.dialFailed
}

func (p *prober) requestPage(ctx context.Context, target pageTarget, path string, timeout time.Duration) (int, error) {
	s := fsm.Spec{Protocol: target.protocol, KeepAlive: new(false)}
	s.Health = fsm.Health{Type: fsm.HealthHTTP, Path: path, Host: target.host}

	proto := "http"
	if target.https {
		proto = "https"
	}

	err := p.probeWithHeader(ctx, target.addr, s, http.Header{"X-Forwarded-Proto": {proto}}, timeout)
	if err == nil {
		return http.StatusOK, nil
	}
	if unhealthy, ok := errors.AsType[*Unhealthy](err); ok && unhealthy.status != 0 {
		return unhealthy.status, nil
	}
	return 0, err
}

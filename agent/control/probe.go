package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"syscall"
	"time"

	"orch/agent/control/health"
	"orch/fsm"
)

// maxHealthBody is how many bytes of a response are read so that its connection can be reused.
const maxHealthBody = 4 << 10

// Unhealthy is a failed health check. Reason is short enough for a table column.
type Unhealthy struct {
	Reason string
	Code   fsm.CauseCode
	// Silent is true if the check timed out, so the container may only be busy.
	Silent bool
	// Refused is true if the connection was refused, or closed without a response.
	Refused bool
	// responded is true if the container itself reported that it is unhealthy.
	responded bool
	// status is that of the response to an HTTP check by this node, or 0.
	status int
	// dialFailed is true if no connection was made, so the network may be at fault.
	dialFailed bool
	// defaultPathMissing is true if the spec sets no health path and the default one returned 404.
	defaultPathMissing bool
	// quotesResponse is true if Reason has text from the container, which must be redacted.
	quotesResponse bool
}

func (u *Unhealthy) Error() string { return u.Reason }

// resultOf converts what checkHealth returns.
func resultOf(err error) health.Result {
	if err == nil {
		return health.Result{Outcome: health.Succeeded}
	}
	u, failed := errors.AsType[*Unhealthy](err)
	if !failed {
		return health.Result{Outcome: health.NotRun, Reason: err.Error()}
	}

	result := health.Result{Outcome: health.NoConnection, Code: u.Code, Reason: u.Reason,
		DialFailed: u.dialFailed, LacksDefaultPath: u.defaultPathMissing}
	if u.Silent {
		result.Outcome = health.TimedOut
	} else if u.responded {
		result.Outcome = health.BadResponse
	}
	return result
}

// prober runs health checks over the network. It reuses HTTP/1 connections, so that a probe per
// second does not cost a connection per second.
type prober struct {
	dial  func(ctx context.Context, network, addr string) (net.Conn, error)
	http  *http.Transport
	http2 *http.Transport // without TLS; no keep-alives, because a dead connection would be reused
}

func newProber(dial func(ctx context.Context, network, addr string) (net.Conn, error)) *prober {
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}

	wrappedDial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, &dialError{err}
		}
		return conn, nil
	}

	http1 := &http.Transport{
		DialContext: wrappedDial, MaxIdleConnsPerHost: 1, IdleConnTimeout: 10 * time.Second,
		DisableCompression: true, MaxResponseHeaderBytes: 64 << 10,
	}

	http2 := &http.Transport{DialContext: wrappedDial, DisableKeepAlives: true, DisableCompression: true,
		MaxResponseHeaderBytes: 64 << 10, Protocols: new(http.Protocols)}
	http2.Protocols.SetUnencryptedHTTP2(true)

	return &prober{wrappedDial, http1, http2}
}

// DialWith returns a Config.Dial that passes the default dialer to dial.
func DialWith(dial func(context.Context, net.Dialer, string, string) (net.Conn, error)) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return dial(ctx, net.Dialer{Timeout: dialTimeout}, network, addr)
	}
}

// dialError wraps an error that occurred before a connection was made.
type dialError struct{ error }

func (e *dialError) Unwrap() error { return e.error }

func (p *prober) close() { p.http.CloseIdleConnections() }

// probe runs the spec's health check against addr once. If that is not a network check, it tries a
// TCP connection instead. It returns nil or an *Unhealthy.
func (p *prober) probe(ctx context.Context, addr string, s fsm.Spec, timeout time.Duration) error {
	return p.probeWithHeader(ctx, addr, s, nil, timeout)
}

// probeWithHeader is like probe, but adds header to the request of an HTTP check.
func (p *prober) probeWithHeader(ctx context.Context, addr string, s fsm.Spec, header http.Header,
	timeout time.Duration) error {
	if addr == "" {
		return &Unhealthy{Reason: "no address to probe", dialFailed: true}
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var err error
	switch s.HealthType() {
	case fsm.HealthHTTP:
		err = p.probeHTTP(ctx, addr, s, header)
	case fsm.HealthGRPC:
		err = p.probeGRPC(ctx, addr)
	default:
		err = p.probeTCP(ctx, addr, timeout)
	}
	return asUnhealthy(err, timeout)
}

// asUnhealthy turns the error of a connection into an *Unhealthy.
func asUnhealthy(err error, timeout time.Duration) error {
	var unhealthy *Unhealthy
	var dial *dialError
	switch {
	case err == nil, errors.As(err, &unhealthy):
		return err
	case errors.As(err, &dial):
		timeout = min(timeout, dialTimeout)
	}

	silent := isTimeout(err)
	return &Unhealthy{Reason: shortReason(err, timeout), Silent: silent, Refused: !silent, dialFailed: dial != nil}
}

// probeHTTP runs an HTTP health check. Only a 2xx status is healthy, and redirects are not
// followed.
func (p *prober) probeHTTP(ctx context.Context, addr string, s fsm.Spec, header http.Header) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+s.Health.Path, nil)
	if err != nil {
		return err
	}
	maps.Copy(req.Header, header)
	req.Host = s.Health.Host
	req.Close = !s.ReusesConnections()

	transport := p.http
	if s.Protocol == fsm.HTTP2 {
		transport = p.http2
	}

	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return statusFailure(s, addr, resp.StatusCode, resp.Header.Get("Location"))
	}

	// The status decides. The body is read only so that the connection can be reused.
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxHealthBody))
	return nil
}

// statusFailure describes a bad status of the HTTP check of a spec. location is the response's header.
func statusFailure(s fsm.Spec, addr string, status int, location string) *Unhealthy {
	failure := &Unhealthy{
		Reason: fmt.Sprintf("GET %s returned %d", withoutQuery(s.Health.Path), status),
		Code:   health.CauseOfStatus(status, s.Health.Path, location),
		status: status, responded: true,
		defaultPathMissing: status == http.StatusNotFound && s.UsesDefaultHealthCheck(),
	}

	switch {
	case failure.Code != fsm.CauseHostRejected:
		return failure
	case s.Health.Host == "":
		failure.Reason += " for Host " + addr
	default: // every role may read a reason, but not a spec
		failure.Reason += " for the Host in health.host"
	}
	return failure
}

// withoutQuery returns the path of a check for a reason, which every role may read. A query may hold a token.
func withoutQuery(path string) string {
	path, _, _ = strings.Cut(path, "?")
	return path
}

// isTimeout reports whether err is a timeout.
func isTimeout(err error) bool {
	var ne net.Error
	return errors.Is(err, context.DeadlineExceeded) || (errors.As(err, &ne) && ne.Timeout())
}

func shortReason(err error, timeout time.Duration) string {
	switch {
	case isTimeout(err):
		return "timeout " + timeout.String()
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return "connection reset"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "connection closed without a response"
	}
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	// net/http quotes a word or line of a malformed response, which may be part of a secret.
	reason, _, _ := strings.Cut(err.Error(), `"`)
	return strings.TrimRight(reason, " :=")
}

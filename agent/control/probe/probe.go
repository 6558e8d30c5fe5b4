// Package probe checks a container over the network: by HTTP, gRPC or TCP, or with a request for a page like that of
// a visitor. A probe runs once and remembers nothing. Its failure is an *Unhealthy, which package health classifies.
package probe

import (
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"time"

	"orch/fsm/appspec"
)

// dialTimeout limits connecting. The bridge address of a removed container takes 3 s to fail,
// while a host on the same network responds within a few ms.
const dialTimeout = 500 * time.Millisecond

// maxHealthBody is how many bytes of a response are read, so that the server can finish it.
const maxHealthBody = 4 << 10

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// Prober runs health checks over the network. It reuses HTTP/1 connections only for a spec with 'keep_alive: true'.
// Puma before version 7 keeps a thread waiting on a kept connection after each response.
type Prober struct {
	dial  DialFunc
	http  *http.Transport
	http2 *http.Transport // without TLS; no keep-alives, because a dead connection would be reused
}

// New returns a Prober that connects with dial, or with the default dialer if dial is nil.
func New(dial DialFunc) *Prober {
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}

	wrappedDial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, &DialError{err}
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

	return &Prober{wrappedDial, http1, http2}
}

// DialWith returns a dial function for New that passes the default dialer to dial.
func DialWith(dial func(context.Context, net.Dialer, string, string) (net.Conn, error)) DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		return dial(ctx, net.Dialer{Timeout: dialTimeout}, network, addr)
	}
}

// Close closes the idle connections.
func (p *Prober) Close() { p.http.CloseIdleConnections() }

// Check runs the spec's health check against addr once. If that is not a network check, it tries a
// TCP connection instead. It returns nil or an *Unhealthy.
func (p *Prober) Check(ctx context.Context, addr string, s appspec.Spec, timeout time.Duration) error {
	return p.probeWithHeader(ctx, addr, s, nil, timeout)
}

// probeWithHeader is like Check, but adds header to the request of an HTTP check.
func (p *Prober) probeWithHeader(ctx context.Context, addr string, s appspec.Spec, header http.Header,
	timeout time.Duration) error {
	if addr == "" {
		return &Unhealthy{Reason: "no address to probe", dialFailed: true}
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	var err error
	switch s.HealthType() {
	case appspec.HealthHTTP:
		err = p.probeHTTP(ctx, addr, s, header)
	case appspec.HealthGRPC:
		err = p.probeGRPC(ctx, addr)
	default:
		err = p.probeTCP(ctx, addr, timeout)
	}
	return AsUnhealthy(err, timeout)
}

// probeHTTP runs an HTTP health check. Only a 2xx status is healthy, and redirects are not
// followed.
func (p *Prober) probeHTTP(ctx context.Context, addr string, s appspec.Spec, header http.Header) error {
	if !s.AlwaysReusesConnections() && s.Protocol != appspec.HTTP2 {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: resetOnClose})
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+s.Health.Path, nil)
	if err != nil {
		return err
	}
	maps.Copy(req.Header, header)
	req.Host = s.Health.Host
	req.Close = !s.AlwaysReusesConnections()

	transport := p.http
	if s.Protocol == appspec.HTTP2 {
		transport = p.http2
	}

	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return StatusFailure(s, addr, resp.StatusCode, resp.Header.Get("Location"))
	}

	// The status decides, whatever the body has.
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxHealthBody))
	return nil
}

// resetOnClose makes a connection end with a reset. Connection tracking then forgets it after 10 s instead of 120,
// which counts on a leader that checks hundreds of containers each second.
func resetOnClose(info httptrace.GotConnInfo) {
	if conn, ok := info.Conn.(interface{ SetLinger(int) error }); ok {
		_ = conn.SetLinger(0) // otherwise it closes as usual
	}
}

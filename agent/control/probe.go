package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"syscall"
	"time"

	"orch/fsm"
)

// maxHealthBody is what is read of an answer to keep its connection, in bytes.
const maxHealthBody = 4 << 10

// Unhealthy is why a container is not healthy, in the few words that fit a column.
type Unhealthy struct {
	Reason string
	// Silent: nothing came in time, so the container may only be busy.
	Silent bool
	// responded: the container itself said that it is not healthy.
	responded bool
	// dialFailed: there was no connection, so the link may be bad instead.
	dialFailed bool
	// defaultPathMissing: it has no such path, and its spec names none.
	defaultPathMissing bool
}

func (e *Unhealthy) Error() string { return e.Reason }

// prober asks containers over the network. Connections of HTTP are kept: a probe a second must
// not cost a connection a second.
type prober struct {
	dial  func(ctx context.Context, network, addr string) (net.Conn, error)
	http  *http.Transport
	http2 *http.Transport // without TLS. Its connections are not kept: one that is dead would be used again
}

func newProber(dial func(ctx context.Context, network, addr string) (net.Conn, error)) *prober {
	if dial == nil {
		dial = (&net.Dialer{Timeout: dialTimeout}).DialContext
	}
	marked := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, &dialError{err}
		}
		return conn, nil
	}
	plain := &http.Transport{
		DialContext: marked, MaxIdleConnsPerHost: 1, IdleConnTimeout: 10 * time.Second,
		DisableCompression: true, MaxResponseHeaderBytes: 64 << 10,
	}
	prior := &http.Transport{DialContext: marked, DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: 64 << 10, Protocols: new(http.Protocols)}
	prior.Protocols.SetUnencryptedHTTP2(true)
	return &prober{marked, plain, prior}
}

// dialError marks what failed before there was a connection.
type dialError struct{ error }

func (e *dialError) Unwrap() error { return e.error }

func (p *prober) close() { p.http.CloseIdleConnections() }

// probe asks the container at addr once, in the way that its spec says, or whether it takes a
// connection where that is none of the network's; nil is healthy, else an *Unhealthy.
func (p *prober) probe(ctx context.Context, addr string, s fsm.Spec, timeout time.Duration) error {
	if addr == "" {
		return &Unhealthy{Reason: "no address to probe", dialFailed: true}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var err error
	switch s.HealthType() {
	case fsm.AskHTTP:
		err = p.probeHTTP(ctx, addr, s)
	case fsm.AskGRPC:
		err = p.probeGRPC(ctx, addr)
	default:
		err = p.probeTCP(ctx, addr, timeout)
	}
	var unhealthy *Unhealthy
	var dial *dialError
	switch {
	case err == nil, errors.As(err, &unhealthy):
		return err
	case errors.As(err, &dial):
		return &Unhealthy{Reason: shortReason(err, min(timeout, dialTimeout)), dialFailed: true, Silent: isTimeout(err)}
	}
	return &Unhealthy{Reason: shortReason(err, timeout), Silent: isTimeout(err)}
}

// probeHTTP asks a health API: only a 2xx is healthy; redirects are not followed.
func (p *prober) probeHTTP(ctx context.Context, addr string, s fsm.Spec) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+s.Health.Path, nil)
	if err != nil {
		return err
	}
	req.Host = s.Health.Host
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
		return &Unhealthy{
			Reason: fmt.Sprintf("GET %s answered %d", s.Health.Path, resp.StatusCode), responded: true,
			defaultPathMissing: resp.StatusCode == http.StatusNotFound && s.HealthUnnamed(),
		}
	}
	// The verdict is in the head; the body is read so that the connection lives on.
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, maxHealthBody))
	return nil
}

// isTimeout says whether nothing came in time.
func isTimeout(err error) bool {
	var ne net.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &ne) && ne.Timeout()
}

func shortReason(err error, timeout time.Duration) string {
	switch {
	case isTimeout(err):
		return "timeout " + timeout.String()
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refused"
	case errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return "reset"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "closed without an answer"
	}
	for next := errors.Unwrap(err); next != nil; next = errors.Unwrap(err) {
		err = next
	}
	return err.Error()
}

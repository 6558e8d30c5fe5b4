package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// This file is the net/http path: net/http's server and reverse proxy around the same requestState
// as the native path. It serves HTTP/2, and is the reference in tests of the native path.

// ServeHTTP serves one request.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	rec := &responseRecorder{ResponseWriter: w}
	if r.ProtoMajor > 1 {
		rec.writeTimeout = p.cfg.BodyTimeout
		defer rec.extendDeadline() // buffered output is written after the handler returns
	}
	if r.ProtoMajor == 1 { // otherwise the server reads the whole body before it sends a response
		if err := http.NewResponseController(w).EnableFullDuplex(); err != nil {
			p.cfg.Logger.Debug("failed to enable full duplex", "reason", err)
		}
	}
	x := &httpExchange{proxy: p, in: r, out: rec}
	defer func() {
		x.state.releaseUpstream()
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		p.recordRequest(&x.state, rec.status, r.Method, r.RequestURI, host, x.id)
	}()
	if err := x.admit(r); err != nil {
		x.writeError(rec, err)
	} else {
		x.forward(rec, r)
	}
}

// httpExchange is the state of one request on the net/http path.
type httpExchange struct {
	proxy *Proxy
	in    *http.Request
	state requestState
	id    string       // X-Request-Id, once the request has been sent
	body  *requestBody // nil if there is no body or it must not be read
	out   *responseRecorder
}

// hasUnreadBody reports whether part of an HTTP/1 request body is unread. The connection must then
// be closed, because in full-duplex mode net/http would keep reading after the response and panic
// on the leftover data.
func (x *httpExchange) hasUnreadBody() bool {
	return x.in.ProtoMajor == 1 && x.in.Body != http.NoBody && (x.body == nil || !x.body.complete.Load())
}

// admit validates a request and finds its service.
func (x *httpExchange) admit(r *http.Request) error {
	path := r.URL.Path
	if r.URL.Host != "" {
		path = cmp.Or(path, "/") // http://host has an empty path
	}
	if err := x.state.begin(x.proxy, listenerServiceFrom(r.Context()), r.Method, r.Host, path, time.Now(), x.intercept(r, path)); err != nil {
		return err
	}
	s := x.state.service
	if x.state.listenerService == "" {
		if err := s.matchRedirect(r.Host, path, r.URL.RequestURI()); err != nil {
			return err
		}
	}
	if r.ProtoMajor > 1 {
		if err := x.checkHeaderLimits(r); err != nil {
			return err
		}
	}
	switch {
	case r.Method == http.MethodConnect:
		return errConnect
	case r.Host == "" && r.ProtoAtLeast(1, 1):
		return errHost
	case dropsEssentialField(r.Header):
		return errConnectionHeader
	case r.ContentLength > s.MaxBody && s.MaxBody > 0:
		return bodyTooLarge(s.MaxBody)
	}
	if n, counts := maxForwards(r); counts {
		return checkMaxForwards(r.Method, n)
	}
	return nil
}

// maxForwards returns the value of Max-Forwards, if it applies to the request's method.
func maxForwards(r *http.Request) (n int64, counts bool) {
	if r.Method != http.MethodOptions && r.Method != http.MethodTrace {
		return 0, false
	}
	return parseDecimal([]byte(r.Header.Get("Max-Forwards")))
}

// checkHeaderLimits enforces the limits that the parser enforces on the native path.
func (x *httpExchange) checkHeaderLimits(r *http.Request) error {
	fields := 0
	for _, values := range r.Header {
		fields += len(values)
	}
	switch limits := x.proxy.limits; {
	case len(r.RequestURI) > limits.target:
		return errTargetTooLong
	case fields > limits.fields:
		return errTooManyFields
	case !validHost([]byte(r.Host)):
		return errHost
	}
	for _, host := range r.Header["Host"] { // must match :authority, which is in r.Host
		if !strings.EqualFold(host, r.Host) {
			return errHost
		}
	}
	return nil
}

// forward sends the request through httputil.ReverseProxy with x as the transport. The reverse
// proxy removes hop-by-hop headers, handles upgrades, and streams in both directions.
func (x *httpExchange) forward(w *responseRecorder, r *http.Request) {
	if r.Body != nil && r.Body != http.NoBody {
		limited, isGRPCCall := r.Body, x.state.service.usesHTTP2() && isGRPCRequest(r)
		if n := x.state.service.MaxBody; n > 0 && !isGRPCCall {
			limited = http.MaxBytesReader(w, r.Body, n)
		}
		x.body = &requestBody{ReadCloser: limited, cfg: &x.proxy.cfg, remaining: r.ContentLength, start: time.Now(), expectContinue: r.Header.Get("Expect") != "" && r.ProtoAtLeast(1, 1), continueSent: make(chan struct{}), done: make(chan struct{})}
		if isGRPCCall {
			x.body.cfg = &x.proxy.grpcCfg
		}
		if r.ProtoMajor > 1 {
			x.body.setDeadline = http.NewResponseController(w).SetReadDeadline
		}
		w.onContinue = sync.OnceFunc(func() { close(x.body.continueSent) })
		defer x.body.finish()
		r.Body = x.body
	}
	if !upgradeAllowed(r.Method, r.Header.Get("Upgrade")) || x.body != nil || !r.ProtoAtLeast(1, 1) {
		r.Header.Del("Upgrade") // protocols such as h2c would hide later requests from the proxy
	}
	proxy := httputil.ReverseProxy{
		Transport:      x,
		Rewrite:        x.rewrite,
		FlushInterval:  -1,
		ModifyResponse: x.modifyResponse,
		ErrorHandler:   func(w http.ResponseWriter, _ *http.Request, err error) { x.writeError(w, err) },
		ErrorLog:       log.New(io.Discard, "", 0), // relevant errors already appear in responses or metrics
	}
	proxy.ServeHTTP(w, r)
}

// rewrite prepares the upstream request and sets its forwarding headers. A trusted peer's values
// take precedence.
func (x *httpExchange) rewrite(r *httputil.ProxyRequest) {
	r.Out.URL.Scheme, r.Out.Host = "http", r.In.Host
	r.Out.URL.RawQuery = r.In.URL.RawQuery // keep what net/url cannot parse; the container may understand it
	if r.In.ContentLength == 0 || r.In.ProtoMajor == 1 && r.In.ProtoMinor == 0 {
		r.Out.Header.Del("Expect") // there is no body, or the client does not support 100 Continue
	}
	if stripLen := x.state.stripLen; stripLen > 0 {
		sent := r.In.URL.EscapedPath()
		end := encodedPrefixLen(sent, stripLen)
		r.Out.URL.Path, r.Out.URL.RawPath = stripPath(r.In.URL.Path, stripLen), stripPath(sent, end)
		defer r.Out.Header.Add(forwardedPrefixHeader, sent[:end]) // after any values from the client
	}
	peer, err := netip.ParseAddrPort(r.In.RemoteAddr)
	trusted := err == nil && x.proxy.cfg.trusts(peer.Addr().Unmap())
	for name := range r.Out.Header {
		switch classifyField([]byte(name)) {
		case fieldKeepAlive, fieldHopByHop, fieldAlias, fieldOrch:
			delete(r.Out.Header, name)
		case fieldProxyInfo:
			if !trusted {
				delete(r.Out.Header, name)
			}
		}
	}
	if trusted {
		for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host", "Forwarded"} {
			r.Out.Header[name] = r.In.Header[name]
		}
	} else {
		r.Out.Header.Del("Forwarded")
	}
	host, proto := r.Out.Header.Get("X-Forwarded-Host"), r.Out.Header.Get("X-Forwarded-Proto")
	r.SetXForwarded()
	if host != "" {
		r.Out.Header.Set("X-Forwarded-Host", host)
	} else if r.In.Host == "" {
		r.Out.Header.Del("X-Forwarded-Host")
	}
	if proto != "" {
		r.Out.Header.Set("X-Forwarded-Proto", proto)
	}
	scheme := "http"
	if r.In.TLS != nil {
		scheme = "https"
	}
	r.Out.Header.Add("Forwarded", forwardedFor(peer.Addr().Unmap())+string(appendForwarded(nil, r.In.Host, scheme)))
	for _, v := range r.In.Header.Values("X-Request-Id") {
		if validRequestID(v) {
			x.id = v
		}
	}
	if x.id == "" {
		x.id = string(appendRequestID(nil))
	}
	r.Out.Header.Set("X-Request-Id", x.id)
	r.Out.Header.Add("Via", fmt.Sprintf("%d.%d orchd", r.In.ProtoMajor, r.In.ProtoMinor))
	if n, counts := maxForwards(r.In); counts {
		r.Out.Header.Set("Max-Forwards", strconv.FormatInt(n-1, 10))
	}
}

// RoundTrip sends the request to the row whose turn it is, and retries on other rows when that is
// safe. Each row is tried at most once.
func (x *httpExchange) RoundTrip(r *http.Request) (*http.Response, error) {
	for {
		if err := x.state.claimUpstream(r.Context()); err != nil {
			return nil, err
		}
		u := x.state.upstream
		resp, reached, err := x.send(r, u)
		if err != nil {
			if r.Context().Err() != nil {
				err = errClientGone
			}
			if x.body != nil && x.body.clientErr.Load() != nil { // not the row's fault
				return nil, requestBodyError(*x.body.clientErr.Load())
			}
			if err := x.state.handleFailure(u, err, reached, x.body == nil || !x.body.read.Load()); err != nil {
				return nil, err
			}
			continue
		}
		if resp.StatusCode >= 500 {
			browser := acceptsHTML(r.Method, []byte(r.Header.Get("Accept")))
			switch retry, err := x.state.afterServerError(r.Context(), resp.StatusCode, u, x.body == nil, browser); {
			case err != nil:
				resp.Body.Close()
				return nil, err
			case retry:
				resp.Body.Close()
				x.state.prepareRetry(u, errUnreachable)
				continue
			}
		}
		x.state.servedBy = u
		return resp, nil
	}
}

// send sends the request to one row, and reports whether any of it may have arrived.
func (x *httpExchange) send(r *http.Request, u *upstream) (*http.Response, sendState, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	var wrote atomic.Bool // may be set concurrently, even after the response has arrived
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { wrote.Store(true) }})
	timer := newResponseTimer(x.state.responseTimeout(), func() { cancel(errResponseTimeout) })
	out := r.WithContext(ctx)
	url := *r.URL
	url.Host = u.Addr
	out.URL = &url
	if x.body != nil {
		out.Body = x.body // the reverse proxy's wrapper would not survive a failed attempt
		if u.HTTP2 {
			out.Body = x.body.forAttempt()
		}
	}
	if x.body != nil {
		x.body.sentAt, x.body.timer, x.body.responseTimeout = time.Now(), timer, x.state.service.Timeout
		x.body.clientTrailers, x.body.trailers = x.in.Trailer, out.Trailer
		clear(out.Trailer) // keep only the declared trailers that may be forwarded
		for name := range x.in.Trailer {
			if pass, err := trailerAllowed([]byte(name + ":")); pass && err == nil {
				out.Trailer[name] = nil
			}
		}
	}
	transport := x.proxy.transport
	if u.HTTP2 {
		transport = x.proxy.h2cTransport
	} else if !isIdempotent(r.Method) || x.state.delivered {
		transport = x.proxy.recentTransport
	}
	resp, err := transport.RoundTrip(out)
	timer.stop()
	if x.body != nil && err == nil {
		x.body.markResponded()
	}
	if err != nil {
		if cause := context.Cause(ctx); errors.Is(cause, errResponseTimeout) {
			err = errResponseTimeout
		} else if resetErr := streamResetError(x.in, err); resetErr != nil {
			err = resetErr
		}
		cancel(nil)
		if wrote.Load() {
			return nil, sentMaybe, err
		}
		return nil, sentNothing, err
	}
	if _, upgraded := resp.Body.(io.ReadWriteCloser); !upgraded {
		resp.Body = newIdleTimeoutBody(resp.Body, x.proxy.cfg.QuietTimeout, func() {
			x.proxy.metrics.countLimit(limitUpstreamIdle)
			cancel(errResponseTimeout)
		})
	}
	resp.Body = withOnClose(resp.Body, func() { cancel(nil) })
	if u.HTTP2 && isGRPC(resp.Header) {
		resp.Body = &grpcBody{resp.Body, x.in, resp}
	}
	return resp, sentMaybe, nil
}

// modifyResponse applies the service's header rules, restores a stripped prefix in Location, and
// adds the debug headers if they are enabled.
func (x *httpExchange) modifyResponse(resp *http.Response) error {
	if resp.StatusCode == http.StatusSwitchingProtocols && !strings.EqualFold(resp.Header.Get("Upgrade"), x.in.Header.Get("Upgrade")) {
		return errBadResponse // the reverse proxy also rejects this, but leaves the container's connection open
	}
	x.out.headerOnly = resp.ContentLength == 0
	for _, h := range [3]string{"X-Orch-Node", "X-Orch-Container", "X-Orch-Turn"} {
		resp.Header.Del(h)
	}
	if x.hasUnreadBody() {
		resp.Header.Set("Connection", "close")
	}
	t := &x.state
	for _, h := range t.service.Headers {
		if h.replaces() {
			resp.Header.Del(h.Name)
		}
		if h.Value != "" {
			resp.Header.Add(h.Name, h.Value)
		}
	}
	if t.stripLen > 0 {
		for i, location := range resp.Header["Location"] {
			resp.Header["Location"][i] = t.restorePrefix(location, x.in.URL.EscapedPath())
		}
	}
	if t.service.DebugHeaders {
		resp.Header.Set("X-Orch-Node", x.proxy.cfg.Node)
		resp.Header.Set("X-Orch-Container", t.service.Name+"/"+strconv.Itoa(t.upstream.Number))
		resp.Header.Set("X-Orch-Turn", strconv.FormatUint(t.turn, 10)+" "+string(t.source))
	}
	return nil
}

// dropsEssentialField reports whether Connection lists a field whose removal would change the
// message's meaning. RFC 9110, 7.6.1 allows it to list any field.
func dropsEssentialField(h http.Header) bool {
	for _, line := range h.Values("Connection") {
		for name := range strings.SplitSeq(line, ",") {
			if isEssentialField(strings.TrimSpace(name)) {
				return true
			}
		}
	}
	return false
}

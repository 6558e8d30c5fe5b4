package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// This file is the net/http path: net/http's reverse proxy around the same requestState as the
// native path. It forwards to rows that use HTTP/2, and is the reference in tests of the native path.

// forward sends the request through httputil.ReverseProxy with e as the transport. The reverse
// proxy removes hop-by-hop headers, handles upgrades, and streams in both directions.
func (e *httpExchange) forward(w *responseRecorder, r *http.Request) {
	if r.Body != nil && r.Body != http.NoBody {
		limited, isGRPCCall := r.Body, e.state.service.usesHTTP2() && isGRPCRequest(r)
		if n := e.state.service.MaxBody; n > 0 && !isGRPCCall {
			limited = http.MaxBytesReader(w, r.Body, n)
		}

		e.body = &requestBody{
			ReadCloser: limited, cfg: e.proxy.limitsFor(&e.peer), remaining: r.ContentLength,
			expectContinue: r.Header.Get("Expect") != "" && r.ProtoAtLeast(1, 1), continueSent: make(chan struct{}),
			done: make(chan struct{}),
		}
		e.state.upload = &e.body.clock
		e.body.rowTimeout = max(e.proxy.cfg.BodyTimeout, e.state.service.Timeout)
		if isGRPCCall {
			e.body.rowTimeout = max(e.proxy.cfg.ResponseIdleTimeout, e.state.service.Timeout)
		}
		if isGRPCCall && !e.peer.inside {
			e.body.cfg = &e.proxy.grpcCfg
		}
		if r.ProtoMajor > 1 {
			e.body.setDeadline = http.NewResponseController(w).SetReadDeadline
		}

		w.onContinue = sync.OnceFunc(func() { close(e.body.continueSent) })
		defer e.body.finish()
		r.Body = e.body
	}

	if !upgradeAllowed(r.Method, r.Header.Get("Upgrade")) || e.body != nil || !r.ProtoAtLeast(1, 1) {
		r.Header.Del("Upgrade") // protocols such as h2c would hide later requests from the proxy
	}

	proxy := httputil.ReverseProxy{
		Transport:      e,
		Rewrite:        e.rewrite,
		FlushInterval:  -1,
		ModifyResponse: e.modifyResponse,
		ErrorHandler:   func(w http.ResponseWriter, _ *http.Request, err error) { e.writeError(w, err) },
		ErrorLog:       log.New(io.Discard, "", 0), // relevant errors already appear in responses or metrics
	}
	defer func() { e.proxy.encoders.release(w.encoder) }()

	proxy.ServeHTTP(w, r)
	if w.encoder != nil {
		w.extendDeadline()
		w.encoder.Close() // fails only if the client is gone
	}
}

// rewrite prepares the upstream request.
func (e *httpExchange) rewrite(r *httputil.ProxyRequest) {
	r.Out.URL.Scheme, r.Out.Host = "http", r.In.Host
	r.Out.URL.RawQuery = r.In.URL.RawQuery // keep what net/url cannot parse; the container may understand it
	if r.In.ContentLength == 0 || (r.In.ProtoMajor == 1 && r.In.ProtoMinor == 0) {
		r.Out.Header.Del("Expect") // there is no body, or the client does not support 100 Continue
	}

	if stripLen := e.state.stripLen; stripLen > 0 {
		sent := r.In.URL.EscapedPath()
		end := encodedPrefixLen(sent, stripLen)
		r.Out.URL.Path, r.Out.URL.RawPath = stripPath(r.In.URL.Path, stripLen), stripPath(sent, end)
		defer r.Out.Header.Add(forwardedPrefixHeader, sent[:end]) // after any values from the client
	}

	for name := range r.Out.Header {
		switch classifyField([]byte(name)) {
		case fieldKeepAlive, fieldHopByHop, fieldAlias, fieldOrch:
			delete(r.Out.Header, name)
		}
	}
	e.setForwarding(r.Out.Header)

	for _, v := range r.In.Header.Values("X-Request-Id") {
		if validRequestID(v) {
			e.id = v
		}
	}
	if e.id == "" {
		e.id = string(appendRequestID(nil))
	}
	r.Out.Header.Set("X-Request-Id", e.id)

	if n, applies := maxForwards(r.In); applies {
		r.Out.Header.Set("Max-Forwards", strconv.FormatInt(n-1, 10))
	}
}

// RoundTrip sends the request to the row whose turn it is, and retries on other rows when that is
// safe. Each row is tried at most once.
func (e *httpExchange) RoundTrip(r *http.Request) (*http.Response, error) {
	for {
		if err := e.state.claimUpstream(r.Context()); err != nil {
			return nil, err
		}

		u := e.state.upstream
		resp, sent, err := e.send(r, u)
		if err != nil {
			if r.Context().Err() != nil {
				err = errClientGone
			}

			if e.body != nil && e.body.clientErr.Load() != nil { // not the row's fault
				return nil, requestBodyError(*e.body.clientErr.Load())
			}
			if err := e.state.handleFailure(u, err, sent, e.body == nil || !e.body.read.Load()); err != nil {
				return nil, err
			}
			continue
		}

		resp = e.retryMissingAsset(r, resp)
		u = e.state.upstream

		e.state.countResponse(u, resp.StatusCode)
		if resp.StatusCode >= 500 {
			browser := acceptsHTML(r.Method, []byte(r.Header.Get("Accept")))
			switch retry, err := e.state.afterServerError(r.Context(), resp.StatusCode, u, e.body == nil, browser); {
			case err != nil:
				resp.Body.Close()
				return nil, err
			case retry:
				resp.Body.Close()
				e.state.prepareRetry(u, errUnreachable)
				continue
			}
		}

		hasEvents := resp.ContentLength < 0 && isEventStream(resp.Header.Get("Content-Type"))
		if hasEvents || resp.StatusCode == http.StatusSwitchingProtocols {
			if err := e.state.beginStream(); err != nil {
				resp.Body.Close()
				return nil, err
			}
		}

		e.state.servedBy = u
		return resp, nil
	}
}

// send sends the request to one row, and reports whether any of it may have arrived.
func (e *httpExchange) send(r *http.Request, u *upstream) (*http.Response, sendState, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	if e.state.service.Readiness {
		u.cancelWhenUnready(ctx, cancel)
	}

	var wrote atomic.Bool // may be set concurrently, even after the response has arrived
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { wrote.Store(true) }})

	timer := newResponseTimer(e.state.responseTimeout(), func() { cancel(errResponseTimeout) })
	out := r.WithContext(ctx)
	url := *r.URL
	url.Host = u.Addr
	out.URL = &url

	if e.body != nil && !e.state.retriedAsset { // the first attempt has used up an asset request's empty body
		out.Body = e.body.forAttempt(u.HTTP2) // the reverse proxy's wrapper would not survive a failed attempt
		e.body.sentAt = time.Now()
		e.body.timer = timer
		e.body.responseTimeout = e.state.service.Timeout
		e.body.clientTrailers = e.in.Trailer
		e.body.trailers = out.Trailer
		clear(out.Trailer) // keep only the declared trailers that may be forwarded
		for name := range e.in.Trailer {
			if forwardsTrailer(name) {
				out.Trailer[name] = nil
			}
		}
	}

	resp, err := e.roundTrip(out, u)
	timer.stop()
	if e.body != nil && err == nil {
		e.body.markResponded()
	}
	if err != nil {
		if cause := context.Cause(ctx); errors.Is(cause, errResponseTimeout) {
			err = errResponseTimeout
		} else if resetErr := streamResetError(e.in, err); resetErr != nil {
			err = resetErr
		}

		cancel(nil)
		if wrote.Load() {
			return nil, sentMaybe, err
		}
		return nil, sentNothing, err
	}

	if _, upgraded := resp.Body.(io.ReadWriteCloser); !upgraded {
		resp.Body = e.watchResponseBody(ctx, cancel, resp.Body)
	} else {
		conn := resp.Body
		context.AfterFunc(ctx, e.proxy.closeWhenGone(u.container(), conn, nil))
		if e.state.service.Readiness {
			context.AfterFunc(ctx, func() { conn.Close() }) // the transport no longer watches ctx
		}
	}

	resp.Body = withOnClose(resp.Body, func() { cancel(nil) })
	if u.HTTP2 && isGRPC(resp.Header) {
		resp.Body = &grpcBody{resp.Body, e.in, resp}
	}

	return resp, sentMaybe, nil
}

// watchResponseBody ends a response whose row falls silent, and records why a response has ended early.
func (e *httpExchange) watchResponseBody(
	attempt context.Context, cancel context.CancelCauseFunc, body io.ReadCloser,
) io.ReadCloser {
	onSilence := func() {
		e.proxy.metrics.countLimit(limitQuietTime)
		cancel(errResponseTimeout)
	}
	onError := func(err error) {
		err = cmp.Or(context.Cause(attempt), streamResetError(e.in, err), err)
		e.state.noteCutResponse(e.in.Context(), err)
	}
	return newIdleTimeoutBody(body, e.proxy.cfg.ResponseIdleTimeout, onSilence, onError)
}

// roundTrip sends r to u and waits for the response header.
func (e *httpExchange) roundTrip(r *http.Request, u *upstream) (*http.Response, error) {
	transport := e.proxy.transportFor(e.state.service, u)
	if transport == e.proxy.transport && e.state.needsOwnConn() {
		transport = e.proxy.freshTransport
	}
	if transport == e.proxy.transport && (!isIdempotent(r.Method) || e.state.delivered) {
		transport = e.proxy.recentTransport
	}

	if e.state.isGRPC() && e.state.mayStaySilent() { // an idle watch would keep its row busy for ever
		return transport.RoundTrip(r)
	}

	wait := &headerWait{}
	wait.begin(u, e.state.lateWatcher(u))
	defer wait.end()

	clients := &e.proxy.clients
	clients.headerWaits.Store(wait, nil)
	defer clients.headerWaits.Delete(wait)

	trace := &httptrace.ClientTrace{
		WroteRequest: func(httptrace.WroteRequestInfo) { wait.markSent(clients.elapsedMillis()) },
	}
	return transport.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))
}

func (p *Proxy) transportFor(s *service, u *upstream) *http.Transport {
	switch {
	case u.HTTP2:
		return p.h2cTransport
	case s.NoKeepAlive:
		return p.freshTransport
	}
	return p.transport
}

// modifyResponse applies the service's header rules, restores a stripped prefix in Location, and
// applies debug headers, sticky sessions and compression if they are enabled.
func (e *httpExchange) modifyResponse(resp *http.Response) error {
	if resp.StatusCode == http.StatusSwitchingProtocols && !strings.EqualFold(resp.Header.Get("Upgrade"), e.in.Header.Get("Upgrade")) {
		return errResponseUpgrade // the reverse proxy also rejects this, but leaves the container's connection open
	}

	e.out.headerOnly = resp.ContentLength == 0
	for _, h := range [3]string{"X-Orch-Node", "X-Orch-Container", "X-Orch-Turn"} {
		resp.Header.Del(h)
	}

	if e.hasUnreadBody() {
		resp.Header.Set("Connection", "close")
	}

	state := &e.state
	for _, h := range state.service.Headers {
		if h.replaces() {
			resp.Header.Del(h.Name)
		}
		if h.Value != "" {
			resp.Header.Add(h.Name, h.Value)
		}
	}

	if state.stripLen > 0 {
		for i, location := range resp.Header["Location"] {
			resp.Header["Location"][i] = state.restorePrefix(location, e.in.URL.EscapedPath())
		}
	}

	if state.service.DebugHeaders {
		addFieldLines(resp.Header, "", state.appendDebugHeaders(nil))
	}
	if state.service.sticky != nil {
		addFieldLines(resp.Header, "", state.appendStickyCookie(nil))
	}
	if state.loginFields != "" {
		addFieldLines(resp.Header, "", []byte(state.loginFields))
	}

	if state.service.Compress {
		e.out.compressWith(state.negotiateCompression(
			mapHeader{e.in.Header}, mapHeader{resp.Header}, resp.StatusCode, resp.ContentLength, e.in.ProtoAtLeast(1, 1)))
	}

	return nil
}

package proxy

import (
	"cmp"
	"net/http"
	"net/netip"
	"strings"
	"time"
)

// This file admits the requests that arrive through net/http's server, and selects their path.

// ServeHTTP serves one request.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	e := &httpExchange{proxy: p, in: r, out: responseRecorder{ResponseWriter: w}}
	e.identifyPeer()
	if isLargeHTTP2Upload(r) {
		var finish func()
		e.in, finish = p.meterUpload(w, r)
		defer finish()
	}
	if r.ProtoMajor > 1 {
		e.out.writeTimeout = p.limitsFor(&e.peer).BodyTimeout
		defer e.out.extendDeadline() // buffered output is written after the handler returns
	}

	if r.ProtoMajor == 1 { // otherwise the server reads the whole body before it sends a response
		if err := http.NewResponseController(w).EnableFullDuplex(); err != nil {
			p.cfg.Logger.Debug("failed to enable full duplex", "reason", err)
		}
	}

	e.respond()
	if e.leavesUploadUnread() {
		e.delayStreamReset(r.Context())
	}
}

// respond serves and records the request.
func (e *httpExchange) respond() {
	defer func() {
		if e.out.stalled.Load() {
			e.state.reason = cutPrefix + reasonBodyTime
		}
		e.state.releaseUpstream()
		e.proxy.recordRequest(&e.state, e.out.status, e.in.Method, e.in.RequestURI, e.peer.ip, e.id)
	}()

	if err := e.serve(); err != nil {
		e.discardSmallUpload()
		e.writeError(&e.out, err)
	}
}

// httpExchange is the state of one request that arrived through net/http's server.
type httpExchange struct {
	proxy *Proxy
	conn  *trackedConn // nil unless the proxy passed the connection to net/http as HTTP/2
	peer  peerInfo
	in    *http.Request
	state requestState
	id    string       // X-Request-Id, once the request has been sent
	body  *requestBody // nil if there is no body or it must not be read
	out   responseRecorder
	// bodyRead means that the whole request body has been read, though not through body.
	bodyRead bool
}

func (e *httpExchange) identifyPeer() {
	if e.conn, _ = e.in.Context().Value(trackedConnKey{}).(*trackedConn); e.conn != nil {
		e.peer = e.conn.peerInfo
		return
	}
	addr, _ := netip.ParseAddrPort(e.in.RemoteAddr) // an invalid address is neither trusted nor allowed
	e.peer = e.proxy.newPeerInfo(addr.Addr().Unmap(), e.in.TLS != nil)
}

// serve forwards the request, or returns the error to respond with.
func (e *httpExchange) serve() error {
	if err := e.admit(e.in); err != nil {
		return err
	}
	if out, ok := e.out.ResponseWriter.(streamWriter); ok && e.conn != nil && !e.proxy.cfg.NetHTTP {
		// The row decides the path, because a rolling update can change a service's protocol.
		if err := e.state.claimUpstream(e.in.Context()); err != nil {
			return err
		}
		if !e.state.upstream.HTTP2 {
			if err := e.forwardStream(out); err != errHTTP2Required {
				return err
			}
		}
	}
	e.forward(&e.out, e.in)
	return nil
}

// hasUnreadBody reports whether part of an HTTP/1 request body is unread. The connection must then
// be closed, because in full-duplex mode net/http would keep reading after the response and panic
// on the leftover data.
func (e *httpExchange) hasUnreadBody() bool {
	return e.in.ProtoMajor == 1 && e.in.Body != http.NoBody && (e.body == nil || !e.body.complete.Load())
}

// admit validates a request and finds its service.
func (e *httpExchange) admit(r *http.Request) error {
	path := r.URL.Path
	if r.URL.Host != "" {
		path = cmp.Or(path, "/") // http://host has an empty path
	}

	listenerService := ""
	if e.conn != nil {
		listenerService = e.conn.listenerService
	}

	if err := e.state.begin(e.proxy, listenerService, r.Method, r.Host, path, time.Now(), e.intercept(r, path)); err != nil {
		return err
	}
	s := e.state.service

	if err := e.state.admit(r.Context(), &e.peer, mapHeader{r.Header}, originForm(r)); err != nil {
		return err
	}

	if r.ProtoMajor > 1 {
		if err := e.checkHeaderLimits(r); err != nil {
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

	if n, applies := maxForwards(r); applies {
		return checkMaxForwards(r.Method, n)
	}

	return nil
}

// maxForwards returns the value of Max-Forwards, if it applies to the request's method.
func maxForwards(r *http.Request) (n int64, applies bool) {
	if r.Method != http.MethodOptions && r.Method != http.MethodTrace {
		return 0, false
	}
	return parseDecimal([]byte(r.Header.Get("Max-Forwards")))
}

// checkHeaderLimits enforces the limits that the parser enforces on the native path.
func (e *httpExchange) checkHeaderLimits(r *http.Request) error {
	fields := 0
	for _, values := range r.Header {
		fields += len(values)
	}

	switch limits := e.proxy.limits; {
	case len(r.RequestURI) > limits.target:
		return errTargetTooLong
	case fields > limits.fields:
		return errTooManyFields
	case !isProtocolToken(r.Method):
		return errRequestLine
	case r.URL.Opaque != "":
		return errTarget
	case !validHost(unsafeBytes(r.Host)):
		return errHost
	}

	for _, host := range r.Header["Host"] { // must match :authority, which is in r.Host
		if !strings.EqualFold(host, r.Host) {
			return errHost
		}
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

package proxy

import (
	"net/http"
	"net/http/httptest"
	"net/netip"
	"time"

	"orch/proxy/http1"
)

// streamRecorder is the streamWriter of a request that is served without a connection.
type streamRecorder struct{ *httptest.ResponseRecorder }

func (streamRecorder) FlushError() error                { return nil }
func (streamRecorder) SetReadDeadline(time.Time) error  { return nil }
func (streamRecorder) SetWriteDeadline(time.Time) error { return nil }

// serveInMemory serves r as a stream of an HTTP/2 client. If the stream is reset, the status is 499.
func serveInMemory(p *Proxy, r *http.Request) (w *httptest.ResponseRecorder) {
	defer func() {
		if reason := recover(); reason == http.ErrAbortHandler {
			w = &httptest.ResponseRecorder{Code: errClientClosedRequest.status}
		} else if reason != nil {
			panic(reason)
		}
	}()

	addr, _ := netip.ParseAddrPort(r.RemoteAddr)
	parent := &clientConn{proxy: p, peer: p.newPeerInfo(addr.Addr(), r.TLS != nil)}
	w = httptest.NewRecorder()
	parent.serveStream(streamRecorder{w}, r)
	return w
}

// headerOf returns fields in the parser's form.
func headerOf(fields http.Header) *http1.Header {
	h := &http1.Header{}
	for name, values := range fields {
		for _, value := range values {
			h.Add(name, value)
		}
	}
	return h
}

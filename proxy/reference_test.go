package proxy

import (
	"cmp"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"strings"

	"orch/proxy/http1"
)

// referenceAdmits applies the few rules that the proxy has beyond HTTP's syntax to a request that net/http has parsed.
// It returns the path by which the request is routed.
func referenceAdmits(p *Proxy, r *http.Request) (path string, err error) {
	path = r.URL.Path
	if r.URL.Host != "" {
		path = cmp.Or(path, "/") // http://host has an empty path
	}

	var state requestState
	if err := state.begin(p, "", r.Method, r.Host, path, p.clients.start, nil); err != nil {
		return "", err
	}
	if r.Method == http.MethodConnect {
		return "", http1.ErrConnect
	}
	if r.Host == "" && r.ProtoAtLeast(1, 1) {
		return "", http1.ErrHost
	}
	for name := range strings.SplitSeq(strings.Join(r.Header["Connection"], ","), ",") {
		if http1.IsEssentialField(strings.TrimSpace(name)) {
			return "", http1.ErrConnectionHeader
		}
	}
	return path, nil
}

// referenceProxy forwards what p would admit to addr, with net/http's reverse proxy.
func referenceProxy(p *Proxy, addr string, transport *http.Transport) http.Handler {
	reverse := &httputil.ReverseProxy{
		Transport: transport,
		ErrorLog:  log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", addr
			r.Out.Host = r.In.Host
			r.Out.URL.RawQuery = r.In.URL.RawQuery // with what net/url cannot parse
		},
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, err := referenceAdmits(p, r); err != nil {
			w.WriteHeader(responseFor(err).status)
			return
		}
		reverse.ServeHTTP(w, r)
	})
}

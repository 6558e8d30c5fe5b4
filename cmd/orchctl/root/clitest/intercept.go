package clitest

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"testing"
)

// InterceptRequests puts a proxy between orchctl and n1. It passes on the requests for which
// intercept returns false.
func InterceptRequests(t *testing.T, intercept func(http.ResponseWriter, *http.Request) bool) {
	t.Helper()
	listener, err := net.Listen("unix", "proxy.sock")
	if err != nil {
		t.Fatal(err)
	}
	proxy := NodeProxy()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			proxy.ServeHTTP(w, r)
		}
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	t.Setenv("ORCH_ADDR", "./proxy.sock")
}

// NodeProxy passes requests on to n1.
func NodeProxy() http.Handler {
	return &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", r.In.Host
			if r.In.ContentLength > 0 {
				// A body in memory is sent with the header. A node that refuses it unread could otherwise close first.
				body, _ := io.ReadAll(r.In.Body) // a short body fails the request
				r.Out.Body = io.NopCloser(bytes.NewReader(body))
			}
		},
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		Transport: &http.Transport{DisableKeepAlives: true,
			DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", "n1.sock") }},
	}
}

// RespondAt returns an interceptor that answers one path with a fixed body.
func RespondAt(path, body string) func(http.ResponseWriter, *http.Request) bool {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == path {
			io.WriteString(w, body)
		}
		return r.URL.Path == path
	}
}

func RespondWithTimeout(w http.ResponseWriter, _ *http.Request) bool {
	w.WriteHeader(http.StatusGatewayTimeout)
	io.WriteString(w, `{"error":{"code":"timeout","message":"the node gave up"}}`)
	return true
}

// ServeFixedResponses listens on a socket at path and responds to each URL path with a fixed body.
func ServeFixedResponses(t *testing.T, path string, bodies map[string]string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := bodies[r.URL.Path]
		if !ok {
			w.WriteHeader(http.StatusServiceUnavailable)
			body = `{"error":{"code":"no_leader","message":"no leader was found"}}`
		}
		w.Write([]byte(body))
	})}
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
}

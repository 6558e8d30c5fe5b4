// Package ui serves the dashboard of 'orchctl ui' to a browser on the same machine.
//
// It calls the cluster with the user's own credentials, and only for a page that has logged in with
// a one-time link. Reads continue through another node when one fails. An action is sent at most
// once, and only after its preview. A spec reaches the page only without its secrets.
package ui

import (
	"context"
	"embed"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

//go:embed static
var static embed.FS

// Config says how to reach the cluster.
type Config struct {
	// Addrs are the addresses or sockets of its nodes. The first is used until it fails.
	Addrs   []string
	Connect func(addr string) (*api.Client, error)
	// Remote is set if Connect can also reach the API addresses that the cluster reports.
	Remote bool
	// User and Role are those of the user's certificate, for the advice when it has expired.
	User string
	Role fsm.Role
	// Expires is when the user's certificate does; zero with a socket.
	Expires time.Time
	// Context and ByAddr say how the user selected the cluster, for the commands in previews.
	Context string
	ByAddr  bool
	// Timeout bounds each request of the page, except streams.
	Timeout time.Duration
}

// Server serves the dashboard.
type Server struct {
	cfg      Config
	listener net.Listener
	monitor  *monitor
	token    string
	links    oneTimeStore[link]
	previews oneTimeStore[*preview]
}

// New returns a server for a listener on loopback. Run starts it.
func New(cfg Config, listener net.Listener) *Server {
	return &Server{cfg: cfg, listener: listener, monitor: newMonitor(cfg), token: newSecret()}
}

// Run calls ready once a node has responded, and then serves until ctx is done.
func (s *Server) Run(ctx context.Context, ready func()) error {
	ctx, cancel := context.WithCancel(ctx)
	var monitoring sync.WaitGroup
	defer monitoring.Wait()
	defer cancel()

	if err := s.monitor.connect(ctx); err != nil {
		return err
	}

	monitoring.Go(func() { s.monitor.run(ctx) })
	server := &http.Server{
		Handler: guard(s.routes()), BaseContext: func(net.Listener) context.Context { return ctx },
		ReadTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute,
	}
	context.AfterFunc(ctx, func() { server.Close() })
	ready()

	err := server.Serve(s.listener)
	if ctx.Err() == nil {
		return fmt.Errorf("serve the dashboard: %w", err)
	}

	return nil
}

func (s *Server) routes() http.Handler {
	files, _ := fs.Sub(static, "static") // the name is valid
	m := http.NewServeMux()
	m.Handle("GET /", http.FileServerFS(files))
	m.HandleFunc("POST /api/login", s.login)
	private := func(pattern string, h http.HandlerFunc) { m.Handle(pattern, s.requireToken(h)) }
	private("GET /api/snapshot", s.serveSnapshot)
	private("GET /api/logs", s.serveLogs)
	private("GET /api/v1/services/{name}/configuration", serveRead(s, readConfiguration))
	private("GET /api/v1/projects/{name}/addresses", serveRead(s, readAddresses))
	private("GET /api/v1/projects/{name}/next-checkpoint", serveRead(s, readNextCheckpoint))
	private("GET /api/v1/projects/{name}/traffic", serveRead(s, readTraffic))
	private("POST /api/preview", s.previewAction)
	private("POST /api/run", s.runAction)
	for path, format := range readRoutes {
		private("GET /api"+path, s.forwardRead(format))
	}
	return m
}

// contentSecurityPolicy also makes the browser refuse to parse a script's strings as HTML.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// guard refuses DNS rebinding (Host) and requests from other pages (Origin). The port in Host is
// not checked, because an SSH tunnel may change it.
func guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-store")

		host, origin := (&url.URL{Host: r.Host}).Hostname(), r.Header.Get("Origin")
		switch {
		case host != "127.0.0.1" && host != "localhost":
			writeError(w, errorf("forbidden", "invalid host %.80q: expected 127.0.0.1 or localhost", r.Host))
		case origin != "" && origin != "http://"+r.Host:
			writeError(w, errorf("forbidden", "invalid origin %.80q: only the dashboard's own page may call it", origin))
		default:
			next.ServeHTTP(w, r)
		}
	})
}

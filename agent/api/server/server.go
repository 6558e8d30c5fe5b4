package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/fsm"
)

// shutdownTimeout is how long in-flight responses may take when the node stops.
const shutdownTimeout = 2 * time.Second

// Server serves the API of one node.
type Server struct {
	backend  Backend
	log      *slog.Logger
	identify Identify
	http     *http.Server
	stats    *statsCollector // nil without Backend.Stats
	// connContext is passed to http.Server.
	connContext func(context.Context, net.Conn) context.Context

	scope   *scopedState // nil unless this is a copy for a scoped user; see scopedTo
	uploads *bundleUploads
}

// Option configures how a Server treats connections. What routes need belongs in Backend.
type Option func(*Server)

// New returns a server for a backend. Run starts it.
func New(backend Backend, log *slog.Logger, options ...Option) *Server {
	s := &Server{backend: backend, log: log, identify: identifyAnonymous, uploads: &bundleUploads{}}
	for _, o := range options {
		o(s)
	}

	b := &s.backend
	b.Volumes = cmp.Or(b.Volumes, &api.VolumeAccess{})
	b.Backups = cmp.Or(b.Backups, &api.BackupAccess{})
	b.Restores = cmp.Or(b.Restores, &api.RestoreAccess{})

	if b.Stats != nil {
		s.stats = &statsCollector{StatsSource: *b.Stats, timedOut: map[string]time.Time{}}
	}

	s.http = &http.Server{
		Handler:           rejectBrowsers(recordEffects(s.routes())),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    maxDeploymentHeader + 16<<10,
		ConnContext:       s.connContext,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}

	return s
}

func (s *Server) view() *fsm.State { return s.backend.State.View() }

// WithConnContext sets a function that attaches per-connection data for Identify.
func WithConnContext(f func(context.Context, net.Conn) context.Context) Option {
	return func(s *Server) { s.connContext = f }
}

// Run serves on every listener until ctx is done, and then shuts down gracefully.
func (s *Server) Run(ctx context.Context, listeners ...net.Listener) error {
	// Streaming responses end when the server stops.
	s.http.BaseContext = func(l net.Listener) context.Context {
		if _, ok := l.(api.PublicListener); ok {
			return context.WithValue(ctx, publicKey{}, true)
		}
		return ctx
	}

	var g errgroup.Group
	for _, l := range listeners {
		g.Go(func() error {
			if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				return fmt.Errorf("serve the API on %s: %w", l.Addr(), err)
			}
			return nil
		})
	}

	<-ctx.Done()
	shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()

	if err := s.http.Shutdown(shutdownCtx); err != nil {
		s.http.Close()
	}

	return g.Wait()
}

// rejectBrowsers refuses requests that only a browser would send. A web page opened on this machine
// must not control the cluster, either by a cross-site request (Origin) or by DNS rebinding (Host).
func rejectBrowsers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := hostOf(r)
		isCrossSite := r.Header.Get("Origin") != ""
		mayBeDNSRebinding := host != api.SocketHost && net.ParseIP(host) == nil && !isPublic(r)
		if isCrossSite || mayBeDNSRebinding {
			writeJSON(w, http.StatusForbidden,
				map[string]*api.Error{"error": {Code: "bad_request", Message: "this API does not accept browser requests: call it by IP address with orchctl or curl"}})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// RequireDirectHost refuses requests whose Host is neither an IP address nor localhost, so that a
// web page cannot use DNS rebinding to read endpoints on loopback.
func RequireDirectHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if host := hostOf(r); host != "" && host != "localhost" && net.ParseIP(host) == nil {
			writeJSON(w, http.StatusForbidden, map[string]*api.Error{"error": {Code: "bad_request", Message: "use an IP address or localhost as the host"}})
			return
		}
		next.ServeHTTP(w, r)
	})
}

func hostOf(r *http.Request) string {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	return strings.Trim(host, "[]")
}

// recordEffects lets each response report whether its request has changed the state.
func recordEffects(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(api.WithEffectRecorder(r.Context(), w.Header())))
	})
}

package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api/plan"
	"orch/fsm"
)

// LogQuery selects containers and the part of their output to return.
type LogQuery struct {
	Service string
	Number  int // 0 selects all containers
	Follow  bool
	Tail    int  // number of lines; 0 means all
	Local   bool // only containers on the queried node
	Since   time.Time
	Times   bool // prefix each line with its timestamp
	Before  bool // only the last before command
	Redact  bool // only the last lines, without secrets and escape sequences, as in a reason
}

// CrashLog is the last output of a dead container, and how it exited.
type CrashLog struct {
	Service    string    `json:"service"`
	Number     int       `json:"number"`
	Generation uint64    `json:"generation"`
	Node       string    `json:"node"`
	Ended      time.Time `json:"ended"`
	How        string    `json:"how"`
	Text       string    `json:"text"`
}

// Limits of the server.
const (
	// maxBody limits a request body, in bytes. A spec has to fit into a command.
	maxBody = 1 << 20
	// leaderWait is how long a write waits for a leader: three elections in the lan profile, and
	// short enough for a command to finish within 5 s.
	leaderWait = 3 * time.Second
	// writeTimeout bounds one write.
	writeTimeout = 4 * time.Second
	// shutdownTimeout is how long in-flight responses may take when the node stops.
	shutdownTimeout = 2 * time.Second
	// joinTimeout bounds init and join, which wait for their first commit.
	joinTimeout = 20 * time.Second
)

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
	b.Volumes = cmp.Or(b.Volumes, &VolumeAccess{})
	b.Backups = cmp.Or(b.Backups, &BackupAccess{})
	b.Restores = cmp.Or(b.Restores, &RestoreAccess{})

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
		if _, ok := l.(PublicListener); ok {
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
		mayBeDNSRebinding := host != SocketHost && net.ParseIP(host) == nil && !isPublic(r)
		if isCrossSite || mayBeDNSRebinding {
			writeJSON(w, http.StatusForbidden,
				map[string]*Error{"error": {"bad_request", "this API does not accept browser requests: call it by IP address with orchctl or curl"}})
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
			writeJSON(w, http.StatusForbidden, map[string]*Error{"error": {"bad_request", "use an IP address or localhost as the host"}})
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

// SocketHost is the Host header of requests over the Unix socket.
const SocketHost = "orchd"

// readJSON decodes a request body strictly: exactly one value, and no unknown keys.
func readJSON(w http.ResponseWriter, r *http.Request, into any) error {
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxBody))
	d.DisallowUnknownFields()
	err := d.Decode(into)
	if err == nil {
		auditOf(r).describeBody(into)
		if _, tokenErr := d.Token(); !errors.Is(tokenErr, io.EOF) {
			err = errors.New("unexpected data after the JSON value")
			if tooLarge := (*http.MaxBytesError)(nil); errors.As(tokenErr, &tooLarge) {
				err = tooLarge
			}
		}
	}
	return wrapBodyError(err)
}

// withBody decodes the request body with readJSON, and calls next only if that succeeds.
func withBody[T any](next func(*Server, http.ResponseWriter, *http.Request, T)) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		var body T
		if err := readJSON(w, r, &body); err != nil {
			writeError(w, err)
			return
		}
		next(s, w, r, body)
	}
}

func wrapBodyError(err error) error {
	var tooLarge *http.MaxBytesError
	switch {
	case err == nil, errors.Is(err, fsm.ErrLimit):
		return err
	case errors.As(err, &tooLarge):
		return fmt.Errorf("%w: the request body exceeds the limit of %d bytes", ErrTooLarge, tooLarge.Limit)
	case errors.Is(err, io.EOF):
		return fmt.Errorf("%w: the request body is empty; see docs/api.md for the expected JSON", ErrBadRequest)
	}
	return fmt.Errorf("%w: invalid request body: %w; see docs/api.md for the expected JSON", ErrBadRequest, err)
}

func (s *Server) scale(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Count int `json:"count"` // 0 means autoscaling
	}
	if err := readJSON(w, r, &body); err != nil {
		writeError(w, err)
		return
	}

	name := r.PathValue("name")
	v := s.view()
	sv, _ := v.Service(name)
	if sv.Removing {
		writeError(w, fmt.Errorf("%w: service %s is being deleted: apply its file to keep it", ErrBadRequest, name))
		return
	}
	if err := plan.CheckSingleWriter(v, sv, body.Count); err != nil {
		writeError(w, err)
		return
	}

	s.proposeAndReply(w, r, fsm.ManualScale{Service: name, Count: body.Count, By: s.callerName(r)})
}

// ProposeResponse is the result of a command. Only TakeTurns and TakeTurnBatch have one.
type ProposeResponse struct {
	Turn   *uint64         `json:"turn,omitempty"`
	Grants []fsm.TurnGrant `json:"grants,omitempty"`
}

// propose handles a forwarded command on the leader. It never forwards it again.
func (s *Server) propose(w http.ResponseWriter, r *http.Request) {
	data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, fsm.MaxCommand))
	if err != nil {
		writeError(w, wrapBodyError(err))
		return
	}

	_, c, err := fsm.Decode(data)
	if err != nil {
		writeError(w, fmt.Errorf("%w: %w", ErrBadRequest, err))
		return
	}
	if err := authorizeProposal(s.identify(r), s.view(), c); err != nil {
		writeError(w, err)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), writeTimeout)
	defer cancel()

	result, err := s.backend.Proposer.ProposeHere(ctx, c)
	if err != nil {
		writeError(w, err)
		return
	}

	var out ProposeResponse
	switch result := result.(type) {
	case uint64:
		out.Turn = &result
	case []fsm.TurnGrant:
		out.Grants = result
	}

	SetChangedHeader(ctx)
	writeJSON(w, http.StatusOK, out)
}

func queryInt(r *http.Request, key string) (int, error) {
	text := r.URL.Query().Get(key)
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0, fmt.Errorf("%w: invalid %s=%q: expected a non-negative integer", ErrBadRequest, key, text)
	}
	return n, nil
}

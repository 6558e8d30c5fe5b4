package acts

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"
)

// Replacing a container does not help while PostgreSQL fails over. These two routes let an
// orchestrator tell that case from a broken container, which the health route cannot.
const (
	healthPath    = "/api/v1/_health"
	livenessPath  = "/api/v1/_live"
	readinessPath = "/api/v1/_ready"
)

// handleLiveness is the health check without PostgreSQL.
func (s *Service) handleLiveness(w http.ResponseWriter, r *http.Request) {
	if s.database == nil {
		s.handleHealth(w, r)
		return
	}
	s.serveCheck(w, r, s.checkDataDirs, &s.diskStall)
}

// handleReadiness reports the result of the last check of the database, and starts the next one.
func (s *Service) handleReadiness(w http.ResponseWriter, _ *http.Request) {
	s.database.requestCheck()
	if s.database.unavailable() {
		writeDatabaseUnavailable(w)
	}
}

// writeDatabaseUnavailable responds with 503. Clients repeat such a request, so it must have had no
// effect.
func writeDatabaseUnavailable(w http.ResponseWriter) {
	setRetryAfter(w)
	writeError(w, http.StatusServiceUnavailable, "the database is unavailable; try again in a moment")
}

// quietStart is how long connections wait for the service to open before they are refused with 503.
const quietStart = 500 * time.Millisecond

// openWhenAvailable opens the service as soon as its PostgreSQL accepts writes. Until then it
// responds on l as a container that is alive but not ready.
func openWhenAvailable(ctx context.Context, c Config, l net.Listener) (*Service, error) {
	if c.Database == "" {
		return openService(ctx, c)
	}

	stop, err := serveWhileOpening(l)
	if err != nil {
		return nil, err
	}
	defer stop()

	for logged := ""; ; {
		s, err := openService(ctx, c)
		if !isDatabaseOutage(err) || ctx.Err() != nil {
			return s, err
		}
		if err.Error() != logged {
			logged = err.Error()
			c.Logger.Warn("waiting for the database", "reason", err)
		}

		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(reconnectInterval):
		}
	}
}

// serveWhileOpening serves on a duplicate of l, so that the port stays open when it stops.
func serveWhileOpening(l net.Listener) (stop func(), err error) {
	file, err := l.(*net.TCPListener).File()
	if err != nil {
		return nil, err
	}
	duplicate, err := net.FileListener(file)
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, err
	}
	server := &http.Server{Handler: http.HandlerFunc(respondWhileOpening), ReadTimeout: 10 * time.Second, MaxHeaderBytes: 32 << 10}
	server.SetKeepAlivesEnabled(false)
	timer := time.AfterFunc(quietStart, func() { server.Serve(duplicate) }) // it returns when duplicate is closed
	return func() {
		timer.Stop()
		duplicate.Close() // Shutdown would drop a liveness check that has just connected
	}, nil
}

func respondWhileOpening(w http.ResponseWriter, r *http.Request) {
	setCommonHeaders(w.Header(), r.URL.Path)
	switch r.URL.Path {
	case livenessPath:
	case healthPath:
		writeError(w, http.StatusInternalServerError, "this container is waiting for its database; see its log for the reason")
	default:
		writeDatabaseUnavailable(w)
	}
}

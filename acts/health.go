package acts

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"orch/agent/lib/disk"
)

// The free space that a directory needs to store an upload.
const (
	minFreeBytes  = 6 << 20 // in addition to the largest photo
	minFreeInodes = 64      // each photo, spooled body and SQLite log needs one
)

const (
	// maxDatabasePause is how long PostgreSQL may be unresponsive before the health check fails.
	// RDS suspends I/O for seconds during its daily backup, and all containers notice that at once.
	maxDatabasePause = 30 * time.Second
	// postgresPingTimeout is far longer than a health request waits, because a ping that times
	// out loses its connection, and a paused server would collect a new one with each check.
	postgresPingTimeout = 5 * time.Second
)

// errNoResponse means that a health check timed out.
var errNoResponse = fmt.Errorf("no response from the database or disk within %s", healthTimeout)

func (s *Service) handleHealth(w http.ResponseWriter, r *http.Request) {
	s.serveCheck(w, r, s.checkHealth, &s.stall)
}

// serveCheck responds within healthTimeout even if the check hangs. A call that is blocked on a
// disk cannot be cancelled, so concurrent requests share one check.
func (s *Service) serveCheck(w http.ResponseWriter, r *http.Request, check func() error, stall *stallTracker) {
	timeout := time.NewTimer(healthTimeout)
	defer timeout.Stop()
	outcome := s.healthChecks.DoChan(r.URL.Path, func() (any, error) { return nil, check() })
	var err error
	select {
	case x := <-outcome:
		err = x.Err
	case <-timeout.C:
		err = errNoResponse
	case <-r.Context().Done():
		return // the client has disconnected
	}
	if err = stall.tolerate(err, time.Now()); err != nil {
		s.log.Error("health check failed", "reason", err)
		writeError(w, http.StatusInternalServerError, "this container cannot use its database or has no disk space for photos; see its log for the reason, and retry on another container")
	}
}

// stallTracker distinguishes a busy disk from a hung one. The other containers on the host share
// the disk, and replacing them all would be worse than waiting.
type stallTracker struct {
	limit time.Duration // how long a stall is tolerated

	mu    sync.Mutex
	since time.Time // start of the current run of checks without a response
}

// tolerate returns the result of a check, but returns nil for errNoResponse until the stall has
// lasted for the limit.
func (t *stallTracker) tolerate(err error, now time.Time) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !errors.Is(err, errNoResponse) {
		t.since = time.Time{}
		return err
	}
	if t.since.IsZero() {
		t.since = now
	}
	if now.Sub(t.since) < t.limit {
		return nil
	}
	return err
}

// checkHealth checks that this process can read and write its database and directories.
func (s *Service) checkHealth() error {
	timeout := healthTimeout
	if _, ok := s.store.(*postgresStore); ok {
		timeout = postgresPingTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := s.checkDataDirs(); err != nil {
		return err
	}
	err := s.store.ping(ctx)
	if err != nil && (ctx.Err() != nil || outOfConnections(err)) {
		err = fmt.Errorf("%w: %w", errNoResponse, err)
	}
	return err
}

func (s *Service) checkDataDirs() error {
	for _, dir := range s.dataDirs {
		if err := s.checkFreeSpace(dir, s.maxPhoto); err != nil {
			return err
		}
	}
	return nil
}

// checkFreeSpace returns an error if dir has no space for a photo of photoSize bytes.
func checkFreeSpace(dir string, photoSize int64) error {
	fs, err := disk.Stat(dir)
	if err != nil {
		return fmt.Errorf("check free space in %s: %w", dir, err)
	}
	if required := photoSize + minFreeBytes; fs.Available < required {
		return fmt.Errorf("%s has only %d bytes left; at least %d are needed", dir, fs.Available, required)
	}
	if fs.TotalInodes > 0 && fs.FreeInodes < minFreeInodes { // file systems that allocate inodes on demand report 0
		return fmt.Errorf("%s has only %d free inodes (see df -i); at least %d are needed",
			dir, fs.FreeInodes, minFreeInodes)
	}
	return nil
}

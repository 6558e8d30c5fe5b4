package acts

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// What a folder must have at least: with less an upload could not be stored.
const (
	minFreeBytes  = 6 << 20 // bytes, beside the largest photo
	minFreeInodes = 64      // that can be made; each photo, body on its way and log of SQLite is one
)

const (
	// maxDatabasePause is how long PostgreSQL may give no answer before the health check fails. RDS
	// suspends I/O for seconds at its daily backup, and all containers notice that at once.
	maxDatabasePause = 30 * time.Second
	// postgresPingTimeout is far longer than a health request waits, because a ping that times
	// out loses its connection, and a paused server would collect a new one with each check.
	postgresPingTimeout = 5 * time.Second
)

// errNoResponse: a check has had no answer in time.
var errNoResponse = fmt.Errorf("no answer from the database or a disk within %s", healthTimeout)

// handleHealth answers within healthTimeout, whatever hangs. A disk that hangs does so in the
// kernel, where nothing ends it: all who ask meanwhile wait for the one check.
func (s *Service) handleHealth(w http.ResponseWriter, r *http.Request) {
	timeout := time.NewTimer(healthTimeout)
	defer timeout.Stop()
	outcome := s.healthChecks.DoChan("", func() (any, error) { return nil, s.checkHealth() })
	var err error
	select {
	case x := <-outcome:
		err = x.Err
	case <-timeout.C:
		err = errNoResponse
	case <-r.Context().Done():
		return // nobody waits for it
	}
	if err = s.stall.tolerate(err, time.Now()); err != nil {
		s.log.Error("not healthy", "reason", err)
		writeError(w, http.StatusInternalServerError, "this container can not use its database, or has no room for photos; ask another one, and see its log for the reason")
	}
}

// stallTracker tells a disk that has much to do from one that hangs: the containers beside this
// one have the same disk, and to replace them all would be worse than to wait.
type stallTracker struct {
	limit time.Duration // how long it is borne

	mu    sync.Mutex
	since time.Time // of the first check without an answer after the last one that had one
}

// tolerate is what a check has said, or nil while silence may mean a busy disk.
func (q *stallTracker) tolerate(err error, now time.Time) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !errors.Is(err, errNoResponse) {
		q.since = time.Time{}
		return err
	}
	if q.since.IsZero() {
		q.since = now
	}
	if now.Sub(q.since) < q.limit {
		return nil
	}
	return err
}

// checkHealth whether this process can read and write what it works on.
func (s *Service) checkHealth() error {
	timeout := healthTimeout
	if _, ok := s.store.(*postgresStore); ok {
		timeout = postgresPingTimeout
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, dir := range s.dataDirs {
		if err := s.checkFreeSpace(dir, s.maxPhoto); err != nil {
			return err
		}
	}
	err := s.store.ping(ctx)
	if err != nil && (ctx.Err() != nil || outOfConnections(err)) {
		err = fmt.Errorf("%w: %w", errNoResponse, err)
	}
	return err
}

// checkFreeSpace is nil where a photo of so many bytes would go into a folder.
func checkFreeSpace(dir string, photoSize int64) error {
	var x unix.Statfs_t
	if err := unix.Statfs(dir, &x); err != nil {
		return fmt.Errorf("look at %s: %w", dir, err)
	}
	if free, required := x.Bavail*uint64(x.Bsize), uint64(photoSize)+minFreeBytes; free < required {
		return fmt.Errorf("%s has only %d bytes left; at least %d are needed", dir, free, required)
	}
	if x.Files > 0 && x.Ffree < minFreeInodes { // a file system that makes inodes as it needs them says 0
		return fmt.Errorf("%s has room for %d more files only, whatever their size (df -i); at least %d are needed", dir, x.Ffree, minFreeInodes)
	}
	return nil
}

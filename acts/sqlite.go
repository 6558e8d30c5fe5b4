package acts

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/pressly/goose/v3"
	"golang.org/x/sys/unix"
	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"
)

const (
	// busyTimeout is how long a writer waits for other processes, in milliseconds. It exceeds the
	// longest burst of uploads measured with eight processes.
	busyTimeout = 20_000
	// pingBusyTimeout is how long the health check waits for the write lock, in milliseconds.
	pingBusyTimeout = 300
	// stuckAfter is how long all processes must be unable to write before the database counts as
	// stuck rather than busy.
	stuckAfter = 10 * time.Second
	// maxReaders limits the open connections. More would only wait for a CPU.
	maxReaders = 16
)

// sqliteStore is a database file in a directory that all processes on a host share. In WAL mode,
// readers run concurrently with the single writer, and writers queue.
type sqliteStore struct {
	sqlStore
	pinger *sql.DB // a dedicated connection with a short busy timeout
	dir    string

	mu        sync.Mutex
	busySince time.Time // when pings started failing to write
	lastAlive int64     // alive.at as of the last ping
}

func sqliteDSN(dir string, busyTimeoutMillis int) string {
	q := url.Values{"_pragma": {fmt.Sprintf("busy_timeout(%d)", busyTimeoutMillis), "journal_mode(WAL)", "synchronous(NORMAL)", "foreign_keys(1)"}}
	// Take the write lock at BEGIN, so that a transaction never fails upgrading from a read.
	q.Set("_txlock", "immediate")
	return "file:" + filepath.Join(dir, "acts.db") + "?" + q.Encode()
}

func openSQLite(ctx context.Context, dir string) (_ *sqliteStore, err error) {
	s := &sqliteStore{dir: dir}
	if s.db, err = openSQLitePool(sqliteDSN(dir, busyTimeout)); err != nil {
		return nil, fmt.Errorf("open database: %w", err)
	}

	s.db.SetMaxOpenConns(maxReaders)
	s.db.SetMaxIdleConns(maxReaders)
	if s.pinger, err = openSQLitePool(sqliteDSN(dir, pingBusyTimeout)); err != nil {
		return nil, fmt.Errorf("open database: %w", err)
	}

	s.pinger.SetMaxOpenConns(1)
	s.placeholder = "?"
	s.begin = func(ctx context.Context) (*sql.Tx, error) { return s.db.BeginTx(ctx, nil) }
	s.isForeignKeyError = func(error) bool { return false } // there are no concurrent writers
	s.isTooLongError = func(error) bool { return false }    // SQLite has no such limit

	s.isDefiniteFailure = func(err error) bool {
		var sqliteErr *sqlite.Error
		return errors.As(err, &sqliteErr) && sqliteErr.Code()&0xff == sqlite3.SQLITE_FULL
	}

	if err := s.migrateLocked(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}

	return s, nil
}

// migrateLocked runs the migrations under a file lock, because ten processes may start at once.
func (s *sqliteStore) migrateLocked(ctx context.Context) error {
	lock, err := os.OpenFile(filepath.Join(s.dir, "migrate.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("lock database: %w", err)
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return fmt.Errorf("lock database: %w", err)
	}
	return s.migrate(ctx, goose.DialectSQLite3, "sqlite")
}

func (s *sqliteStore) Close() error { return errors.Join(s.pinger.Close(), s.sqlStore.Close()) }

// ping writes to the database. If another process holds the lock, a read is enough for up to
// stuckAfter, because a burst of uploads is no reason to replace a container.
func (s *sqliteStore) ping(ctx context.Context) error {
	r, err := s.pinger.ExecContext(ctx, "UPDATE alive SET at = ?1 WHERE one = 1", time.Now().UnixNano())
	if err == nil {
		err = requireRowAffected(r, nil, errNotFound)
	}
	var sqliteErr *sqlite.Error
	if err == nil || !errors.As(err, &sqliteErr) || sqliteErr.Code()&0xff != sqlite3.SQLITE_BUSY {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.busySince = time.Time{}
		return err
	}
	var at int64
	if err := s.pinger.QueryRowContext(ctx, "SELECT at FROM alive").Scan(&at); err != nil {
		return err
	}
	return s.checkStuck(at, time.Now(), err)
}

// checkStuck returns an error if the database is stuck rather than busy. The pings of all processes
// update alive.at, so a change in at shows progress.
func (s *sqliteStore) checkStuck(at int64, now time.Time, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busySince.IsZero() || at != s.lastAlive {
		s.busySince, s.lastAlive = now, at
	}
	if now.Sub(s.busySince) < stuckAfter {
		return nil
	}
	return fmt.Errorf("database has not accepted a write for %s: %w", now.Sub(s.busySince).Round(time.Second), err)
}

package acts

import (
	"context"
	"database/sql/driver"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// postgresDialTimeout keeps an attempt to reach a lost server from delaying the next one.
	postgresDialTimeout = 3 * time.Second
	// reconnectInterval is the time between attempts while the database is unavailable.
	reconnectInterval = 250 * time.Millisecond
)

const readOnlyTransaction = "25006" // a PostgreSQL error code

// isDatabaseOutage reports whether err means that there is no writable PostgreSQL server now, as
// opposed to a fault in the configuration or in a statement.
func isDatabaseOutage(err error) bool {
	if pgErr, ok := errors.AsType[*pgconn.PgError](err); ok {
		// Class 08 is for connection failures, and 57P for a server that starts or stops.
		return pgErr.Code == readOnlyTransaction || strings.HasPrefix(pgErr.Code, "08") || strings.HasPrefix(pgErr.Code, "57P")
	}
	if _, ok := errors.AsType[*url.Error](err); ok { // from the photo storage
		return false
	}
	for _, target := range [...]error{io.EOF, io.ErrUnexpectedEOF, driver.ErrBadConn, pgconn.ErrReadOnlyConnection, pgconn.ErrConnClosed} {
		if errors.Is(err, target) {
			return true
		}
	}
	_, network := errors.AsType[*net.OpError](err)
	_, lookup := errors.AsType[*net.DNSError](err)
	return network || lookup || pgconn.Timeout(err)
}

// configureFailover makes connections accept only a writable server, and registers their sockets.
func configureFailover(cfg *pgconn.Config, sockets *socketSet) {
	if cfg.ValidateConnect == nil {
		cfg.ValidateConnect = pgconn.ValidateConnectTargetSessionAttrsReadWrite
	}

	dial, keepOpen := cfg.DialFunc, cfg.OnPgError
	cfg.OnPgError = func(c *pgconn.PgConn, err *pgconn.PgError) bool {
		return err.Code != readOnlyTransaction && keepOpen(c, err)
	}

	cfg.OnNotice = noteCanceledCommit
	cfg.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, max(postgresDialTimeout, cfg.ConnectTimeout))
		defer cancel()
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		s := &socket{conn, sockets}
		sockets.open.Store(s, nil)
		return s, nil
	}
}

// socketSet holds the open sockets to the database. The pools cannot close a connection that is in
// use, which may wait for a lost server for many minutes.
type socketSet struct{ open sync.Map }

type socket struct {
	net.Conn
	set *socketSet
}

func (s *socket) Close() error {
	s.set.open.Delete(s)
	return s.Conn.Close()
}

// dropConnections closes all connections, and fails the statements that are running on them.
func (s *postgresStore) dropConnections() {
	for open := range s.sockets.open.Range {
		open.(*socket).Close() // fails only if it is closed already
	}
	s.pool.Reset()
	s.db.SetMaxIdleConns(0)
	s.db.SetMaxIdleConns(s.db.Stats().MaxOpenConnections)
}

// databaseMonitor knows whether PostgreSQL accepts writes, and reconnects while it does not. Its
// methods accept a nil receiver, for SQLite.
type databaseMonitor struct {
	store     *postgresStore
	log       *slog.Logger
	requested chan struct{}
	down      atomic.Bool
}

func newDatabaseMonitor(s *postgresStore, log *slog.Logger) *databaseMonitor {
	return &databaseMonitor{store: s, log: log, requested: make(chan struct{}, 1)}
}

func (m *databaseMonitor) unavailable() bool { return m != nil && m.down.Load() }

// requestCheck starts a check in the background.
func (m *databaseMonitor) requestCheck() {
	if m == nil {
		return
	}
	select {
	case m.requested <- struct{}{}:
	default:
	}
}

// run does the requested checks until ctx is done.
func (m *databaseMonitor) run(ctx context.Context) error {
	for m != nil {
		select {
		case <-ctx.Done():
			return nil
		case <-m.requested:
		}
		err := m.ping(ctx)
		if err != nil && !errors.Is(err, context.DeadlineExceeded) {
			err = m.ping(ctx) // only that one connection may have been broken
		}
		if err != nil && ctx.Err() == nil {
			m.reconnect(ctx, err)
		}
	}
	return nil
}

// reconnect tries new connections until a write succeeds.
func (m *databaseMonitor) reconnect(ctx context.Context, err error) {
	start := time.Now()
	m.down.Store(true)
	m.log.Warn("the database is unavailable; responding with 503 until it is back", "reason", err)
	for err != nil {
		select {
		case <-ctx.Done():
			return
		case <-time.After(reconnectInterval): // also lets the driver cancel a statement that timed out
		}
		m.store.dropConnections()
		err = m.ping(ctx)
	}
	m.down.Store(false)
	m.log.Info("the database is back", "after", time.Since(start).Round(time.Millisecond).String())
}

func (m *databaseMonitor) ping(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, postgresPingTimeout)
	defer cancel()
	if err := m.store.ping(ctx); !outOfConnections(err) { // the open connections still work
		return err
	}
	return nil
}

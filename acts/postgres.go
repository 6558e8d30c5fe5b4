package acts

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/pressly/goose/v3"
)

const (
	// defaultPoolSize of one process: ten containers stay below a default server's 100.
	defaultPoolSize = 8
	// minPoolSize is one connection for requests and one for the health check.
	minPoolSize = 2
	// migrationLock is the advisory lock that processes queue for while they start.
	migrationLock = 0x61637473 // "acts"
	// migrationInterval is the wait between two tries to get it; most migrations are over
	// within it.
	migrationInterval = 50 * time.Millisecond
)

type postgresStore struct {
	sqlStore
	pool *pgxpool.Pool
}

// poolConfig parses a DSN. The driver's errors are dropped because they may show the password.
func poolConfig(dsn string) (*pgxpool.Config, error) {
	errDSN := errors.New("the database's DSN is not one: write it as postgres://USER:PASSWORD@HOST/NAME (in the file of --database-file, or $ACTS_DATABASE)")
	// pgxpool does not tell its own default from a size in the DSN.
	connConfig, err := pgconn.ParseConfig(dsn)
	if err != nil {
		return nil, errDSN
	}
	size := int64(defaultPoolSize)
	if text, ok := connConfig.RuntimeParams["pool_max_conns"]; ok {
		if size, err = strconv.ParseInt(text, 10, 32); err != nil || size < minPoolSize {
			return nil, fmt.Errorf("pool_max_conns=%q in the database's DSN: expected a number of at least %d", text, minPoolSize)
		}
	}
	cfg, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		return nil, errDSN
	}
	cfg.MaxConns = int32(size)
	return cfg, nil
}

// outOfConnections reports whether the server refused a connection because it has too many.
func outOfConnections(err error) bool {
	var pgErr *pgconn.PgError
	return errors.As(err, &pgErr) && pgErr.Code == "53300" // too_many_connections
}

// openPostgres never puts the DSN into an error: a password is in it.
func openPostgres(ctx context.Context, dsn string) (*postgresStore, error) {
	cfg, err := poolConfig(dsn)
	if err != nil {
		return nil, err
	}
	pool, err := pgxpool.NewWithConfig(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("open database %s on %s: %w", cfg.ConnConfig.Database, cfg.ConnConfig.Host, err)
	}
	s := &postgresStore{pool: pool}
	s.db, s.placeholder = sql.OpenDB(validatingConnector{stdlib.GetPoolConnector(pool)}), "$"
	// What the one pool gives, the other must queue for itself: it never gives back, so
	// that who waited below would wait for ever. One stays for the health check.
	s.db.SetMaxOpenConns(int(cfg.MaxConns) - 1)
	s.db.SetMaxIdleConns(int(cfg.MaxConns) - 1)
	s.begin = func(ctx context.Context) (*sql.Tx, error) { return s.db.BeginTx(ctx, nil) }
	s.isForeignKeyError = func(err error) bool {
		var pgErr *pgconn.PgError
		return errors.As(err, &pgErr) && pgErr.Code == "23503" // foreign_key_violation
	}
	s.isTooLongError = func(err error) bool {
		var pgErr *pgconn.PgError
		return errors.As(err, &pgErr) && pgErr.Code == "54000" // program_limit_exceeded
	}
	s.isDefiniteFailure = func(err error) bool { // the server has said so
		var pgErr *pgconn.PgError
		return errors.As(err, &pgErr)
	}
	if err := s.migrateLocked(ctx); err != nil {
		s.Close()
		return nil, fmt.Errorf("database %s on %s: %w", cfg.ConnConfig.Database, cfg.ConnConfig.Host, err)
	}
	return s, nil
}

// validatingConnector connects so that database/sql can tell a connection that has ended. It would
// hand that to whoever waits for one, and give up after three of them: when many clients
// hang up at once, whose connections end with their questions, others' would fail.
type validatingConnector struct{ driver.Connector }

func (l validatingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	c, err := l.Connector.Connect(ctx)
	if p, ok := c.(*stdlib.Conn); ok && err == nil {
		return validatingConn{p}, nil
	}
	return c, err
}

type validatingConn struct{ *stdlib.Conn }

// IsValid implements driver.Validator.
func (v validatingConn) IsValid() bool { return !v.Conn.Conn().IsClosed() }

// migrateLocked migrates under an advisory lock: ten processes may start at once. It is a
// transaction's, since a pooler gives a connection to others between two questions; who does
// not get it holds no connection while it waits, or the one that migrates might get none.
func (s *postgresStore) migrateLocked(ctx context.Context) error {
	for {
		tx, err := s.pool.Begin(ctx)
		if err != nil {
			return err
		}
		var locked bool
		err = tx.QueryRow(ctx, "SELECT pg_try_advisory_xact_lock($1)", migrationLock).Scan(&locked)
		if err == nil && locked {
			err = s.migrate(ctx, goose.DialectPostgres, "postgres")
		}
		if rerr := tx.Rollback(context.WithoutCancel(ctx)); err == nil {
			err = rerr
		}
		if err != nil || locked {
			return err
		}
		select {
		case <-time.After(migrationInterval):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s *postgresStore) Close() error {
	err := s.sqlStore.Close()
	s.pool.Close()
	return err
}

func (s *postgresStore) ping(ctx context.Context) error {
	t, err := s.pool.Exec(ctx, "UPDATE alive SET at = $1 WHERE one = 1", time.Now().UnixNano())
	if err == nil && t.RowsAffected() == 0 {
		err = errNotFound
	}
	return err
}

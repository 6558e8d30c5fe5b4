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
	// defaultPoolSize is the connection limit per process. Ten containers stay below PostgreSQL's
	// default limit of 100.
	defaultPoolSize = 8
	// minPoolSize is one connection for requests and one for the health check.
	minPoolSize = 2
	// migrationLock is the advisory lock that serializes migrations at startup.
	migrationLock = 0x61637473 // "acts"
	// migrationInterval is the delay between attempts to take the lock. Most migrations finish
	// within it.
	migrationInterval = 50 * time.Millisecond
)

type postgresStore struct {
	sqlStore
	pool    *pgxpool.Pool
	sockets socketSet
}

// poolConfig parses a DSN. The driver's errors are dropped because they may show the password.
func poolConfig(dsn string) (*pgxpool.Config, error) {
	errDSN := errors.New("invalid database DSN in --database-file or $ACTS_DATABASE: expected postgres://USER:PASSWORD@HOST/NAME")

	// pgxpool does not distinguish its own default from a size set in the DSN.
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
	return hasSQLState(err, "53300") // too_many_connections
}

func hasSQLState(err error, code string) bool {
	pgErr, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pgErr.Code == code
}

// openPostgres connects to the database and migrates it. Errors never include the DSN, which
// contains a password.
func openPostgres(ctx context.Context, dsn string) (*postgresStore, error) {
	cfg, err := poolConfig(dsn)
	if err != nil {
		return nil, err
	}

	s := &postgresStore{}
	configureFailover(&cfg.ConnConfig.Config, &s.sockets)

	pool, err := pgxpool.NewWithConfig(ctx, cfg)
	if err != nil {
		return nil, fmt.Errorf("open database %s on %s: %w", cfg.ConnConfig.Database, cfg.ConnConfig.Host, err)
	}

	s.pool = pool
	s.db, s.placeholder = sql.OpenDB(validatingConnector{stdlib.GetPoolConnector(pool)}), "$"

	// database/sql never returns its connections to the pgx pool, so a request that waited in the
	// pgx pool would wait forever. Make requests queue in database/sql instead, and leave one
	// connection for the health check.
	s.db.SetMaxOpenConns(int(cfg.MaxConns) - 1)
	s.db.SetMaxIdleConns(int(cfg.MaxConns) - 1)
	s.begin = func(ctx context.Context) (*sql.Tx, error) { return s.db.BeginTx(ctx, nil) }
	s.isForeignKeyError = func(err error) bool { return hasSQLState(err, "23503") } // foreign_key_violation
	s.isTooLongError = func(err error) bool { return hasSQLState(err, "54000") }    // program_limit_exceeded

	s.isDefiniteFailure = func(err error) bool {
		// Nothing was sent, or the server reported a rollback.
		var pgErr *pgconn.PgError
		var connectErr *pgconn.ConnectError
		return errors.As(err, &connectErr) || (errors.As(err, &pgErr) && pgErr.SeverityUnlocalized == "ERROR")
	}

	if err := s.migrateLocked(ctx); err != nil {
		s.Close()
		return nil, fmt.Errorf("database %s on %s: %w", cfg.ConnConfig.Database, cfg.ConnConfig.Host, err)
	}

	return s, nil
}

// validatingConnector lets database/sql detect closed connections. Otherwise it would hand them to
// waiting requests, which give up after three bad connections. Cancelling a query closes its
// connection, so many clients disconnecting at once would make other requests fail.
type validatingConnector struct{ driver.Connector }

func (v validatingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	c, err := v.Connector.Connect(ctx)
	if p, ok := c.(*stdlib.Conn); ok && err == nil {
		return validatingConn{p}, nil
	}
	return c, err
}

type validatingConn struct{ *stdlib.Conn }

// IsValid implements driver.Validator.
func (v validatingConn) IsValid() bool { return !v.Conn.Conn().IsClosed() }

// migrateLocked runs the migrations under an advisory lock, because ten processes may start at
// once. The lock is scoped to a transaction, since a pooler may reassign a connection between
// statements. A waiting process holds no connection, or the migrating process might not get one.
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

		rollbackErr := tx.Rollback(context.WithoutCancel(ctx))
		if err == nil {
			err = rollbackErr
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
	conn, err := s.pool.Acquire(ctx)
	if err != nil {
		return err
	}
	defer conn.Release()
	t, err := conn.Exec(ctx, "UPDATE alive SET at = $1 WHERE one = 1", time.Now().UnixNano())
	if err = requireReplicated(conn.Conn().PgConn(), err); err == nil && t.RowsAffected() == 0 {
		err = errNotFound
	}
	return err
}

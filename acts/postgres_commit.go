package acts

import (
	"context"
	"database/sql/driver"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// If a commit is canceled while it waits for a synchronous standby, PostgreSQL reports success with
// a warning, although a failover would lose it. When a context ends, pgx returns an error before it
// cancels, so that is safe. This file handles a cancellation by anybody else.

var errNotReplicated = fmt.Errorf("%w: the commit was canceled before a standby confirmed it", errOutcomeUnknown)

// canceledCommitKey marks a connection, in its custom data, that has received the warning.
const canceledCommitKey = "canceled commit"

// noteCanceledCommit recognizes the warning by its origin, because it has no code of its own and
// its text is translated.
func noteCanceledCommit(c *pgconn.PgConn, n *pgconn.Notice) {
	if n.Routine == "SyncRepWaitForLSN" && n.SeverityUnlocalized == "WARNING" {
		c.CustomData()[canceledCommitKey] = true
	}
}

// requireReplicated returns the error of the last statement on c, which includes a canceled commit.
func requireReplicated(c *pgconn.PgConn, err error) error {
	if c.CustomData()[canceledCommitKey] == nil {
		return err
	}
	delete(c.CustomData(), canceledCommitKey)
	return errNotReplicated
}

// ExecContext implements driver.ExecerContext. Writes outside a transaction must use it, not a query.
func (v validatingConn) ExecContext(ctx context.Context, statement string, args []driver.NamedValue) (driver.Result, error) {
	result, err := v.Conn.ExecContext(ctx, statement, args)
	return result, requireReplicated(v.Conn.Conn().PgConn(), err)
}

// BeginTx implements driver.ConnBeginTx.
func (v validatingConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	tx, err := v.Conn.BeginTx(ctx, opts)
	if err != nil {
		return nil, err
	}
	return replicatedTx{tx, v.Conn.Conn().PgConn()}, nil
}

type replicatedTx struct {
	driver.Tx
	conn *pgconn.PgConn
}

func (tx replicatedTx) Commit() error { return requireReplicated(tx.conn, tx.Tx.Commit()) }

package acts

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/hex"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// flushInterval is how long a request may be counted only in memory.
	flushInterval = 50 * time.Millisecond
	// heartbeatInterval is how often an idle process refreshes its row.
	heartbeatInterval = time.Hour
	// counterExpiry is how long a row may go without an update before its process is considered
	// gone. If the process was only disconnected, its earlier requests are counted twice when it
	// reconnects.
	counterExpiry = 24 * time.Hour
	// closeTimeout limits the final flush.
	closeTimeout = time.Second
)

// postgresCounter keeps one row per running process, and one row for all processes that have
// exited. A request only increments a value in memory. The row is updated within flushInterval, and
// readers wait for that. The rows survive a crash of the server, at the cost of one small write per
// flushInterval for each busy process.
type postgresCounter struct {
	store   *postgresStore
	process string
	n       atomic.Uint64

	flushing  sync.Mutex
	flushed   uint64
	lastWrite time.Time
	stop      context.CancelFunc
	done      chan struct{}
}

func openPostgresCounter(ctx context.Context, s *postgresStore) (*postgresCounter, error) {
	b := make([]byte, 8)
	rand.Read(b) // never fails (crypto/rand)
	c := &postgresCounter{store: s, process: hex.EncodeToString(b), done: make(chan struct{})}
	if err := c.mergeRows(ctx, "", time.Now().Add(-counterExpiry)); err != nil {
		return nil, fmt.Errorf("merge expired request counts: %w", err)
	}
	ctx, c.stop = context.WithCancel(context.WithoutCancel(ctx))
	go c.run(ctx)
	return c, nil
}

func (c *postgresCounter) run(ctx context.Context) {
	defer close(c.done)
	tick := time.NewTicker(flushInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			c.flush(ctx) // after a failure, the next flush catches up
		}
	}
}

func (c *postgresCounter) flush(ctx context.Context) error {
	c.flushing.Lock()
	defer c.flushing.Unlock()
	n, now := c.n.Load(), time.Now()
	if n == c.flushed && (n == 0 || now.Sub(c.lastWrite) < heartbeatInterval) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := c.store.db.ExecContext(ctx,
		"INSERT INTO counts VALUES ($1, $2, $3) ON CONFLICT (process) DO UPDATE SET n = excluded.n, at = excluded.at",
		c.process, int64(n), now.Unix())
	if err == nil {
		c.flushed, c.lastWrite = n, now
	}
	return err
}

// execExclusive runs a statement with the table locked, so that no row changes between what the
// statement reads and what it writes.
func (c *postgresCounter) execExclusive(ctx context.Context, statement string, args ...any) error {
	return c.store.writeTx(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "LOCK TABLE counts IN EXCLUSIVE MODE"); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, statement, args...)
		return err
	})
}

// mergeRows moves the count of process, and of all rows last written before since, into the row for
// exited processes, which is named "gone".
func (c *postgresCounter) mergeRows(ctx context.Context, process string, since time.Time) error {
	return c.execExclusive(ctx, `WITH gone AS (DELETE FROM counts WHERE process <> 'gone' AND (process = $1 OR at < $2) RETURNING n)
		INSERT INTO counts SELECT 'gone', CAST(coalesce(sum(n), 0) AS BIGINT), 0 FROM gone ON CONFLICT (process) DO UPDATE SET n = counts.n + excluded.n`,
		process, since.Unix())
}

func (c *postgresCounter) add() { c.n.Add(1) }

// waitForFlushes waits until every running process has had time to write its count. The latest
// requests of a process that is suspended for longer are missing from the sum.
func (c *postgresCounter) waitForFlushes(ctx context.Context) error {
	if err := c.flush(ctx); err != nil {
		return err
	}
	t := time.NewTimer(3 * flushInterval)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *postgresCounter) read(ctx context.Context) (uint64, error) {
	if err := c.waitForFlushes(ctx); err != nil {
		return 0, err
	}
	var n int64
	err := c.store.db.QueryRowContext(ctx, "SELECT CAST(coalesce(sum(n), 0) AS BIGINT) FROM counts").Scan(&n)
	return uint64(max(0, n)), err
}

// reset sets the row for exited processes to the negated sum of the other rows. Running processes
// can then keep their own counts, even across a crash of the server.
func (c *postgresCounter) reset(ctx context.Context) error {
	if err := c.waitForFlushes(ctx); err != nil {
		return err
	}
	return c.execExclusive(ctx, `INSERT INTO counts SELECT 'gone', -CAST(coalesce(sum(n), 0) AS BIGINT), 0 FROM counts WHERE process <> 'gone'
		ON CONFLICT (process) DO UPDATE SET n = excluded.n`)
}

// Close flushes the count and merges this process's row into the row for exited processes.
func (c *postgresCounter) Close() error {
	c.stop()
	<-c.done
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	if err := c.flush(ctx); err != nil || c.flushed == 0 {
		return err
	}
	return c.mergeRows(ctx, c.process, time.Time{})
}

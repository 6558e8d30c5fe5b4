package acts

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"sync/atomic"
	"testing"

	"modernc.org/sqlite"

	"orch/scripts/testkit/testutil"
)

// delayedConnector does not open its second connection until its pool is closed.
type delayedConnector struct {
	driver.Connector
	started, opened atomic.Int32
}

func (c *delayedConnector) Connect(ctx context.Context) (driver.Conn, error) {
	if c.started.Add(1) > 1 {
		<-ctx.Done()
	}
	defer c.opened.Add(1)
	return c.Connector.Connect(context.WithoutCancel(ctx))
}

func TestPoolCloseWaitsForOpeningConnections(t *testing.T) {
	c, err := sqlite.NewConnector(sqliteDSN(t.TempDir(), busyTimeout))
	if err != nil {
		t.Fatal(err)
	}
	b := &delayedConnector{Connector: c}
	db := sql.OpenDB(&waitingConnector{Connector: b})
	db.SetMaxOpenConns(1)
	held, err := db.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { db.PingContext(t.Context()) })
	testutil.WaitFor(t, "a ping waits for a connection", func() bool { return db.Stats().WaitCount == 1 })
	held.Raw(func(any) error { return driver.ErrBadConn }) // as after a cancelled query
	testutil.WaitFor(t, "a second connection is being opened", func() bool { return b.started.Load() == 2 })
	if err := db.Close(); err != nil || b.opened.Load() != 2 {
		t.Errorf("closed with %d of 2 connections opened: %v", b.opened.Load(), err)
	}
}

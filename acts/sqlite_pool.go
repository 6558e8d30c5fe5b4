package acts

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"

	"modernc.org/sqlite"
)

// openSQLitePool returns a pool that creates no files after it is closed. database/sql opens
// connections in the background and does not wait for them on Close, so one could recreate the
// database in a directory that is being removed.
func openSQLitePool(dsn string) (*sql.DB, error) {
	c, err := sqlite.NewConnector(dsn)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(&waitingConnector{Connector: c}), nil
}

// waitingConnector is a connector whose Close waits for the connections that are being opened.
type waitingConnector struct {
	driver.Connector
	opening sync.RWMutex
}

// Connect implements driver.Connector.
func (c *waitingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	c.opening.RLock()
	defer c.opening.RUnlock()
	return c.Connector.Connect(ctx)
}

// Close is called by sql.DB.Close, which has already cancelled the context of any later connection
// attempt.
func (c *waitingConnector) Close() error {
	c.opening.Lock()
	defer c.opening.Unlock()
	return nil
}

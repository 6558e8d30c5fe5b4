package acts

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"

	"modernc.org/sqlite"
)

// openSQLitePool makes no file once it is closed. By itself database/sql opens connections in the
// background and does not wait for them: one of these may make the database anew in a folder
// that is being removed.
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
func (a *waitingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	a.opening.RLock()
	defer a.opening.RUnlock()
	return a.Connector.Connect(ctx)
}

// Close is called by the pool's, which has ended the context of later ones.
func (a *waitingConnector) Close() error {
	a.opening.Lock()
	defer a.opening.Unlock()
	return nil
}

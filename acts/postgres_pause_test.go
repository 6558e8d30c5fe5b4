package acts

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

func (s *postgresServer) connect(t *testing.T) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(context.Background()) })
	return conn
}

func execAll(t *testing.T, conn *pgx.Conn, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		if _, err := conn.Exec(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}
}

// testPausedWrites checks that a database that completes no writes, as during an RDS backup, fails
// the health check only after maxDatabasePause.
func (s *postgresServer) testPausedWrites(t *testing.T) {
	x := newTestService(t, Config{Data: t.TempDir(), Database: s.dsn()})
	url := startServer(t, x).URL
	execAll(t, s.connect(t), "BEGIN", "LOCK TABLE alive")
	for _, c := range []struct {
		later time.Duration
		want  int
	}{{0, 200}, {stuckAfter, 200}, {maxDatabasePause, 500}} {
		x.stall.mu.Lock()
		x.stall.since = time.Now().Add(-c.later)
		x.stall.mu.Unlock()
		if status := getHealth(t, url); status != c.want {
			t.Errorf("health after a pause of %s = %d, want %d", c.later, status, c.want)
		}
	}
}

// testConnectionLimit checks that a server without free connections counts as paused, because a new
// container would not get one either.
func (s *postgresServer) testConnectionLimit(t *testing.T) {
	admin := s.connect(t)
	execAll(t, admin, "CREATE ROLE limited LOGIN", "CREATE DATABASE limited OWNER limited")
	// The smallest pool, which must be enough to migrate an empty database.
	x := newTestService(t, Config{Data: t.TempDir(), Database: s.dsn() + "&user=limited&dbname=limited&pool_max_conns=2"})
	db := x.store.(*postgresStore)
	if pool, requests := db.pool.Config().MaxConns, db.db.Stats().MaxOpenConnections; pool != 2 || requests != 1 {
		t.Errorf("with pool_max_conns=2 the pool has %d connections, %d for requests; want 2 and 1", pool, requests)
	}
	execAll(t, admin, "ALTER ROLE limited CONNECTION LIMIT 0")
	defer execAll(t, admin, "ALTER ROLE limited CONNECTION LIMIT -1")
	db.pool.Reset()
	if err := x.checkHealth(); !errors.Is(err, errNoResponse) {
		t.Errorf("check without a free connection = %v, want a tolerated error", err)
	}
}

func TestPoolSize(t *testing.T) {
	const dsn = "postgres://acts:hunter2@db/acts?sslmode=require"
	for option, want := range map[string]int32{"": defaultPoolSize, "&pool_max_conns=5": 5, "&pool_max_conns=20": 20} {
		if cfg, err := poolConfig(dsn + option); err != nil || cfg.MaxConns != want {
			t.Errorf("poolConfig with %q: %v; want %d connections", option, err, want)
		}
	}
	for _, size := range []string{"1", "0", "many"} {
		_, err := poolConfig(dsn + "&pool_max_conns=" + size)
		if err == nil || !strings.Contains(err.Error(), "pool_max_conns") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("poolConfig with pool_max_conns=%s: %v; want an error that names the key and no password", size, err)
		}
	}
}

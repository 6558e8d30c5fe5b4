package acts

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/pressly/goose/v3"
)

// testNameLengthLimit checks that any category that can be created can also hold acts, however long
// its name is.
func (s *postgresServer) testNameLengthLimit(t *testing.T) {
	url := startServer(t, newTestService(t, Config{Data: t.TempDir(), Database: s.dsn()})).URL
	seedUserAndCategory(t, url)
	accepted, rejected := 0, 0
	for n := 2600; n <= 2720; n++ { // an index entry is limited to about a third of a page
		name := base64.RawURLEncoding.EncodeToString(randomBytes(n, n))[:n] // does not compress
		status, response, _ := doRequest(t, url, "POST", "/api/v1/categories", fmt.Sprintf("[%q]", name))
		switch {
		case status == 400 && n > 2600 && strings.Contains(response, "too long"):
			rejected = max(rejected, n)
			continue
		case status != 201:
			t.Fatalf("%d bytes: %d %s", n, status, response)
		}
		accepted = n
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(n, map[string]any{"categoryName": name})); status != 201 {
			t.Errorf("an act in a category of %d bytes: %d %s", n, status, response)
		}
		if status, _, _ := doRequest(t, url, "GET", "/api/v1/categories/"+name+"/acts?images=0", ""); status != 200 {
			t.Errorf("a category of %d bytes: %d", n, status)
		}
		if status, _, _ := doRequest(t, url, "DELETE", "/api/v1/categories/"+name, ""); status != 200 {
			t.Errorf("remove a category of %d bytes: %d", n, status)
		}
	}
	t.Logf("%d bytes accepted, %d rejected", accepted, rejected)
	if rejected == 0 {
		t.Error("no name was rejected as too long")
	}
}

// testRollingUpdate checks that the migration that adds timestamps to the counts table does not
// make running processes look expired.
func (s *postgresServer) testRollingUpdate(t *testing.T) {
	p, err := openPostgres(t.Context(), s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	_, err = p.db.ExecContext(t.Context(), "CREATE DATABASE rollout")
	if err := errors.Join(err, p.Close()); err != nil {
		t.Fatal(err)
	}
	dsn := strings.Replace(s.dsn(), "/postgres?", "/rollout?", 1)
	migrateToVersion(t, dsn, 2, "INSERT INTO counts VALUES ('runs', 7)")
	if p, err = openPostgres(t.Context(), dsn); err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	c, err := openPostgresCounter(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var n int
	if err := p.db.QueryRowContext(t.Context(), "SELECT n FROM counts WHERE process = 'runs'").Scan(&n); n != 7 || err != nil {
		t.Errorf("count of the running process = %d, %v; want 7", n, err)
	}
}

// testServerCrash checks that a reset of the counter survives a server crash and recovery.
func (s *postgresServer) testServerCrash(t *testing.T) {
	p, err := openPostgres(t.Context(), s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	c, err := openPostgresCounter(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for range 1000 {
		c.add()
	}
	if n, err := c.read(t.Context()); n != 1000 || err != nil {
		t.Fatalf("count = %d, %v; want 1000", n, err)
	}
	if err := c.reset(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.Cmd.Process.Signal(syscall.SIGQUIT) // immediate shutdown, without a checkpoint
	s.Wait()
	s.Start(t)
	s.waitReady(t)
	c.add()
	n, err := c.read(t.Context())
	for deadline := time.Now().Add(10 * time.Second); err != nil && time.Now().Before(deadline); { // retry until the dead connections are replaced
		n, err = c.read(t.Context())
	}
	if n != 1 || err != nil {
		t.Errorf("count after a reset, a crash and one request = %d, %v; want 1", n, err)
	}
}

// migrateToVersion migrates a new database to an old schema version, and runs a statement in it.
func migrateToVersion(t *testing.T, dsn string, version int64, statement string) {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	db := stdlib.OpenDBFromPool(pool)
	defer db.Close()
	files, err := fs.Sub(migrations, "migrations/postgres")
	if err != nil {
		t.Fatal(err)
	}
	up, err := goose.NewProvider(goose.DialectPostgres, db, files)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := up.UpTo(t.Context(), version); err != nil {
		t.Fatal(err)
	}
	if _, err := db.ExecContext(t.Context(), statement); err != nil {
		t.Fatal(err)
	}
}

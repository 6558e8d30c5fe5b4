package acts

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/pressly/goose/v3"
	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// releasedSchemas has the last migration of each released database.
var releasedSchemas = map[string]struct{ sqlite, postgres int }{
	"5c3e340": {3, 5},
	"5f002f3": {3, 6},
	"dbf9595": {5, 8},
}

// olderActs uses a database with the migrations and statements of a release.
type olderActs struct {
	db         *sql.DB
	migrations *goose.Provider
}

func startOlderActs(t *testing.T, c Config, release string) olderActs {
	t.Helper()
	driver, dsn := "sqlite", sqliteDSN(c.Data, busyTimeout)
	dialect, dir, last := goose.DialectSQLite3, "migrations/sqlite/", releasedSchemas[release].sqlite
	if c.Database != "" {
		driver, dsn = "pgx", c.Database
		dialect, dir, last = goose.DialectPostgres, "migrations/postgres/", releasedSchemas[release].postgres
	}

	db, err := sql.Open(driver, dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })

	paths, err := fs.Glob(migrations, dir+"*")
	expectError(t, "list migrations", err, nil)
	known := fstest.MapFS{}
	for _, path := range paths[:last] {
		text, err := migrations.ReadFile(path)
		expectError(t, path, err, nil)
		known[filepath.Base(path)] = &fstest.MapFile{Data: text}
	}

	provider, err := goose.NewProvider(dialect, db, known)
	if err != nil {
		t.Fatal(err)
	}
	old := olderActs{db, provider}
	old.restart(t)
	return old
}

func (o olderActs) restart(t *testing.T) {
	t.Helper()
	if _, err := o.migrations.Up(t.Context()); err != nil {
		t.Fatalf("the older acts cannot start: %v", err)
	}
}

// addUser adds a user whose password is the name, in upper-case hex digits.
func (o olderActs) addUser(t *testing.T, name string) {
	t.Helper()
	const statement = "INSERT INTO users VALUES ($1, $2) ON CONFLICT DO NOTHING"
	if _, err := o.db.ExecContext(t.Context(), statement, name, strings.ToUpper(sentPassword(name))); err != nil {
		t.Fatalf("the older acts cannot add a user: %v", err)
	}
}

// accepts reports whether the older acts would let a user sign in with the name as the password.
func (o olderActs) accepts(t *testing.T, name string) bool {
	t.Helper()
	var stored string
	err := o.db.QueryRowContext(t.Context(), "SELECT password FROM users WHERE name = $1", name).Scan(&stored)
	expectError(t, "read the password of "+name, err, nil)
	return strings.EqualFold(stored, sentPassword(name))
}

func TestRollingUpdateOnSQLite(t *testing.T) {
	for release := range releasedSchemas {
		t.Run(release, func(t *testing.T) { testPasswordsAcrossUpdate(t, Config{Data: t.TempDir()}, release) })
	}
}

func TestAccountsOnPostgres(t *testing.T) {
	t.Parallel()
	server := &postgresServer{testutil.NewPostgres(t)}
	server.waitReady(t)
	db, err := sql.Open("pgx", server.dsn())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	databases := 0
	newConfig := func(t *testing.T) Config {
		databases++
		name := fmt.Sprint("accounts", databases)
		if _, err := db.ExecContext(t.Context(), "CREATE DATABASE "+name); err != nil {
			t.Fatal(err)
		}
		return Config{Data: t.TempDir(), Database: strings.Replace(server.dsn(), "/postgres?", "/"+name+"?", 1)}
	}

	runAccountTests(t, newConfig)
	for release := range releasedSchemas {
		t.Run(release, func(t *testing.T) { testPasswordsAcrossUpdate(t, newConfig(t), release) })
	}
}

// testPasswordsAcrossUpdate runs a release beside two current processes, which then convert at once.
func testPasswordsAcrossUpdate(t *testing.T, c Config, release string) {
	old := startOlderActs(t, c, release)
	old.addUser(t, "before")
	one, other := newTestService(t, c), newTestService(t, c)
	url := startServer(t, one).URL
	visitor := sessionClient{url: url}

	old.restart(t)
	old.addUser(t, "during")
	visitor.expect(t, "POST", "/api/v1/users", credentials("new", sentPassword("new")), "", 201, "{}")
	names := []string{"before", "during", "new"}
	for _, name := range names {
		expectSignIn(t, url, name, sentPassword(name), 201)
		if !old.accepts(t, name) {
			t.Errorf("%s cannot sign in at the older acts during the update", name)
		}
	}

	var wg sync.WaitGroup
	for _, s := range []*Service{one, other} {
		wg.Go(func() {
			_, err := s.convertPasswords(t.Context())
			expectError(t, "convert", err, nil)
		})
	}
	wg.Wait()

	visitor.expect(t, "POST", "/api/v1/users", credentials("after", sentPassword("after")), "", 201, "{}")
	for _, name := range append(names, "after") {
		expectSignIn(t, url, name, sentPassword(name), 201)
		expectSignIn(t, url, name, sentPassword("wrong"), 403)
		if old.accepts(t, name) {
			t.Errorf("the password of %s is still stored as it was sent", name)
		}
	}

	old.addUser(t, "after a rollback")
	expectSignIn(t, url, "after a rollback", sentPassword("after a rollback"), 201)
	if n, err := one.convertPasswords(t.Context()); n != 1 || err != nil {
		t.Errorf("the next conversion hashed %d passwords, %v; want 1", n, err)
	}
}

// TestConversionWaitsAndErasesOldValues includes deleted users, whose rows stay in the file's free space.
func TestConversionWaitsAndErasesOldValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Config{Data: t.TempDir()}
		old := startOlderActs(t, c, "dbf9595")
		const users = 300
		for i := range users {
			old.addUser(t, fmt.Sprint(i))
		}
		_, err := old.db.ExecContext(t.Context(), "DELETE FROM users WHERE length(name) > 1")
		expectError(t, "delete users", err, nil)

		s := newTestService(t, c)
		ctx, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { s.runPasswordConversion(ctx) })
		defer wg.Wait()
		defer stop()

		sleep(ctx, 10*time.Minute-time.Second)
		if hashed, err := s.store.hashesPasswords(ctx); hashed || err != nil || !old.accepts(t, "0") {
			t.Errorf("marked = %t, %v before 10 minutes; want nothing to have changed", hashed, err)
		}
		if n := countReadablePasswords(t, c.Data, users); n <= 10 {
			t.Fatalf("%d passwords are readable before the conversion, want those of deleted users too", n)
		}

		sleep(ctx, time.Minute)
		if n := countReadablePasswords(t, c.Data, users); n > 0 {
			t.Errorf("%d passwords are readable after the conversion", n)
		}
	})
}

func TestErasingIsRepeatedAfterALongRead(t *testing.T) {
	c := Config{Data: t.TempDir()}
	old := startOlderActs(t, c, "dbf9595")
	old.addUser(t, "0")
	s := newTestService(t, c)

	reader, err := old.db.QueryContext(t.Context(), "SELECT name FROM users") // as a backup would
	if err != nil || !reader.Next() {
		t.Fatalf("start reading: %v", err)
	}
	if _, err := s.convertPasswords(t.Context()); err == nil {
		t.Error("the conversion succeeded, although a reader keeps the old value in the log")
	}
	reader.Close()

	_, err = s.convertPasswords(t.Context())
	expectError(t, "the next conversion", err, nil)
	if n := countReadablePasswords(t, c.Data, 1); n > 0 {
		t.Error("the password is readable after the next conversion")
	}
}

func TestErasingNeedsFreeSpace(t *testing.T) {
	c := Config{Data: t.TempDir()}
	startOlderActs(t, c, "dbf9595").addUser(t, "0")
	s := newTestService(t, c)

	// The file becomes as large as the disk, but the added part takes no space.
	var disk unix.Statfs_t
	expectError(t, "statfs", unix.Statfs(c.Data, &disk), nil)
	if err := os.Truncate(filepath.Join(c.Data, "acts.db"), int64(disk.Blocks)*int64(disk.Bsize)); err != nil {
		testutil.NotApplicable(t, "the file system allows no file of its own size: %v", err)
	}

	n, err := s.convertPasswords(t.Context())
	if n != 1 || err == nil || !strings.Contains(err.Error(), "bytes left") {
		t.Errorf("converted %d, %v; want 1 and an error about the free space", n, err)
	}
}

// countReadablePasswords searches the database's files for the passwords of the users 0 to users-1.
func countReadablePasswords(t *testing.T, dir string, users int) (n int) {
	t.Helper()
	file, err := os.ReadFile(filepath.Join(dir, "acts.db"))
	log, logErr := os.ReadFile(filepath.Join(dir, "acts.db-wal"))
	if err := errors.Join(err, logErr); err != nil {
		t.Fatal(err)
	}

	content := bytes.ToLower(append(file, log...))
	for i := range users {
		if bytes.Contains(content, []byte(sentPassword(fmt.Sprint(i)))) {
			n++
		}
	}
	return n
}

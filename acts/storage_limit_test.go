package acts

import (
	"io/fs"
	"strings"
	"testing"

	"github.com/pressly/goose/v3"
)

// repeatStorageMigration runs the migration again, as on a database of 1.0.0 that has acts.
func (s *sqlStore) repeatStorageMigration(t *testing.T) {
	dialect, dir := goose.DialectSQLite3, "migrations/sqlite"
	released := int64(7)
	if s.placeholder == "$" {
		dialect, dir = goose.DialectPostgres, "migrations/postgres"
		released = 10
	}

	files, _ := fs.Sub(migrations, dir) // NewProvider reports a missing directory
	p, err := goose.NewProvider(dialect, s.db, files)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.DownTo(t.Context(), released); err != nil {
		t.Fatal(err)
	}
	if _, err := p.Up(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func TestStorageLimit(t *testing.T) { testStorageLimit(t, Config{Data: t.TempDir()}) }

func testStorageLimit(t *testing.T, c Config) {
	c.Accounts = true
	s := newTestService(t, c)
	stored := func() int64 {
		t.Helper()
		n, err := s.store.storedBytes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return n
	}

	const (
		acts    = "/api/v1/acts"
		caption = "/api/v1/feed/1/caption"
	)
	long := strings.Repeat("é", 20<<10)
	s.maxStorage = 100 << 10 // room for two acts with that caption
	act := func(id int) string { return actJSON(id, map[string]any{"caption": long}) }

	ann := signUp(t, startServer(t, s).URL, "ann")
	ann.expect(t, "POST", "/api/v1/categories", `["green"]`, "", 201, "{}")
	ann.expect(t, "POST", acts, act(1), "", 201, "{}")
	one := stored()
	ann.expect(t, "POST", acts, act(2), "", 201, "{}")
	ann.expect(t, "POST", acts, act(3), "", 403, "ACTS_MAX_STORAGE")
	ann.expect(t, "PUT", caption, `{"caption":"`+long+long+`"}`, "", 403, "ACTS_MAX_STORAGE")

	ann.expect(t, "PUT", caption, `{"caption":""}`, "", 200, "{}")
	if got, want := stored(), 2*one-int64(len(long)); got != want {
		t.Errorf("after a caption was emptied: %d bytes, want %d", got, want)
	}

	ann.expect(t, "POST", acts, act(3), "", 201, "{}")
	ann.expect(t, "DELETE", acts+"/1", "", "", 200, "{}")
	if got := stored(); got != 2*one {
		t.Errorf("after a deletion: %d bytes, want %d", got, 2*one)
	}

	s.store.(interface{ repeatStorageMigration(*testing.T) }).repeatStorageMigration(t)
	if got := stored(); got != 2*one {
		t.Errorf("after the migration: %d bytes, want %d", got, 2*one)
	}

	ann.expect(t, "DELETE", "/api/v1/categories/green", "", "", 200, "{}")
	if got := stored(); got != 0 {
		t.Errorf("without acts: %d bytes, want 0", got)
	}
}

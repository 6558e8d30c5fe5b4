package takeover

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

const oldID = "0123456789ab"

// directoryWith returns a new directory that has these empty files.
func directoryWith(t *testing.T, files ...string) string {
	t.Helper()
	root := t.TempDir()
	for _, file := range files {
		path := filepath.Join(root, file)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestFileIsNamedAfterHost(t *testing.T) {
	for _, c := range []struct {
		file, hostname string
		want           bool
	}{
		{"mariadb.log", "db", false},
		{"db.sqlite3", "db", false},
		{"users.db", "db", false},
		{"shop_db_backup", "db", false},
		{"rabbit@db2", "db", false},
		{oldID + ".pid", oldID, false},
		{"app-" + oldID + ".log", oldID, false},
		{oldID + "cdef0123-json.log", oldID, false},
		{"db", "db", true},
		{"rabbit@db", "db", true},
		{"db@db-plugins", "db", true},
		{"rabbit@" + oldID, oldID, true},
		{oldID + "-bin.000001", oldID, true},
		{"queue_" + oldID + ".dat", oldID, true},
	} {
		if got := isNamedAfter(c.file, c.hostname); got != c.want {
			t.Errorf("isNamedAfter(%q, %q) = %t, want %t", c.file, c.hostname, got, c.want)
		}
	}
}

func TestSearchReportsWhatItHasNotRead(t *testing.T) {
	numbered := func(format string, count int) (files []string) {
		for i := range count {
			files = append(files, fmt.Sprintf(format, i))
		}
		return files
	}
	limits := searchLimits{total: 20, perDirectory: 5}

	for _, c := range []struct {
		name  string
		files []string
		want  searchResult
	}{
		{"empty", nil, searchResult{complete: true}},
		{"directory at the limit", numbered("a/%d", 5), searchResult{complete: true}},
		{"directory over the limit", numbered("a/%d", 6), searchResult{}},
		{"too many names", numbered("%d/a/b/c/d/e", 5), searchResult{}},
		{"match beside a large directory", append(numbered("a/%d", 30), "b/c/rabbit@mq/queue"),
			searchResult{file: "b/c/rabbit@mq", hostname: "mq"}},
	} {
		if got := findNamedFile(t.Context(), directoryWith(t, c.files...), []string{"mq"}, limits); got != c.want {
			t.Errorf("%s: result = %+v, want %+v", c.name, got, c.want)
		}
	}

	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if got := findNamedFile(canceled, t.TempDir(), []string{"mq"}, limits); got.complete {
		t.Error("a canceled search is complete, want incomplete")
	}
}

func TestSearchOpensOnlyDirectories(t *testing.T) {
	root := t.TempDir()
	fifo := filepath.Join(root, "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(directoryWith(t, "rabbit@mq"), filepath.Join(root, "link")); err != nil {
		t.Fatal(err)
	}

	for _, path := range []string{root, fifo} {
		if got := findNamedFile(t.Context(), path, []string{"mq"}, defaultSearchLimits); !got.complete {
			t.Errorf("result for %s = %+v, want a complete search without a match", path, got)
		}
	}
}

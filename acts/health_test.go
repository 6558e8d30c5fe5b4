package acts

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// getHealth asks once. What is well says nothing, and what is not says so as all errors do.
func getHealth(t testing.TB, url string) (int, time.Duration) {
	t.Helper()
	begin := time.Now()
	status, body, h := doRequest(t, url, "GET", "/api/v1/_health", "")
	took := time.Since(begin)
	var parsed struct {
		Error struct {
			Code    int
			Message string
		}
	}
	if status == 200 && body != "" || status != 200 && (json.Unmarshal([]byte(body), &parsed) != nil || parsed.Error.Code != status || parsed.Error.Message == "" || h.Get("Content-Type") != "application/json") {
		t.Errorf("health: %d %q as %q", status, body, h.Get("Content-Type"))
	}
	return status, took
}

// mountTmpfs is a folder with a file system of its own.
func mountTmpfs(t *testing.T, options string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, options); err != nil {
		if os.Getenv("CI") == "true" && os.Getuid() == 0 {
			t.Fatal(err)
		}
		t.Skipf("a volume of its own needs root: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// TestHealthFailsWithoutFreeInodes: a volume with room for bytes and for no more files is told, and well
// again when some are gone.
func TestHealthFailsWithoutFreeInodes(t *testing.T) {
	dir := mountTmpfs(t, "size=48m,nr_inodes=400")
	url := startService(t, dir).URL
	seedUserAndCategory(t, url)
	if status, _ := getHealth(t, url); status != 200 {
		t.Fatalf("with room: %d", status)
	}
	var created []string
	for {
		path := filepath.Join(dir, fmt.Sprintf("filler%d", len(created)))
		f, err := os.Create(path)
		if errors.Is(err, syscall.ENOSPC) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
		created = append(created, path)
	}
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, nil)); status < 500 {
		t.Errorf("an upload without room for its file: %d %s", status, response)
	}
	if status, took := getHealth(t, url); status != 500 || took > time.Second {
		t.Errorf("no more files: %d after %s", status, took)
	}
	for _, path := range created[:2*minFreeInodes] {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	if status, _ := getHealth(t, url); status != 200 {
		t.Errorf("room again: %d", status)
	}
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, nil)); status != 201 {
		t.Errorf("room again: %d %s", status, response)
	}
}

// TestHealthFailsOnFullDisk: a volume that is full is told within a second, an upload is refused, and
// all is well when there is room again.
func TestHealthFailsOnFullDisk(t *testing.T) {
	dir := mountTmpfs(t, "size=48m")
	url := startService(t, dir).URL
	seedUserAndCategory(t, url)
	if status, _ := getHealth(t, url); status != 200 {
		t.Fatalf("with room: %d", status)
	}
	before := listPhotoFiles(t, dir)
	filler := filepath.Join(dir, "filler")
	f, err := os.Create(filler)
	if err != nil {
		t.Fatal(err)
	}
	for piece := make([]byte, 64<<10); err == nil; {
		_, err = f.Write(piece)
	}
	f.Close()
	if !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
	if status, took := getHealth(t, url); status != 500 || took > time.Second {
		t.Errorf("full: %d after %s", status, took)
	}
	for _, size := range []int{10 << 10, 1 << 20} {
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actWithRandomPhoto(size, size)); status != 503 && status != 500 {
			t.Errorf("an upload of %d bytes on a full volume: %d %s", size, status, response)
		}
	}
	// The database can write again, but a photo of 10 MiB would not go in.
	if info, err := os.Stat(filler); err != nil || os.Truncate(filler, info.Size()-8<<20) != nil {
		t.Fatal(err)
	}
	if status, took := getHealth(t, url); status != 500 || took > time.Second {
		t.Errorf("room for the database alone: %d after %s", status, took)
	}
	if status, _, _ := doRequest(t, url, "GET", "/api/v1/categories", ""); status != 200 {
		t.Errorf("reading on a full volume: %d", status)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	if left := listPhotoFiles(t, dir); len(left) > len(before) {
		t.Errorf("refused uploads left %v", left)
	}
	if status, took := getHealth(t, url); status != 200 || took > time.Second {
		t.Errorf("room again: %d after %s", status, took)
	}
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actWithRandomPhoto(1, 1<<20)); status != 201 {
		t.Errorf("room again: %d %s", status, response)
	}
}

// TestHealthToleratesBusySQLite: while another writes for three seconds the service is well, and
// each answer comes at once; a lock that lasts longer than stuckAfter is a fault.
func TestHealthToleratesBusySQLite(t *testing.T) {
	dir := t.TempDir()
	s := newTestService(t, Config{Data: dir})
	url := startServer(t, s).URL
	other, err := sql.Open("sqlite", sqliteDSN(dir, 1000, true))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	tx, err := other.BeginTx(t.Context(), nil) // takes the write lock
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	for begin := time.Now(); time.Since(begin) < 3*time.Second; {
		if status, took := getHealth(t, url); status != 200 || took > time.Second {
			t.Fatalf("busy for %s: %d after %s", time.Since(begin), status, took)
		}
	}
	db := s.store.(*sqliteStore)
	db.mu.Lock()
	db.busy = db.busy.Add(-stuckAfter) // as if it had begun so long ago
	db.mu.Unlock()
	if status, took := getHealth(t, url); status != 500 || took > time.Second {
		t.Errorf("stuck: %d after %s", status, took)
	}
	if err := tx.Rollback(); err != nil {
		t.Fatal(err)
	}
	if status, _ := getHealth(t, url); status != 200 {
		t.Errorf("free again: %d", status)
	}
}

// TestHealthFailsOnHungDisk: a disk that answers nothing may be busy for a time; then it is told, once
// however many ask, and forgiven when it answers again.
func TestHealthFailsOnHungDisk(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	hangs := make(chan struct{})
	var checks atomic.Int64
	s.checkFreeSpace = func(string, int64) error {
		checks.Add(1)
		<-hangs
		return nil
	}
	for _, want := range []int{200, 200, 500, 500} {
		if want == 500 {
			s.stall.mu.Lock()
			s.stall.since = s.stall.since.Add(-stuckAfter) // as if it had begun so long ago
			s.stall.mu.Unlock()
		}
		if status, took := getHealth(t, url); status != want || took > 5*time.Second {
			t.Errorf("hanging: %d after %s, want %d", status, took, want)
		}
	}
	if n := checks.Load(); n != 1 {
		t.Errorf("the disk was asked %d times while it hung", n)
	}
	close(hangs)
	for deadline := time.Now().Add(10 * time.Second); ; {
		if status, _ := getHealth(t, url); status == 200 {
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("it answers again, but health says %d", status)
		}
	}
}

// TestHealthFailsOnFullPhotoDirectory is a fault wherever the database is.
func TestHealthFailsOnFullPhotoDirectory(t *testing.T) {
	dir := t.TempDir()
	s := newTestService(t, Config{Data: t.TempDir(), Photos: "file://" + dir})
	url := startServer(t, s).URL
	s.checkFreeSpace = func(at string, _ int64) error {
		if strings.HasPrefix(at, dir) {
			return errors.New("full")
		}
		return nil
	}
	if status, _ := getHealth(t, url); status != 500 {
		t.Errorf("no room for photos: %d", status)
	}
	s.checkFreeSpace = checkFreeSpace
	if status, _ := getHealth(t, url); status != 200 {
		t.Errorf("room again: %d", status)
	}
}

// TestHealthFailsOnCorruptSQLite: a database whose file is no database any more is told within a second.
func TestHealthFailsOnCorruptSQLite(t *testing.T) {
	dir := t.TempDir()
	url := startService(t, dir).URL
	if status, _ := getHealth(t, url); status != 200 {
		t.Fatalf("alive: %d", status)
	}
	for _, name := range []string{"acts.db", "acts.db-wal", "acts.db-shm"} { // the last is mapped, so that it must keep its length
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.WriteAt(make([]byte, info.Size()), 0); err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	if status, took := getHealth(t, url); status != 500 || took > time.Second {
		t.Errorf("dead: %d after %s", status, took)
	}
}

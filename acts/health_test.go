package acts

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// getHealth returns the status of one health check. It verifies that a success has no body, and
// that a failure is a JSON error.
func getHealth(t testing.TB, url string) int {
	t.Helper()
	status, body, h := doRequest(t, url, "GET", "/api/v1/_health", "")
	var parsed struct {
		Error struct {
			Code    int
			Message string
		}
	}
	if status == 200 && body != "" || status != 200 && (json.Unmarshal([]byte(body), &parsed) != nil || parsed.Error.Code != status || parsed.Error.Message == "" || h.Get("Content-Type") != "application/json") {
		t.Errorf("health: %d %q as %q", status, body, h.Get("Content-Type"))
	}
	return status
}

// mountTmpfs returns a directory with its own file system.
func mountTmpfs(t *testing.T, options string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, options); err != nil {
		testutil.Missing(t, "mounting a tmpfs needs root: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// TestHealthFailsWithoutFreeInodes also checks that health recovers when files are deleted.
func TestHealthFailsWithoutFreeInodes(t *testing.T) {
	dir := mountTmpfs(t, "size=48m,nr_inodes=400")
	url := startService(t, dir).URL
	seedUserAndCategory(t, url)
	if status := getHealth(t, url); status != 200 {
		t.Fatalf("health = %d, want 200", status)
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
		t.Errorf("upload without free inodes: %d %s; want 5xx", status, response)
	}
	if status := getHealth(t, url); status != 500 {
		t.Errorf("health without free inodes = %d, want 500", status)
	}
	for _, path := range created[:2*minFreeInodes] {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	if status := getHealth(t, url); status != 200 {
		t.Errorf("health after deleting files = %d, want 200", status)
	}
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, nil)); status != 201 {
		t.Errorf("upload after deleting files: %d %s; want 201", status, response)
	}
}

// TestHealthFailsOnFullDisk also checks that uploads are rejected, and that both recover when space
// is freed.
func TestHealthFailsOnFullDisk(t *testing.T) {
	dir := mountTmpfs(t, "size=48m")
	url := startService(t, dir).URL
	seedUserAndCategory(t, url)
	if status := getHealth(t, url); status != 200 {
		t.Fatalf("health = %d, want 200", status)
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
	if status := getHealth(t, url); status != 500 {
		t.Errorf("health on a full disk = %d, want 500", status)
	}
	for _, size := range []int{10 << 10, 1 << 20} {
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actWithRandomPhoto(size, size)); status != 503 &&
			status != 500 {
			t.Errorf("upload of %d bytes on a full disk: %d %s; want 500 or 503", size, status, response)
		}
	}
	// The database can write again, but a photo of 10 MiB would not fit.
	if info, err := os.Stat(filler); err != nil || os.Truncate(filler, info.Size()-8<<20) != nil {
		t.Fatal(err)
	}
	if status := getHealth(t, url); status != 500 {
		t.Errorf("health with space only for the database = %d, want 500", status)
	}
	if status, _, _ := doRequest(t, url, "GET", "/api/v1/categories", ""); status != 200 {
		t.Errorf("read on a full disk = %d, want 200", status)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	if left := listPhotoFiles(t, dir); len(left) > len(before) {
		t.Errorf("rejected uploads left %v", left)
	}
	if status := getHealth(t, url); status != 200 {
		t.Errorf("health after freeing space = %d, want 200", status)
	}
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actWithRandomPhoto(1, 1<<20)); status != 201 {
		t.Errorf("upload after freeing space: %d %s; want 201", status, response)
	}
}

// TestHealthToleratesBusySQLite checks that the service stays healthy while another process holds
// the write lock, until that has lasted for stuckAfter.
func TestHealthToleratesBusySQLite(t *testing.T) {
	dir := t.TempDir()
	s := newTestService(t, Config{Data: dir})
	s.stall.limit = time.Hour // a ping that merely times out must not be what fails the check
	url := startServer(t, s).URL
	other, err := sql.Open("sqlite", sqliteDSN(dir, 1000))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	tx, err := other.BeginTx(t.Context(), nil) // takes the write lock
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback()
	db := s.store.(*sqliteStore)
	testutil.WaitFor(t, "a ping finds the database locked", func() bool {
		if status := getHealth(t, url); status != 200 {
			t.Fatalf("health while busy = %d, want 200", status)
		}
		db.mu.Lock()
		defer db.mu.Unlock()
		return !db.busySince.IsZero()
	})
	pretendBusyFor := func(d time.Duration) {
		db.mu.Lock()
		defer db.mu.Unlock()
		db.busySince = time.Now().Add(-d)
	}
	pretendBusyFor(3 * time.Second)
	if status := getHealth(t, url); status != 200 {
		t.Errorf("health after 3s of being busy = %d, want 200", status)
	}
	testutil.WaitFor(t, "health fails for a stuck database", func() bool {
		pretendBusyFor(stuckAfter)
		return getHealth(t, url) == 500
	})
	if err := tx.Rollback(); err != nil {
		t.Fatal(err)
	}
	if status := getHealth(t, url); status != 200 {
		t.Errorf("health after the lock was released = %d, want 200", status)
	}
}

// TestHealthRespondsAtTimeoutWhileCheckHangs checks the promised response time on virtual time,
// both while the stall is tolerated and after that.
func TestHealthRespondsAtTimeoutWhileCheckHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unblock := make(chan struct{})
		defer close(unblock)
		s := &Service{log: slog.New(slog.DiscardHandler), dataDirs: []string{"data"}}
		s.stall.limit = 2 * healthTimeout
		s.checkFreeSpace = func(string, int64) error {
			<-unblock
			return errors.New("disk failed")
		}
		for i, want := range []int{200, 200, 500} {
			w, start := httptest.NewRecorder(), time.Now()
			s.handleHealth(w, httptest.NewRequest("GET", "/api/v1/_health", nil))
			if took := time.Since(start); w.Code != want || took != 500*time.Millisecond {
				t.Errorf("check %d = %d after %s, want %d after 500ms", i, w.Code, took, want)
			}
		}
	})
}

// TestHealthFailsOnHungDisk checks that a hung disk is tolerated at first and then reported, that
// all requests share one check, and that health recovers when the disk does.
func TestHealthFailsOnHungDisk(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	unblock := make(chan struct{})
	var checks atomic.Int64
	s.checkFreeSpace = func(string, int64) error {
		checks.Add(1)
		<-unblock
		return nil
	}
	for _, want := range []int{200, 200, 500, 500} {
		if want == 500 {
			s.stall.mu.Lock()
			s.stall.since = s.stall.since.Add(-stuckAfter) // pretend that the stall began earlier
			s.stall.mu.Unlock()
		}
		if status := getHealth(t, url); status != want {
			t.Errorf("health with a hung disk = %d, want %d", status, want)
		}
	}
	if n := checks.Load(); n != 1 {
		t.Errorf("the hung disk was checked %d times, want 1", n)
	}
	close(unblock)
	testutil.WaitFor(t, "health recovers", func() bool { return getHealth(t, url) == 200 })
}

// TestHealthFailsOnFullPhotoDirectory covers a photo directory outside the data directory.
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
	if status := getHealth(t, url); status != 500 {
		t.Errorf("health without space for photos = %d, want 500", status)
	}
	s.checkFreeSpace = checkFreeSpace
	if status := getHealth(t, url); status != 200 {
		t.Errorf("health with space again = %d, want 200", status)
	}
}

// TestHealthFailsOnCorruptSQLite checks that corruption is reported without a grace period.
func TestHealthFailsOnCorruptSQLite(t *testing.T) {
	dir := t.TempDir()
	url := startService(t, dir).URL
	if status := getHealth(t, url); status != 200 {
		t.Fatalf("health = %d, want 200", status)
	}
	for _, name := range []string{"acts.db", "acts.db-wal", "acts.db-shm"} { // the last one is memory-mapped, so it must keep its length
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
	if status := getHealth(t, url); status != 500 {
		t.Errorf("health with a corrupt database = %d, want 500", status)
	}
}

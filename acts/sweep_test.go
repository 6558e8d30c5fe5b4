package acts

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testutil"
)

// writeOldFile writes a file that is two hours old.
func writeOldFile(t *testing.T, path string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("content"), 0o600); err != nil {
		t.Fatal(err)
	}
	if then := time.Now().Add(-2 * time.Hour); os.Chtimes(path, then, then) != nil {
		t.Fatal(path)
	}
}

// createOrphan creates an old photo without an act in the storage of s, and returns its path.
func createOrphan(t *testing.T, s *Service) string {
	t.Helper()
	path := filepath.Join(s.photos.dir, filepath.FromSlash(newPhotoKey()))
	writeOldFile(t, path)
	return path
}

// TestSweepDeletesOnlyOwnPhotos puts old files of two databases and of a third party in one
// directory.
func TestSweepDeletesOnlyOwnPhotos(t *testing.T) {
	dir := t.TempDir()
	one, other := newTestService(t, Config{Data: t.TempDir(), Photos: "file://" + dir}), newTestService(t,
		Config{Data: t.TempDir(), Photos: "file://" + dir})
	if one.photos.dir == other.photos.dir {
		t.Fatalf("two databases have the same ID: %s", one.photos.dir)
	}
	foreignFiles := []string{
		createOrphan(t, other),
		filepath.Join(dir, "holiday.jpg"),
		filepath.Join(dir, "aa", "deadbeef"),
		filepath.Join(one.photos.dir, "read me"),
		filepath.Join(one.photos.dir, "lost+found", "aa", "x"),
	}
	for _, path := range foreignFiles[1:] {
		writeOldFile(t, path)
	}
	own := createOrphan(t, one)
	if n, err := one.photos.sweep(t.Context(), one.store, time.Now(), sweepGrace); n != 1 || err != nil {
		t.Errorf("swept %d, %v; want 1", n, err)
	}
	if _, err := os.Stat(own); !os.IsNotExist(err) {
		t.Errorf("the orphan was not deleted: %v", err)
	}
	for _, path := range foreignFiles {
		if _, err := os.Stat(path); err != nil {
			t.Errorf("a foreign file was deleted: %v", err)
		}
	}
}

func TestProcessesShareDatabaseID(t *testing.T) {
	dir := t.TempDir()
	a, b := newTestService(t, Config{Data: dir}), newTestService(t, Config{Data: dir})
	if a.photos.dir != b.photos.dir || len(filepath.Base(a.photos.dir)) != 32 {
		t.Errorf("photo directories = %s and %s, want the same 32-digit ID", a.photos.dir, b.photos.dir)
	}
}

// TestSweepReadsEachDirectoryOnce also checks that a sweep deletes all orphans and keeps the photo
// of an act.
func TestSweepReadsEachDirectoryOnce(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, nil)); status != 201 {
		t.Fatalf("unexpected response: %d %s", status, response)
	}
	const each = 300
	dirs := []string{"00", "7f", "a0", "ff"} // more than one page of photos in total
	for i := range each * len(dirs) {
		path := filepath.Join(s.photos.dir, dirs[i%len(dirs)], newPhotoKey()[3:])
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	watch, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(watch)
	dirByWatch := map[int32]string{}
	for _, name := range dirs {
		id, err := unix.InotifyAddWatch(watch, filepath.Join(s.photos.dir, name), unix.IN_OPEN|unix.IN_ONLYDIR)
		if err != nil {
			t.Fatal(err)
		}
		dirByWatch[int32(id)] = name
	}
	if n, err := s.photos.sweep(t.Context(), s.store, time.Now().Add(2*time.Second), 0); n != each*len(dirs) || err != nil {
		t.Errorf("swept %d of %d, %v", n, each*len(dirs), err)
	}
	opens := map[string]int{}
	for events := make([]byte, 64<<10); ; {
		n, err := unix.Read(watch, events)
		if err != nil { // no more events
			break
		}
		for e := events[:n]; len(e) >= unix.SizeofInotifyEvent; { // struct inotify_event, inotify(7)
			length := int(binary.NativeEndian.Uint32(e[12:]))
			if length == 0 { // an event for the directory itself, not for an entry
				opens[dirByWatch[int32(binary.NativeEndian.Uint32(e))]]++
			}
			e = e[unix.SizeofInotifyEvent+length:]
		}
	}
	for _, name := range dirs {
		if opens[name] != 1 {
			t.Errorf("directory %s was read %d times, want 1", name, opens[name])
		}
	}
	if status, photo, _ := doRequest(t, url, "GET", "/api/v1/acts/1/image", ""); status != 200 || photo != "hello" {
		t.Errorf("photo of the act after the sweep: %d %q; want 200", status, photo)
	}
}

func TestServiceSweepsAfterStart(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	if s.maxFirstSweepDelay > sweepGrace/2 {
		t.Errorf("the first sweep may be delayed by %s, want at most half of sweepGrace", s.maxFirstSweepDelay)
	}
	s.maxFirstSweepDelay = time.Millisecond
	path := createOrphan(t, s)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- s.run(ctx, l, nil) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	testutil.WaitFor(t, "the orphan is swept", func() bool {
		_, err := os.Stat(path)
		return os.IsNotExist(err)
	})
}

// TestDeletingCategoryDeletesPhotos checks that this does not depend on a sweep.
func TestDeletingCategoryDeletesPhotos(t *testing.T) {
	dir := t.TempDir()
	url := startService(t, dir).URL
	seedUserAndCategory(t, url)
	for id := range 5 {
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actWithRandomPhoto(id, 100)); status != 201 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
	}
	if n := len(listPhotoFiles(t, dir)); n != 5 {
		t.Fatalf("%d photo files, want 5", n)
	}
	if status, response, _ := doRequest(t, url, "DELETE", "/api/v1/categories/green", ""); status != 200 {
		t.Fatalf("unexpected response: %d %s", status, response)
	}
	if left := listPhotoFiles(t, dir); len(left) > 0 {
		t.Errorf("files left behind: %v", left)
	}
	for id := range 5 {
		if status, _, _ := doRequest(t, url, "GET", fmt.Sprintf("/api/v1/acts/%d/image", id), ""); status != 404 {
			t.Errorf("photo of act %d = %d, want 404", id, status)
		}
	}
}

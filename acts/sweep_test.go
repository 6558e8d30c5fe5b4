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
)

// writeOldFile writes a file that is two hours old.
func writeOldFile(t *testing.T, path string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte("somebody's"), 0o600); err != nil {
		t.Fatal(err)
	}
	if then := time.Now().Add(-2 * time.Hour); os.Chtimes(path, then, then) != nil {
		t.Fatal(path)
	}
}

// createOrphan is the path of an old photo without an act, among those of s.
func createOrphan(t *testing.T, s *Service) string {
	t.Helper()
	path := filepath.Join(s.photos.dir, filepath.FromSlash(newPhotoKey()))
	writeOldFile(t, path)
	return path
}

// TestSweepDeletesOnlyOwnPhotos: two databases and somebody else keep photos in one folder, all
// of them old; each database sweeps its own alone.
func TestSweepDeletesOnlyOwnPhotos(t *testing.T) {
	dir := t.TempDir()
	one, other := newTestService(t, Config{Data: t.TempDir(), Photos: "file://" + dir}), newTestService(t, Config{Data: t.TempDir(), Photos: "file://" + dir})
	if one.photos.dir == other.photos.dir {
		t.Fatalf("two databases have one name: %s", one.photos.dir)
	}
	foreignFiles := []string{createOrphan(t, other), filepath.Join(dir, "holiday.jpg"), filepath.Join(dir, "aa", "deadbeef"), filepath.Join(one.photos.dir, "read me"), filepath.Join(one.photos.dir, "lost+found", "aa", "x")}
	for _, path := range foreignFiles[1:] {
		writeOldFile(t, path)
	}
	own := createOrphan(t, one)
	if n, err := one.photos.sweep(t.Context(), one.store, time.Now(), sweepGrace); n != 1 || err != nil {
		t.Errorf("swept %d, %v; want its own one", n, err)
	}
	if _, err := os.Stat(own); !os.IsNotExist(err) {
		t.Errorf("its own orphan: %v", err)
	}
	for _, path := range foreignFiles {
		if _, err := os.Stat(path); err != nil {
			t.Errorf("what is not its own: %v", err)
		}
	}
}

// TestProcessesShareDatabaseID processes of a database, and for ever.
func TestProcessesShareDatabaseID(t *testing.T) {
	dir := t.TempDir()
	a, b := newTestService(t, Config{Data: dir}), newTestService(t, Config{Data: dir})
	if a.photos.dir != b.photos.dir || len(filepath.Base(a.photos.dir)) != 32 {
		t.Errorf("%s and %s", a.photos.dir, b.photos.dir)
	}
}

// TestSweepReadsEachDirectoryOnce however many photos there are, takes all that no act has,
// and leaves the one that has an act.
func TestSweepReadsEachDirectoryOnce(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, nil)); status != 201 {
		t.Fatalf("%d %s", status, response)
	}
	const each = 300
	dirs := []string{"00", "7f", "a0", "ff"} // more than a page of a list in all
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
	of := map[int32]string{}
	for _, name := range dirs {
		id, err := unix.InotifyAddWatch(watch, filepath.Join(s.photos.dir, name), unix.IN_OPEN|unix.IN_ONLYDIR)
		if err != nil {
			t.Fatal(err)
		}
		of[int32(id)] = name
	}
	if n, err := s.photos.sweep(t.Context(), s.store, time.Now().Add(2*time.Second), 0); n != each*len(dirs) || err != nil {
		t.Errorf("swept %d of %d, %v", n, each*len(dirs), err)
	}
	opens := map[string]int{}
	for events := make([]byte, 64<<10); ; {
		n, err := unix.Read(watch, events)
		if err != nil { // all have been read
			break
		}
		for e := events[:n]; len(e) >= unix.SizeofInotifyEvent; { // struct inotify_event, inotify(7)
			length := int(binary.NativeEndian.Uint32(e[12:]))
			if length == 0 { // the folder itself, and nothing in it
				opens[of[int32(binary.NativeEndian.Uint32(e))]]++
			}
			e = e[unix.SizeofInotifyEvent+length:]
		}
	}
	for _, name := range dirs {
		if opens[name] != 1 {
			t.Errorf("folder %s was read %d times", name, opens[name])
		}
	}
	if status, photo, _ := doRequest(t, url, "GET", "/api/v1/acts/1/image", ""); status != 200 || photo != "hello" {
		t.Errorf("the photo of an act: %d %q", status, photo)
	}
}

// TestServiceSweepsAfterStart by itself, soon after its start.
func TestServiceSweepsAfterStart(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	if s.maxFirstSweepDelay > sweepGrace/2 {
		t.Errorf("the first sweep comes %s after the start", s.maxFirstSweepDelay)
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
	for deadline := time.Now().Add(20 * time.Second); ; {
		if _, err := os.Stat(path); os.IsNotExist(err) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("nobody sweeps")
		}
	}
}

// TestDeletingCategoryDeletesPhotos along, at once and not by a sweep.
func TestDeletingCategoryDeletesPhotos(t *testing.T) {
	dir := t.TempDir()
	url := startService(t, dir).URL
	seedUserAndCategory(t, url)
	for id := range 5 {
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actWithRandomPhoto(id, 100)); status != 201 {
			t.Fatalf("%d %s", status, response)
		}
	}
	if n := len(listPhotoFiles(t, dir)); n != 5 {
		t.Fatalf("%d photos of 5", n)
	}
	if status, response, _ := doRequest(t, url, "DELETE", "/api/v1/categories/green", ""); status != 200 {
		t.Fatalf("%d %s", status, response)
	}
	if left := listPhotoFiles(t, dir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
	for id := range 5 {
		if status, _, _ := doRequest(t, url, "GET", fmt.Sprintf("/api/v1/acts/%d/image", id), ""); status != 404 {
			t.Errorf("the photo of act %d: %d", id, status)
		}
	}
}

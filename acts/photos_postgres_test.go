package acts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"github.com/pressly/goose/v3"

	"orch/scripts/testkit/testutil"
)

// testPhotoLifecycle stores photos of all sizes, reads them whole and in ranges, deletes some with
// their acts, and sweeps orphans. It returns the keys that remain.
func testPhotoLifecycle(t *testing.T, s *Service) (keys []string) {
	t.Helper()
	base := startServer(t, s).URL
	seedUserAndCategory(t, base)
	for id, size := range []int{0, 1, 300 << 10, maxCachedPhotoSize + 1, 9 << 20, pieceSize, 2*pieceSize + 1} {
		if status, response, _ := doRequest(t, base, "POST", "/api/v1/acts", actWithRandomPhoto(id, size)); status != 201 {
			t.Fatalf("%d bytes: %d %s", size, status, response)
		}
		want, url := randomBytes(id, size), fmt.Sprintf("%s/api/v1/acts/%d/image", base, id)
		for _, r := range [][2]int{
			{0, size}, {size / 2, size}, {pieceSize - 1, pieceSize + 1}, {pieceSize, pieceSize + 1}, {size - 1, size},
		} {
			if r[0] < 0 || r[0] >= r[1] || r[1] > size {
				continue
			}
			if b := getRange(t, url, r[0], r[1]); !bytes.Equal(b, want[r[0]:r[1]]) {
				t.Errorf("photo of %d bytes, range %d to %d: got %d wrong bytes", size, r[0], r[1], len(b))
			}
		}
		resp, err := http.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		b, err := io.ReadAll(resp.Body)
		if resp.Body.Close(); err != nil || resp.ContentLength != int64(size) || !bytes.Equal(b, want) {
			t.Errorf("photo of %d bytes: read %d of %d, error %v; want the same content", size, len(b), resp.ContentLength, err)
		}
	}
	for _, id := range []int{0, 1, 4, 6} {
		if status, response, _ := doRequest(t, base, "DELETE", fmt.Sprintf("/api/v1/acts/%d", id), ""); status != 200 {
			t.Errorf("unexpected response: %d %s", status, response)
		}
	}
	for range 250 { // more than one sweep batch
		if err := s.photos.put(t.Context(), newPhotoKey(), "image/png", []byte("left behind")); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := s.photos.sweep(t.Context(), s.store, time.Now(), time.Hour); n != 0 || err != nil {
		t.Errorf("sweep within the grace period removed %d photos, error %v; want 0", n, err)
	}
	if n, err := s.photos.sweep(t.Context(), s.store, time.Now().Add(2*time.Second), 0); n != 250 || err != nil {
		t.Errorf("swept %d of 250, %v", n, err)
	}
	for _, id := range []int64{2, 3, 5} {
		p, err := s.store.photo(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, p.Key)
	}
	slices.Sort(keys)
	var have []string
	for o, err := range s.photos.blobs.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		have = append(have, o.Key)
	}
	if !slices.Equal(have, keys) {
		t.Errorf("stored keys = %v, want %v", have, keys)
	}
	return keys
}

// getRange reads bytes [from, to) of a photo.
func getRange(t *testing.T, url string, from, to int) []byte {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Range", fmt.Sprintf("bytes=%d-%d", from, to-1))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusPartialContent {
		t.Errorf("%s: %s, %v", url, resp.Status, err)
	}
	return b
}

// testPhotosInDatabase checks that photos are stored in PostgreSQL, and that deleted ones leave no
// pieces.
func (s *postgresServer) testPhotosInDatabase(t *testing.T) {
	x := newTestService(t, Config{Data: t.TempDir(), Database: s.dsn(), Photos: PhotosInDatabase})
	keys := testPhotoLifecycle(t, x)
	have, err := scanStrings(x.store.(*postgresStore).db.QueryContext(t.Context(), "SELECT DISTINCT photo FROM pieces ORDER BY photo"))
	if err != nil || !slices.Equal(have, keys) {
		t.Errorf("photos with pieces = %v, %v; want %v", have, err, keys)
	}
	if left, err := os.ReadDir(x.dataDirs[0]); err != nil || len(left) != 1 {
		t.Errorf("data directory = %v, %v; want only the uploads directory", left, err)
	}
}

// testCancelledUpload checks that a cancelled upload leaves no rows, whatever its size.
func (s *postgresServer) testCancelledUpload(t *testing.T) {
	x := newTestService(t, Config{Data: t.TempDir(), Database: s.dsn(), Photos: PhotosInDatabase})
	for _, size := range []int{1, pieceSize, 3*pieceSize + 1} {
		ctx, cancel := context.WithCancel(t.Context())
		w := x.photos.blobs.(*postgresPhotoStore).newWriter(ctx, newPhotoKey())
		if _, err := w.Write(randomBytes(1, size)); err != nil {
			t.Error(err)
		}
		cancel()
		if err := w.Close(); err == nil {
			t.Errorf("a cancelled upload of %d bytes was stored", size)
		}
	}
	var n int
	if err := x.store.(*postgresStore).db.QueryRowContext(t.Context(), "SELECT (SELECT count(*) FROM photos) + (SELECT count(*) FROM pieces)").Scan(&n); n != 0 || err != nil {
		t.Errorf("%d rows are left, %v", n, err)
	}
}

// Each slow reader of a photo in the database holds little memory and no connection.
func TestSlowReadersOfPhotosInDatabase(t *testing.T) {
	testutil.WithoutRace(t)
	t.Parallel()
	s := &postgresServer{testutil.NewPostgres(t)}
	s.waitReady(t)
	const clients, limitKiB = 900, 256 << 10
	p := startProcess(t, actsBinary(t), []string{
		fmt.Sprintf("GOMEMLIMIT=%d", 256<<20*6/10), "ACTS_DATABASE=" + s.dsn(),
	}, "--data", t.TempDir(), "--photos", PhotosInDatabase)
	seedUserAndCategory(t, p.url)
	if status, response, _ := doRequest(t, p.url, "POST", "/api/v1/acts", actWithRandomPhoto(1, pieceSize+1)); status != 201 {
		t.Fatalf("unexpected response: %d %s", status, response)
	}
	var wg sync.WaitGroup
	for range clients {
		c := startSlowReader(t, p.url, "/api/v1/acts/1/image")
		wg.Go(func() { // read only the status line, so that the rest waits
			line := make([]byte, len("HTTP/1.1 200"))
			if _, err := io.ReadFull(c, line); err != nil || string(line) != "HTTP/1.1 200" {
				t.Errorf("%s, %v", line, err)
			}
		})
	}
	wg.Wait()
	if b := getRange(t, p.url+"/api/v1/acts/1/image", 0, pieceSize+1); !bytes.Equal(b, randomBytes(1, pieceSize+1)) {
		t.Errorf("a concurrent fast reader got %d bytes, want the whole photo", len(b))
	}
	t.Logf("peak memory with %d slow readers: %d MiB", clients, p.peakMemory()>>10)
	if n := p.peakMemory(); n > limitKiB {
		t.Errorf("peak memory = %d KiB, want at most %d", n, limitKiB)
	}
	http.DefaultClient.CloseIdleConnections()
}

// testUnresponsiveServer checks that a container stays healthy while the database is briefly
// unresponsive, and that an upload does not wait forever.
func (s *postgresServer) testUnresponsiveServer(t *testing.T) {
	x := newTestService(t, Config{Data: t.TempDir(), Database: s.dsn(), Photos: PhotosInDatabase})
	url := startServer(t, x).URL
	health := func() int { status, _, _ := doRequest(t, url, "GET", "/api/v1/_health", ""); return status }
	if status := health(); status != 200 {
		t.Errorf("health = %d, want 200", status)
	}
	s.signalAll(syscall.SIGSTOP)
	defer s.signalAll(syscall.SIGCONT)
	if status := health(); status != 200 {
		t.Errorf("health while the server is stopped = %d, want 200", status)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	stored := make(chan error, 1)
	go func() { stored <- x.photos.put(ctx, newPhotoKey(), "", randomBytes(1, 2*pieceSize)) }()
	select {
	case err := <-stored:
		if err == nil {
			t.Error("put succeeded while the server was stopped")
		}
	case <-time.After(4 * deleteTimeout):
		t.Error("put did not return after its context expired")
	}
}

// testOlderReleaseStarts checks that a release from before photos were stored in the database can
// start on the new schema.
func (s *postgresServer) testOlderReleaseStarts(t *testing.T) {
	p, err := openPostgres(t.Context(), s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	known := fstest.MapFS{}
	for _, name := range []string{"00001_first.sql", "00002_version.sql", "00003_store.sql", "00004_fits.sql", "00005_logged.sql"} {
		text, err := migrations.ReadFile("migrations/postgres/" + name)
		if err != nil {
			t.Fatal(err)
		}
		known[name] = &fstest.MapFile{Data: text}
	}
	up, err := goose.NewProvider(goose.DialectPostgres, p.db, known)
	if err != nil {
		t.Fatal(err)
	}
	if done, err := up.Up(t.Context()); err != nil || len(done) > 0 {
		t.Errorf("old migrations: applied %v, error %v; want neither", done, err)
	}
}

func TestPhotosInDatabaseRejectedWithSQLite(t *testing.T) {
	err := Config{Listen: ":0", Data: t.TempDir(), Serve: ServeAll, MaxPhoto: 1, MaxStorage: 1, Photos: PhotosInDatabase}.Validate()
	if err == nil || !strings.Contains(err.Error(), "--database-file") {
		t.Error(err)
	}
}

// testBlobStore checks that keys are listed in order, even while they are deleted, and that a key
// cannot be overwritten.
func (s *postgresServer) testBlobStore(t *testing.T) {
	p, err := openPostgres(t.Context(), s.dsn())
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	b := newPostgresPhotoStore(p.db)
	var want []string
	for i := range photoListPageSize + 2 { // more than a page
		want = append(want, fmt.Sprintf("a_%%/%05d", i))
	}
	for _, key := range append([]string{"a", "a_", "a__/1", "b"}, want...) {
		if err := b.Put(t.Context(), key, "", []byte(key)); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Put(t.Context(), "b", "", []byte("other")); err == nil {
		t.Error("a key was overwritten")
	}
	var have []string
	for x, err := range b.List(t.Context(), "a_%/") {
		if err != nil || x.At.Before(time.Now().Add(-time.Hour)) {
			t.Fatal(x, err)
		}
		have = append(have, x.Key)
		if err := b.Delete(t.Context(), x.Key); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(have, want) {
		t.Errorf("listed %d keys, want %d", len(have), len(want))
	}
	for x, err := range b.List(t.Context(), "") {
		if err != nil || x.Key != "a" {
			t.Error(x, err)
		}
		break
	}
	if _, _, err := b.Open(t.Context(), want[0]); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Open of a deleted key = %v, want fs.ErrNotExist", err)
	}
	if err := b.Delete(t.Context(), want[0]); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Delete of a deleted key = %v, want fs.ErrNotExist", err)
	}
}

package acts

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// randomBytes returns n pseudo-random bytes that are determined by id.
func randomBytes(id int, n int) []byte {
	b := make([]byte, n)
	r := rand.NewChaCha8([32]byte{byte(id), byte(id >> 8), byte(id >> 16)})
	r.Read(b)
	return b
}

// actWithRandomPhoto returns an upload whose photo is randomBytes(id, n).
func actWithRandomPhoto(id, n int) string {
	return actJSON(id, map[string]any{"imgB64": base64.StdEncoding.EncodeToString(randomBytes(id, n))})
}

// listPhotoFiles returns all files in the photo directory, including those that List would skip.
func listPhotoFiles(t testing.TB, dir string) (keys []string) {
	t.Helper()
	root := filepath.Join(dir, "photos")
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			key, _ := filepath.Rel(root, path)
			_, below, _ := strings.Cut(key, "/") // drop the database ID
			keys = append(keys, below)
		}
		return err
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	slices.Sort(keys)
	return keys
}

// verifyStoredPhotos checks that every act of a category has the photo that was uploaded, and
// returns their IDs and keys.
func verifyStoredPhotos(t testing.TB, s *Service, category string, size int) (ids []int64, keys []string) {
	t.Helper()
	list, err := s.store.newestActs(t.Context(), category, 0, 10_000)
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range list {
		b, err := s.photos.readAll(t.Context(), a.Photo)
		if err != nil || !bytes.Equal(b, randomBytes(int(a.ID), size)) {
			t.Errorf("act %d has the wrong photo: %d bytes, %v", a.ID, len(b), err)
		}
		ids, keys = append(ids, a.ID), append(keys, a.Photo.Key)
	}
	slices.Sort(keys)
	return ids, keys
}

// TestKillDuringUploadsLosesNoAct kills the process three times during uploads. Every stored act
// must have its photo, every acknowledged act must exist, and a sweep must remove all other files.
func TestKillDuringUploadsLosesNoAct(t *testing.T) {
	t.Parallel()
	const size, senders, each = 300 << 10, 8, 40
	path, dir := actsBinary(t), t.TempDir()
	var next, swept atomic.Int64
	var mu sync.Mutex
	acknowledged := map[int64]bool{}
	for round := range 3 {
		p := startProcess(t, path, nil, "--data", dir)
		if round == 0 {
			seedUserAndCategory(t, p.url)
		}
		client := &http.Client{Timeout: 20 * time.Second}
		var wg sync.WaitGroup
		enough, done := make(chan struct{}), atomic.Int64{}
		for range senders {
			wg.Go(func() {
				for {
					id := next.Add(1)
					resp, err := client.Post(p.url+"/api/v1/acts", "application/json", strings.NewReader(actWithRandomPhoto(int(id), size)))
					if err != nil { // killed
						return
					}
					io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
					if resp.StatusCode != 201 {
						t.Errorf("act %d: %s", id, resp.Status)
						return
					}
					mu.Lock()
					acknowledged[id] = true
					mu.Unlock()
					if done.Add(1) == each {
						close(enough)
					}
				}
			})
		}
		<-enough
		p.kill()
		wg.Wait()
		client.CloseIdleConnections()
		http.DefaultClient.CloseIdleConnections()
		swept.Add(sweepAndVerify(t, dir, size, acknowledged))
	}
	t.Logf("%d uploads acknowledged, %d orphans swept", len(acknowledged), swept.Load())
}

func sweepAndVerify(t *testing.T, dir string, size int, acknowledged map[int64]bool) int64 {
	s := newTestService(t, Config{Data: dir})
	ids, keys := verifyStoredPhotos(t, s, "green", size)
	for id := range acknowledged {
		if !slices.Contains(ids, id) {
			t.Errorf("act %d was acknowledged with 201 but is missing", id)
		}
	}
	orphan := newPhotoKey() // make sure that the sweep has something to find
	if err := s.photos.put(t.Context(), orphan, "", []byte("left behind")); err != nil {
		t.Fatal(err)
	}
	if n, err := s.photos.sweep(t.Context(), s.store, time.Now(), time.Hour); n != 0 || err != nil {
		t.Errorf("sweep within the grace period removed %d files, error %v; want 0", n, err)
	}
	n, err := s.photos.sweep(t.Context(), s.store, time.Now().Add(time.Second), 0)
	if err != nil {
		t.Fatal(err)
	}
	if got := listPhotoFiles(t, dir); !slices.Equal(got, keys) {
		t.Errorf("after the sweep there are %d files and %d acts", len(got), len(keys))
	}
	return int64(n)
}

// TestRejectedUploadsLeaveNoPhoto checks that the cleanup does not depend on a sweep.
func TestRejectedUploadsLeaveNoPhoto(t *testing.T) {
	dir := t.TempDir()
	url := startService(t, dir).URL
	seedUserAndCategory(t, url)
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, nil)); status != 201 {
		t.Fatalf("unexpected response: %d %s", status, response)
	}
	before := listPhotoFiles(t, dir)
	if len(before) != 1 {
		t.Fatalf("photo files = %v, want one", before)
	}
	big := base64.StdEncoding.EncodeToString(randomBytes(9, 200<<10))
	for name, edits := range map[string]map[string]any{
		"the same actId":        {"actId": 1},
		"user":                  {"username": "nobody"},
		"category":              {"categoryName": "none"},
		"timestamp":             {"timestamp": "30-02-2019:05-04-03"},
		"base64":                {"imgB64": "aGVsbG8"},
		"upvotes":               {"upvotes": 1},
		"the same actId, large": {"actId": 1, "imgB64": big},
		"user, large":           {"username": "nobody", "imgB64": big},
	} {
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(2, edits)); status != 400 {
			t.Errorf("%s: %d %s", name, status, response)
		}
		if after := listPhotoFiles(t, dir); !slices.Equal(after, before) {
			t.Errorf("%s: left %v", name, after)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "uploads", "*")); len(left) > 0 {
		t.Errorf("spooled bodies left behind: %v", left)
	}
}

// TestReusedActIDNeverServesOldPhoto uses two processes, each with its own cache.
func TestReusedActIDNeverServesOldPhoto(t *testing.T) {
	dir := t.TempDir()
	urls := []string{startService(t, dir).URL, startService(t, dir).URL}
	seedUserAndCategory(t, urls[0])
	var tag string
	for i := range 10 {
		photo := fmt.Sprintf("photo %d", i)
		if status, response, _ := doRequest(t, urls[i%2], "POST", "/api/v1/acts", actJSON(7, map[string]any{"imgB64": base64.StdEncoding.EncodeToString([]byte(photo))})); status != 201 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
		for _, url := range urls {
			req, err := http.NewRequestWithContext(t.Context(), "GET", url+"/api/v1/acts/7/image", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("If-None-Match", tag)
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				t.Fatal(err)
			}
			b, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if err != nil || resp.StatusCode != 200 || string(b) != photo {
				t.Errorf("%q: %s %q, %v", photo, resp.Status, b, err)
			}
			if url == urls[1] {
				tag = resp.Header.Get("ETag")
			}
			if _, list, _ := doRequest(t, url, "GET", "/api/v1/categories/green/acts", ""); !strings.Contains(list, base64.StdEncoding.EncodeToString([]byte(photo))) {
				t.Errorf("%q is not in %s", photo, list)
			}
		}
		if status, response, _ := doRequest(t, urls[(i+1)%2], "DELETE", "/api/v1/acts/7", ""); status != 200 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
		for _, url := range urls {
			if status, _, _ := doRequest(t, url, "GET", "/api/v1/acts/7/image", ""); status != 404 {
				t.Errorf("photo of a deleted act = %d, want 404", status)
			}
		}
	}
	if left := listPhotoFiles(t, dir); len(left) > 0 {
		t.Errorf("files left behind: %v", left)
	}
}

// TestDisconnectedUploadsLeaveOnlyOrphans checks that a client that disconnects mid-upload leaves
// no act without a photo, and no file that a sweep does not remove.
func TestDisconnectedUploadsLeaveOnlyOrphans(t *testing.T) {
	dir := t.TempDir()
	s := newTestService(t, Config{Data: dir})
	server := startServer(t, s)
	url := server.URL
	seedUserAndCategory(t, url)
	var wg sync.WaitGroup
	for i := range 64 {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*time.Millisecond)
			defer cancel()
			req, err := http.NewRequestWithContext(ctx, "POST", url+"/api/v1/acts", strings.NewReader(actWithRandomPhoto(i, 100<<10)))
			if err != nil {
				t.Error(err)
				return
			}
			if resp, err := http.DefaultClient.Do(req); err == nil {
				resp.Body.Close()
			}
		})
	}
	wg.Wait()
	server.Close() // wait for in-flight requests, whose photos a sweep without grace would delete
	if _, err := s.photos.sweep(t.Context(), s.store, time.Now().Add(time.Second), 0); err != nil {
		t.Fatal(err)
	}
	if _, keys := verifyStoredPhotos(t, s, "green", 100<<10); !slices.Equal(listPhotoFiles(t, dir), keys) {
		t.Errorf("%d files, %d acts", len(listPhotoFiles(t, dir)), len(keys))
	}
}

package acts

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestUnreadablePhotosFailOrAbort checks that an unreadable photo causes a 500 if nothing has been
// sent yet. Otherwise the response is aborted and counted as 599.
func TestUnreadablePhotosFailOrAbort(t *testing.T) {
	const acts, size = 20, 300 << 10
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	paths := make([]string, acts)
	for id := range acts {
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actWithRandomPhoto(id, size)); status != 201 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
		p, err := s.store.photo(t.Context(), int64(id))
		if err != nil {
			t.Fatal(err)
		}
		paths[id] = filepath.Join(s.photos.dir, filepath.FromSlash(p.Key))
	}
	const list, image = "/api/v1/categories/green/acts", "/api/v1/acts/%d/image"
	expect500 := func(path string) {
		t.Helper()
		if status, response, h := doRequest(t, url, "GET", path, ""); status != 500 || !strings.Contains(response, `"code":500`) ||
			h.Get("Content-Type") != "application/json" || h.Get("ETag") != "" {
			t.Errorf("GET %s: %d %.200s %v", path, status, response, h)
		}
	}
	expectAbort := func(path string, meanwhile func()) {
		t.Helper()
		before := counterValue(t, s, "acts_requests_total", "code=599")
		c := startSlowReader(t, url, path)
		from := bufio.NewReader(c)
		if _, err := from.ReadByte(); err != nil {
			t.Fatal(err)
		}
		from.UnreadByte()
		meanwhile()
		resp, err := http.ReadResponse(from, nil)
		if err != nil {
			t.Fatal(err)
		}
		if n, err := io.Copy(io.Discard, resp.Body); resp.StatusCode != 200 ||
			!errors.Is(err, io.ErrUnexpectedEOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("GET %s: %s, %d bytes, %v; want an aborted response", path, resp.Status, n, err)
		}
		if n := counterValue(t, s, "acts_requests_total", "code=599") - before; n != 1 {
			t.Errorf("GET %s: requests counted as 599 = %v, want 1", path, n)
		}
	}
	replace := func(path string, by func(string) error) {
		t.Helper()
		if err := errors.Join(os.Remove(path), by(path)); err != nil {
			t.Fatal(err)
		}
	}
	loop := func(path string) error { return os.Symlink(path, path) }                   // exists, but cannot be opened
	unreadable := func(path string) error { return os.Symlink("/proc/self/mem", path) } // can be opened, but not read
	expectAbort(fmt.Sprintf(image, acts-1), func() {
		if err := os.Truncate(paths[acts-1], 0); err != nil {
			t.Fatal(err)
		}
	})
	expect500(fmt.Sprintf(image, acts-1)) // already truncated when opened
	expect500(list)
	restore := func() {
		if err := os.WriteFile(paths[acts-1], randomBytes(acts-1, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	restore()
	expectAbort(list, func() {
		if err := os.Truncate(paths[acts-1], 0); err != nil {
			t.Fatal(err)
		}
	})
	restore()
	for _, path := range paths[:acts-2] { // the newest are listed first
		replace(path, loop)
	}
	expectAbort(list, func() {})
	expect500(fmt.Sprintf(image, 0))
	for _, path := range paths[acts-2:] {
		replace(path, loop)
	}
	expect500(list)
	expect500(list + "?start=1&end=1")
	replace(paths[acts-1], unreadable)
	expect500(list)
	if status, response, _ := doRequest(t, url, "GET", list+"?images=0", ""); status != 200 {
		t.Errorf("without photos: %d %s", status, response)
	}
	if n := counterValue(t, s, "acts_requests_total", "code=500"); n != 6 {
		t.Errorf("requests counted as 500 = %v, want 6", n)
	}
}

// TestTemporarilyMissingPhotoIsNotCached checks that a truncated photo is not served, and that a
// page rendered without a photo is not cached.
func TestTemporarilyMissingPhotoIsNotCached(t *testing.T) {
	dir := t.TempDir()
	s := newTestService(t, Config{Data: dir})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	const acts, size, list, image = 2, 10 << 10, "/api/v1/categories/green/acts", "/api/v1/acts/1/image"
	for id := range acts {
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actWithRandomPhoto(id, size)); status != 201 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
	}
	p, err := s.store.photo(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(s.photos.dir, filepath.FromSlash(p.Key))
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if status, response, _ := doRequest(t, url, "GET", list, ""); status != 200 || strings.Count(response, "actId") != acts-1 {
		t.Errorf("without a photo: %d %.200s", status, response)
	}
	data := randomBytes(1, size)
	if err := os.WriteFile(path, data[:size/2], 0o600); err != nil {
		t.Fatal(err)
	}
	for _, what := range []string{image, list} {
		if status, response, h := doRequest(t, url, "GET", what, ""); status != 500 || h.Get("ETag") != "" {
			t.Errorf("%s with half a photo: %d, %d bytes, %v", what, status, len(response), h)
		}
	}
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if status, response, _ := doRequest(t, url, "GET", list, ""); status != 200 || strings.Count(response, "actId") != acts ||
		!strings.Contains(response, base64.StdEncoding.EncodeToString(data)) {
		t.Errorf("list after the photo is restored: %d, %d bytes; want both acts", status, len(response))
	}
	if status, response, _ := doRequest(t, url, "GET", image, ""); status != 200 || len(response) < size-100 { // doRequest trims whitespace
		t.Errorf("restored photo: %d, %d bytes; want all of it", status, len(response))
	}
}

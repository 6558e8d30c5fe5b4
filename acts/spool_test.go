package acts

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// TestSpoolErrorIsPermanent checks that a spool keeps failing after space is freed, because its
// content is incomplete.
func TestSpoolErrorIsPermanent(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		testutil.Missing(t, "%v", err)
	}
	defer full.Close()
	for name, write := range map[string]func(x *spool) error{
		"Write":       func(x *spool) error { _, err := x.Write([]byte("x")); return err },
		"writeItem":   func(x *spool) error { x.items = 1; return x.writeItem("x", ":1") },
		"writeString": func(x *spool) error { return x.writeString("x") },
	} {
		x := &spool{dir: t.TempDir(), buf: bytes.Repeat([]byte{' '}, spoolInMemory), file: full}
		first := write(x)
		if !errors.Is(first, errStorage) {
			t.Errorf("%s: %v", name, first)
		}
		if x.file, err = os.CreateTemp(x.dir, ""); err != nil {
			t.Fatal(err)
		}
		if err := write(x); !errors.Is(err, errStorage) {
			t.Errorf("%s after space was freed = %v, want errStorage", name, err)
		}
		var out bytes.Buffer
		if n, err := x.WriteTo(&out); n != 0 || out.Len() != 0 || !errors.Is(err, errStorage) {
			t.Errorf("%s: WriteTo = %d, %v; want 0 and errStorage", name, n, err)
		}
		x.Close()
	}
}

// TestListsReturn503WithoutDiskSpace checks that the error is reported before the response starts.
func TestListsReturn503WithoutDiskSpace(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	seedUserAndCategory(t, url)
	long := strings.Repeat("x", 2*spoolInMemory)
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(1, map[string]any{"caption": long})); status != 201 {
		t.Fatalf("unexpected response: %d %s", status, response)
	}
	for path, body := range map[string]any{
		"/api/v1/categories": []string{long},
		"/api/v1/users":      map[string]string{"username": long, "password": testPassword},
	} {
		b, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}
		if status, response, _ := doRequest(t, url, "POST", path, string(b)); status != 201 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
	}
	existing := s.spoolDir
	for _, x := range []struct {
		dir    string
		status int
	}{{filepath.Join(existing, "none"), 503}, {existing, 200}} {
		s.spoolDir = x.dir
		for _, path := range []string{"/api/v1/categories/green/acts", "/api/v1/categories", "/api/v1/users"} {
			if status, response, h := doRequest(t, url, "GET", path, ""); status != x.status ||
				status == 503 && h.Get("Retry-After") == "" || status == 200 && !strings.Contains(response, long) {
				t.Errorf("%s: %d %.200s", path, status, response)
			}
		}
	}
}

// TestUploadsReturn503WithoutDiskSpace also checks that bodies are read again once there is space.
func TestUploadsReturn503WithoutDiskSpace(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	url := startServer(t, s).URL
	existing := s.spoolDir
	for _, x := range []struct {
		dir      string
		status   int
		wantText string
	}{{filepath.Join(existing, "none"), 503, "out of disk space"}, {existing, 400, "body: empty"}} {
		s.spoolDir = x.dir
		for _, path := range []string{"/api/v1/users", "/api/v1/categories", "/api/v1/acts", "/api/v1/acts/upvote"} {
			if status, response, h := doRequest(t, url, "POST", path, strings.Repeat(" ", maxInMemory+1)); status != x.status ||
				!strings.Contains(response, x.wantText) || status == 503 && h.Get("Retry-After") == "" {
				t.Errorf("%s: %d %s %v", path, status, response, h)
			}
		}
	}
}

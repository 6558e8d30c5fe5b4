package acts

import (
	"cmp"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"golang.org/x/crypto/bcrypt"

	"orch/scripts/testkit/testutil"
)

// maxPhoto is the default photo limit in bytes.
const maxPhoto = DefaultMaxPhoto << 20

// sharedTempDir is shared by all tests, and removed when they finish.
var sharedTempDir string

func TestMain(m *testing.M) {
	testutil.ExecBrowserIfRequested()
	var err error
	if sharedTempDir, err = os.MkdirTemp("", "acts"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(status int) {
		os.RemoveAll(sharedTempDir)
		os.Exit(status)
	}))
}

// newTestService opens a Service, as one process would, and closes it when the test ends.
func newTestService(t testing.TB, c Config) *Service {
	t.Helper()
	c.Logger, c.Serve, c.MaxPhoto = slog.New(slog.DiscardHandler), cmp.Or(c.Serve, ServeAll), cmp.Or(c.MaxPhoto, DefaultMaxPhoto)
	c.MaxStorage = cmp.Or(c.MaxStorage, DefaultMaxStorage)
	s, err := openService(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	s.hasher.cost = bcrypt.MinCost // the tests that start a process use the real cost
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// startServer serves h until the test ends.
func startServer(t testing.TB, h http.Handler) *httptest.Server {
	t.Helper()
	server := httptest.NewServer(h)
	t.Cleanup(func() {
		server.Close()
		http.DefaultClient.CloseIdleConnections()
	})
	return server
}

// startService serves a new Service with dir as its data directory.
func startService(t testing.TB, dir string) *httptest.Server {
	t.Helper()
	return startServer(t, newTestService(t, Config{Data: dir}))
}

func doRequest(t testing.TB, url, method, path, body string) (int, string, http.Header) {
	t.Helper()
	req, err := http.NewRequest(method, url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, strings.TrimSpace(string(b)), resp.Header
}

const testPassword = "0123456789abcdef0123456789ABCDEF01234567"

// seedUserAndCategory creates the user ann and the category green.
func seedUserAndCategory(t testing.TB, url string) {
	t.Helper()
	for path, body := range map[string]string{
		"/api/v1/users":      `{"username":"ann","password":"` + testPassword + `"}`,
		"/api/v1/categories": `["green"]`,
	} {
		if status, response, _ := doRequest(t, url, "POST", path, body); status != 201 {
			t.Fatalf("%s: %d %s", path, status, response)
		}
	}
}

// actJSON returns the body of an upload. edits replace fields, and a nil value removes one.
func actJSON(id int, edits map[string]any) string {
	m := map[string]any{
		"actId":        id,
		"username":     "ann",
		"timestamp":    "28-02-2019:05-04-03",
		"caption":      "helped",
		"categoryName": "green",
		"imgB64":       "aGVsbG8=",
	}
	for k, v := range edits {
		if m[k] = v; v == nil {
			delete(m, k)
		}
	}
	b, err := json.Marshal(m)
	if err != nil {
		panic(err)
	}
	return string(b)
}

package acts

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"orch/acts/contract"
)

// proxyTo returns a reverse proxy to another server.
func proxyTo(t testing.TB, target string) *httputil.ReverseProxy {
	t.Helper()
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	return &httputil.ReverseProxy{Transport: transport, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(u)
		r.Out.URL.RawQuery = r.In.URL.RawQuery // pass it on unchanged, even if it is invalid
	}}
}

// TestSeparateUsersService runs the contract against two processes that share nothing, behind a
// proxy that routes by path.
func TestSeparateUsersService(t *testing.T) {
	t.Parallel()
	path, dir := actsBinary(t), t.TempDir()
	users := startProcess(t, path, nil, "--serve", "users", "--data", t.TempDir())
	toUsers := proxyTo(t, users.url)
	var lookups, unexpected atomic.Int64
	usersProxy := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == usersSessionsPath { // sessions are stored in the users service
			toUsers.ServeHTTP(w, r)
			return
		}
		if lookups.Add(1); r.Header.Get("Origin") != "http://acts.example" || r.Method != "GET" || r.URL.Path != "/api/v1/users" {
			unexpected.Add(1)
		}
		toUsers.ServeHTTP(w, r)
	}))
	actsService := startProcess(t, path, nil, "--serve", "acts", "--users-url", usersProxy.URL, "--origin", "http://acts.example",
		"--data", dir)
	toActs := proxyTo(t, actsService.url)
	front := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/v1/users" || strings.HasPrefix(r.URL.Path, "/api/v1/users/") {
			toUsers.ServeHTTP(w, r)
			return
		}
		toActs.ServeHTTP(w, r)
	}))
	contract.Run(t, front.URL, contract.Options{Internals: true, Users: users.url})
	if n := lookups.Load(); n == 0 || unexpected.Load() > 0 {
		t.Errorf("%d user lookups, %d of them malformed; want at least one, and none malformed", n, unexpected.Load())
	}
	seedUserAndCategory(t, front.URL)
	for at, want := range map[string]int{
		users.url + "/api/v1/categories":    404,
		actsService.url + "/api/v1/users":   404,
		users.url + "/api/v1/_health":       200,
		actsService.url + "/api/v1/_health": 200,
	} {
		if status, _, _ := doRequest(t, at, "GET", "", ""); status != want {
			t.Errorf("GET %s: %d, want %d", at, status, want)
		}
	}
	if status, response, _ := doRequest(t, front.URL, "POST", "/api/v1/acts", actJSON(1, map[string]any{"username": "nobody"})); status != 400 || !strings.Contains(response, "username") {
		t.Errorf("unknown user: %d %s", status, response)
	}
	bob := signUp(t, front.URL, "bob")
	bob.expect(t, "POST", "/api/v1/acts", actJSON(2, nil), "", 201, "{}")
	bob.expect(t, "PUT", "/api/v1/feed/2/vote", "", "http://acts.example", 200, `{"upvotes":1}`)
	users.kill()
	bob.expect(t, "GET", "/api/v1/feed", "", "", 200, `"voted":false`)
	bob.expect(t, "PUT", "/api/v1/feed/2/vote", "", "http://acts.example", 503, "users service")
	if status, response, _ := doRequest(t, front.URL, "DELETE", "/api/v1/acts/2", ""); status != 200 {
		t.Errorf("unexpected response: %d %s", status, response)
	}
	status, response, header := doRequest(t, front.URL, "POST", "/api/v1/acts", actJSON(1, nil))
	if status != 503 || header.Get("Retry-After") == "" || !strings.Contains(response, "users service") ||
		strings.Contains(response, "127.0.0.1") {
		t.Errorf("users service down: %d %s, %v; want 503 without its address", status, response, header)
	}
	if left := listPhotoFiles(t, dir); len(left) > 0 {
		t.Errorf("rejected uploads left photos: %v", left)
	}
	http.DefaultClient.CloseIdleConnections()
}

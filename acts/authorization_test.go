package acts

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// sessionClient is a client that sends a session cookie.
type sessionClient struct {
	url, cookie string
}

func signUp(t *testing.T, url, name string) sessionClient {
	t.Helper()
	status, response, h := doRequest(t, url, "POST", "/api/v1/users", fmt.Sprintf(`{"username":%q,"password":%q}`, name, testPassword))
	cookie, rest, _ := strings.Cut(h.Get("Set-Cookie"), ";")
	if status != 201 || !strings.HasPrefix(cookie, sessionCookie+"=") || !strings.Contains(rest, "HttpOnly") ||
		!strings.Contains(rest, "SameSite=Lax") || !strings.Contains(rest, "Path=/") || strings.Contains(rest, "Secure") {
		t.Fatalf("sign up %s: %d %s %q", name, status, response, h.Get("Set-Cookie"))
	}
	return sessionClient{url, cookie}
}

func (c sessionClient) expect(t *testing.T, method, path, body, origin string, status int, wantText string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, c.url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Cookie", c.cookie)
	if origin != "" {
		req.Header.Set("Origin", origin)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var response strings.Builder
	if err := resp.Write(&response); err != nil || resp.StatusCode != status || !strings.Contains(response.String(), wantText) {
		t.Errorf("%s %s from %q: %s; want %d %s", method, path, origin, response.String(), status, wantText)
	}
}

func TestAccountsRestrictChangesToOwner(t *testing.T) {
	url := startServer(t, newTestService(t, Config{Data: t.TempDir(), Accounts: true})).URL
	anonymous, ann, bob := sessionClient{url: url}, signUp(t, url, "ann"), signUp(t, url, "bob")
	const foreign = "http://elsewhere.example"
	anonymous.expect(t, "GET", "/api/v1/sessions", "", "", 200, `{"accounts":true}`)
	ann.expect(t, "GET", "/api/v1/sessions", "", "", 200, `{"username":"ann","accounts":true}`)
	anonymous.expect(t, "POST", "/api/v1/categories", `["green"]`, "", 401, "sign in")
	ann.expect(t, "POST", "/api/v1/categories", `["green"]`, foreign, 401, "sign in")
	ann.expect(t, "POST", "/api/v1/categories", `["green"]`, "", 201, "{}")
	anonymous.expect(t, "POST", "/api/v1/acts", actJSON(1, nil), "", 401, "sign in")
	bob.expect(t, "POST", "/api/v1/acts", actJSON(1, nil), "", 403, "username")
	ann.expect(t, "POST", "/api/v1/acts", actJSON(1, nil), foreign, 401, "sign in")
	ann.expect(t, "POST", "/api/v1/acts", actJSON(1, nil), url, 201, "{}")
	anonymous.expect(t, "POST", "/api/v1/acts/upvote", "[1]", "", 401, "sign in")
	for range 2 { // counts as one vote
		bob.expect(t, "POST", "/api/v1/acts/upvote", "[1]", url, 200, "{}")
	}
	bob.expect(t, "GET", "/api/v1/feed/1", "", "", 200, `"upvotes":1,`)
	for _, path := range []string{"/api/v1/acts/1", "/api/v1/users/ann", "/api/v1/categories/green"} {
		anonymous.expect(t, "DELETE", path, "", "", 401, "sign in")
		ann.expect(t, "DELETE", path, "", foreign, 401, "sign in")
		bob.expect(t, "DELETE", path, "", url, 403, "")
	}
	ann.expect(t, "DELETE", "/api/v1/users/ann", "", url, 200, "{}")
	ann.expect(t, "GET", "/api/v1/sessions", "", "", 200, `{"accounts":true}`)
	anonymous.expect(t, "POST", "/api/v1/users", `{"username":"ann","password":"`+testPassword+`"}`, "", 400, "exists already") // because her acts still exist
	bob.expect(t, "POST", "/api/v1/categories", `["mine"]`, "", 201, "{}")
	bob.expect(t, "POST", "/api/v1/acts", actJSON(2, map[string]any{"username": "bob", "categoryName": "mine"}), "", 201, "{}")
	bob.expect(t, "DELETE", "/api/v1/categories/mine", "", "", 200, "{}")
}

// TestCrossOriginRequestsCannotChangeSessions also checks that same-origin requests can, even
// behind a proxy that rewrites Host.
func TestCrossOriginRequestsCannotChangeSessions(t *testing.T) {
	url := startService(t, t.TempDir()).URL
	ann := signUp(t, url, "ann")
	const foreign, in = "http://elsewhere.example", `{"username":"ann","password":"` + testPassword + `"}`
	ann.expect(t, "POST", "/api/v1/sessions", in, foreign, 403, "a different site")
	ann.expect(t, "POST", "/api/v1/sessions", in, "null", 403, "a different site")
	ann.expect(t, "DELETE", "/api/v1/sessions", "", foreign, 200, "{}")
	ann.expect(t, "GET", "/api/v1/sessions", "", foreign, 200, "ann")
	ann.expect(t, "POST", "/api/v1/sessions", in, url, 201, sessionCookie)
	req, err := http.NewRequestWithContext(t.Context(), "POST", url+"/api/v1/sessions", strings.NewReader(in))
	if err != nil {
		t.Fatal(err)
	}
	for k, v := range map[string]string{
		"Origin":            "https://acts.example",
		"X-Forwarded-Host":  "acts.example",
		"X-Forwarded-Proto": "https",
	} {
		req.Header.Set(k, v)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != 201 || !strings.Contains(resp.Header.Get("Set-Cookie"), "; Secure") {
		t.Errorf("sign-in over HTTPS: %s %q; want 201 and a Secure cookie", resp.Status, resp.Header.Get("Set-Cookie"))
	}
}

// TestLinkPreviewIsEscaped checks the preview metadata of an act whose caption contains markup.
func TestLinkPreviewIsEscaped(t *testing.T) {
	url := startService(t, t.TempDir()).URL
	seedUserAndCategory(t, url)
	const gif = "R0lGODlhAQABAAAAACwAAAAAAQABAAACAkQBADs="
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(7, map[string]any{"caption": "</title><script>\"x\"\n " + strings.Repeat("ü ", 200), "imgB64": gif})); status != 201 {
		t.Fatal(status, response)
	}
	status, page, h := doRequest(t, url, "GET", "/acts/7", "")
	for _, want := range []string{
		"<title>&lt;/title&gt;&lt;script&gt;&#34;x&#34; ü ", "… · SelfieLessActs</title>",
		`<meta property="og:url" content="` + url + `/acts/7">`, `<meta property="og:title" content="A good deed, seen by ann">`,
		`<meta property="og:image" content="` + url + `/api/v1/acts/7/image?w=1280">`,
		`<meta name="description" content="&lt;`,
		`<script type="module" src="/assets/main.js">`,
	} {
		if !strings.Contains(page, want) {
			t.Errorf("missing %s in %.1500s", want, page)
		}
	}
	if status != 200 || !strings.HasPrefix(h.Get("Content-Type"), "text/html") || strings.Count(page, "<title>") != 1 ||
		strings.Count(page, `name="description"`) != 1 || strings.Contains(page, "<script>") {
		t.Errorf("%d %v %.1500s", status, h, page)
	}
	if status, page, _ := doRequest(t, url, "GET", "/acts/8", ""); status != 404 ||
		!strings.Contains(page, "<title>SelfieLessActs</title>") {
		t.Errorf("preview of an unknown act: %d %.300s; want 404 and the plain page", status, page)
	}
}

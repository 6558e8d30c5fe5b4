package acts

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// browserOf is a client that has signed up, and keeps its cookie.
type browserOf struct {
	url, cookie string
}

func signUp(t *testing.T, url, name string) browserOf {
	t.Helper()
	status, answer, h := ask(t, url, "POST", "/api/v1/users", fmt.Sprintf(`{"username":%q,"password":%q}`, name, hash))
	cookie, rest, _ := strings.Cut(h.Get("Set-Cookie"), ";")
	if status != 201 || !strings.HasPrefix(cookie, sessionCookie+"=") || !strings.Contains(rest, "HttpOnly") || !strings.Contains(rest, "SameSite=Lax") || !strings.Contains(rest, "Path=/") || strings.Contains(rest, "Secure") {
		t.Fatalf("sign up %s: %d %s %q", name, status, answer, h.Get("Set-Cookie"))
	}
	return browserOf{url, cookie}
}

func (b browserOf) does(t *testing.T, method, path, body, origin string, status int, says string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, b.url+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Cookie", b.cookie)
	if origin != "" {
		req.Header.Set("Origin", origin)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var answer strings.Builder
	if err := resp.Write(&answer); err != nil || resp.StatusCode != status || !strings.Contains(answer.String(), says) {
		t.Errorf("%s %s from %q: %s; want %d %s", method, path, origin, answer.String(), status, says)
	}
}

// TestAccounts: what belongs to a user is changed by that user alone.
func TestAccounts(t *testing.T) {
	url := serving(t, opened(t, Config{Data: t.TempDir(), Accounts: true})).URL
	nobody, ann, bob := browserOf{url: url}, signUp(t, url, "ann"), signUp(t, url, "bob")
	const foreign = "http://elsewhere.example"
	nobody.does(t, "GET", "/api/v1/sessions", "", "", 200, `{"accounts":true}`)
	ann.does(t, "GET", "/api/v1/sessions", "", "", 200, `{"username":"ann","accounts":true}`)
	nobody.does(t, "POST", "/api/v1/categories", `["green"]`, "", 401, "sign in")
	ann.does(t, "POST", "/api/v1/categories", `["green"]`, foreign, 401, "sign in")
	ann.does(t, "POST", "/api/v1/categories", `["green"]`, "", 201, "{}")
	nobody.does(t, "POST", "/api/v1/acts", anAct(1, nil), "", 401, "sign in")
	bob.does(t, "POST", "/api/v1/acts", anAct(1, nil), "", 403, "username")
	ann.does(t, "POST", "/api/v1/acts", anAct(1, nil), foreign, 401, "sign in")
	ann.does(t, "POST", "/api/v1/acts", anAct(1, nil), url, 201, "{}")
	nobody.does(t, "POST", "/api/v1/acts/upvote", "[1]", "", 401, "sign in")
	for range 2 { // which is one vote
		bob.does(t, "POST", "/api/v1/acts/upvote", "[1]", url, 200, "{}")
	}
	bob.does(t, "GET", "/api/v1/feed/1", "", "", 200, `"upvotes":1,`)
	for _, path := range []string{"/api/v1/acts/1", "/api/v1/users/ann", "/api/v1/categories/green"} {
		nobody.does(t, "DELETE", path, "", "", 401, "sign in")
		ann.does(t, "DELETE", path, "", foreign, 401, "sign in")
		bob.does(t, "DELETE", path, "", url, 403, "")
	}
	ann.does(t, "DELETE", "/api/v1/users/ann", "", url, 200, "{}")
	ann.does(t, "GET", "/api/v1/sessions", "", "", 200, `{"accounts":true}`)
	nobody.does(t, "POST", "/api/v1/users", `{"username":"ann","password":"`+hash+`"}`, "", 400, "exists already") // for her acts stay
	bob.does(t, "POST", "/api/v1/categories", `["mine"]`, "", 201, "{}")
	bob.does(t, "POST", "/api/v1/acts", anAct(2, map[string]any{"username": "bob", "categoryName": "mine"}), "", 201, "{}")
	bob.does(t, "DELETE", "/api/v1/categories/mine", "", "", 200, "{}")
}

// TestForeignPages neither begin a session nor end one, and those of this site do, also
// behind a proxy that gives the service another name.
func TestForeignPages(t *testing.T) {
	url := service(t, t.TempDir()).URL
	ann := signUp(t, url, "ann")
	const foreign, in = "http://elsewhere.example", `{"username":"ann","password":"` + hash + `"}`
	ann.does(t, "POST", "/api/v1/sessions", in, foreign, 403, "another site")
	ann.does(t, "POST", "/api/v1/sessions", in, "null", 403, "another site")
	ann.does(t, "DELETE", "/api/v1/sessions", "", foreign, 200, "{}")
	ann.does(t, "GET", "/api/v1/sessions", "", foreign, 200, "ann")
	ann.does(t, "POST", "/api/v1/sessions", in, url, 201, sessionCookie)
	req, err := http.NewRequestWithContext(t.Context(), "POST", url+"/api/v1/sessions", strings.NewReader(in))
	if err != nil {
		t.Fatal(err)
	}
	for k, v := range map[string]string{"Origin": "https://acts.example", "X-Forwarded-Host": "acts.example", "X-Forwarded-Proto": "https"} {
		req.Header.Set(k, v)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != 201 || !strings.Contains(resp.Header.Get("Set-Cookie"), "; Secure") {
		t.Errorf("by https: %s %q", resp.Status, resp.Header.Get("Set-Cookie"))
	}
}

// TestPreview: a link to an act shows what it is about, and nothing in it runs.
func TestPreview(t *testing.T) {
	url := service(t, t.TempDir()).URL
	settled(t, url)
	const gif = "R0lGODlhAQABAAAAACwAAAAAAQABAAACAkQBADs="
	if status, answer, _ := ask(t, url, "POST", "/api/v1/acts", anAct(7, map[string]any{"caption": "</title><script>\"x\"\n " + strings.Repeat("ü ", 200), "imgB64": gif})); status != 201 {
		t.Fatal(status, answer)
	}
	status, page, h := ask(t, url, "GET", "/acts/7", "")
	for _, want := range []string{
		"<title>&lt;/title&gt;&lt;script&gt;&#34;x&#34; ü ", "… · SelfieLessActs</title>", `<meta property="og:url" content="` + url + `/acts/7">`, `<meta property="og:title" content="A good deed, seen by ann">`,
		`<meta property="og:image" content="` + url + `/api/v1/acts/7/image?w=1280">`, `<meta name="description" content="&lt;`, `<script type="module" src="/assets/main.js">`,
	} {
		if !strings.Contains(page, want) {
			t.Errorf("no %s in %.1500s", want, page)
		}
	}
	if status != 200 || !strings.HasPrefix(h.Get("Content-Type"), "text/html") || strings.Count(page, "<title>") != 1 || strings.Count(page, `name="description"`) != 1 || strings.Contains(page, "<script>") {
		t.Errorf("%d %v %.1500s", status, h, page)
	}
	if status, page, _ := ask(t, url, "GET", "/acts/8", ""); status != 404 || !strings.Contains(page, "<title>SelfieLessActs</title>") {
		t.Errorf("of none: %d %.300s", status, page)
	}
}

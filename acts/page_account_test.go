package acts

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"
)

func textIs(selector, text string) string {
	return fmt.Sprintf("document.querySelector(%s).textContent === %s", toJSON(selector), toJSON(text))
}

func TestPageChangesThePassword(t *testing.T) {
	v, s := openSignedInTab(t, "password")
	v.do("open", chromedp.Click(chromedp.CSS("#account-open")), chromedp.Click(chromedp.CSS("#password-open")))
	submit := func(current, next, again string) {
		v.do("submit", chromedp.SetValue(chromedp.CSS("#password-current"), current),
			chromedp.SetValue(chromedp.CSS("#password-new"), next),
			chromedp.SetValue(chromedp.CSS("#password-repeat"), again),
			chromedp.Click(chromedp.CSS("#password-send")))
	}

	submit("correct horse", "short", "short")
	v.waitFor("too short", textIs("#password-error", "Choose a password with at least 8 characters."))
	submit("correct horse", "battery staple", "battery stable")
	v.waitFor("mistyped", textIs("#password-error", "The two new passwords differ."))
	submit("wrong horse", "battery staple", "battery staple")
	v.waitFor("refused", textIs("#password-error", "This is not your current password."))
	v.screenshot("refused")

	submit("correct horse", "battery staple", "battery staple")
	v.waitFor("changed", textIs("#toast", "Your password has been changed.")+
		" && !document.querySelector('dialog[open]') && document.querySelector('#password-new').value === ''")
	v.waitFor("still signed in", "fetch('/api/v1/sessions').then(r => r.json()).then(s => s.username === 'eve')")
	expectSignIn(t, startServer(t, s).URL, "eve", sentPassword("battery staple"), 201)
	v.expectNoScriptErrors()
}

// startTwoServices returns the URL of a proxy in front of a users service and an acts service.
func startTwoServices(t *testing.T) string {
	users := newTestService(t, Config{Data: t.TempDir(), Serve: ServeUsers})
	photos := newTestService(t, Config{Data: t.TempDir(), Serve: ServeActs, UsersURL: startServer(t, users).URL})
	return startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/api/v1/users") {
			users.ServeHTTP(w, r)
			return
		}
		photos.ServeHTTP(w, r)
	})).URL
}

func TestPageDeletesTheAccountWithItsPhotos(t *testing.T) {
	ctx := startBrowser(t)
	sites := map[string]string{"one-service": startService(t, t.TempDir()).URL, "two-services": startTwoServices(t)}
	for name, base := range sites {
		seedUserAndCategory(t, base)
		v := openTab(t, ctx, name, 1000, 800, false)
		v.do("open", chromedp.Navigate(base))
		v.waitFor("open", listShows(0))
		v.signUp("eve")
		for id, author := range []string{"eve", "ann", "eve"} {
			body := actJSON(id, map[string]any{"username": author})
			sessionClient{url: base}.expect(t, "POST", "/api/v1/acts", body, "", 201, "{}")
		}
		v.do("reload", chromedp.Reload())
		v.waitFor("listed", listShows(3)+" && "+textIs("#account-open", "eve"))

		v.do("delete", chromedp.Click(chromedp.CSS("#account-open")), chromedp.Click(chromedp.CSS("#account-remove")))
		v.waitFor("offered", textIs("#confirm-yes", "Delete account and photos"))
		v.screenshot("offer")
		v.do("confirm", chromedp.Click(chromedp.CSS("#confirm-yes")))
		v.waitFor("deleted", textIs("#toast", "Your account and photos have been deleted.")+" && "+listShows(1))

		sessionClient{url: base}.expect(t, "GET", "/api/v1/users", "", "", 200, `["ann"]`)
		sessionClient{url: base}.expect(t, "GET", "/api/v1/acts/count", "", "", 200, "[1]")
		v.expectNoScriptErrors()
	}
}

func TestPageExplainsALimit(t *testing.T) {
	ctx := startBrowser(t)
	s := newTestService(t, Config{Data: t.TempDir(), Accounts: true})
	base := startServer(t, s).URL
	useUpLimit(t, s, signUpLimit, "")
	signUp(t, base, "ann")

	v := openTab(t, ctx, "limit", 1000, 800, false)
	v.do("open", chromedp.Navigate(base), chromedp.Click(chromedp.CSS("#account-new")))
	v.submitSignUp("eve")
	v.waitFor("explained", `/^There have been too many sign-ups .* try again in \d+ minutes\.$/.test(`+
		"document.querySelector('#account-error').textContent)")
}

func TestPageSendsNoPasswordOverPlainHTTP(t *testing.T) {
	ctx := startBrowser(t)
	s := newTestService(t, Config{Data: t.TempDir(), Accounts: true})
	base := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("the page sent %s %s", r.Method, r.URL)
		}
		r.Header.Set("X-Forwarded-For", "203.0.113.9")
		s.ServeHTTP(w, r)
	})).URL

	v := openTab(t, ctx, "plain", 1000, 800, false)
	v.do("open", chromedp.Navigate(base), chromedp.Click(chromedp.CSS("#account-new")))
	v.submitSignUp("eve")
	v.waitFor("explained", textIs("#account-error", "This site accepts passwords only over HTTPS, so yours was not sent."))
}

func TestPageSpellsATakenNameAsItsOwnerDoes(t *testing.T) {
	ctx := startBrowser(t)
	base := startServer(t, newTestService(t, Config{Data: t.TempDir(), Accounts: true})).URL
	signUp(t, base, `Carla "C"`)

	v := openTab(t, ctx, "taken", 1000, 800, false)
	v.do("open", chromedp.Navigate(base), chromedp.Click(chromedp.CSS("#account-new")))
	v.submitSignUp(`carla "c"`)
	v.waitFor("explained", textIs("#account-error", `The name Carla "C" is taken. If it’s yours, sign in instead.`))
}

func TestPageListsOldCategoriesFirst(t *testing.T) {
	v, s := openSignedInTab(t, "navigation")
	for i, name := range []string{"!! buy now", "1", `"quoted\`, "__proto__"} {
		expectError(t, "category", s.store.addCategory(t.Context(), name), nil)
		expectAddAct(t, s.store, newTestAct(int64(i), name, 1), "", nil)
	}

	v.do("reload", chromedp.Reload())
	v.waitFor("in the order of creation, with the empty one last",
		"[...document.querySelectorAll('#categories a')].map(a => a.textContent).join('|') === "+
			toJSON(`Newest|!! buy now|1|"quoted\|__proto__|green`))
}

func TestPageRecoversFromAFileThatFailsToLoad(t *testing.T) {
	ctx := startBrowser(t)
	s := newTestService(t, Config{Data: t.TempDir()})
	var brokenPath atomic.Value
	var failures atomic.Int64 // how many more requests for it fail
	brokenPath.Store("")
	base := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path != brokenPath.Load() || failures.Add(-1) < 0:
			s.ServeHTTP(w, r)
		case r.URL.Path == "/assets/ui.js": // a version that lacks what the other scripts import
			w.Header().Set("Content-Type", "text/javascript")
		default:
			http.Error(w, "broken", http.StatusBadGateway)
		}
	})).URL
	v := openTab(t, ctx, "load-failure", 1000, 800, false)

	const styled = "getComputedStyle(document.body).display === 'flex'"
	for _, file := range []string{"main.js", "api.js", "ui.js", "style.css"} {
		failures.Store(1)
		brokenPath.Store("/assets/" + file)
		v.do("open", chromedp.Navigate(base))
		v.waitFor("recovered from "+file,
			listShows(0)+" && "+styled+" && sessionStorage.getItem('acts.reloads') === '0'")
	}

	failures.Store(100)
	brokenPath.Store("/assets/api.js")
	v.do("open", chromedp.Navigate(base))
	v.waitFor("given up", "!document.querySelector('#load-failed').hidden")
	v.screenshot("given-up")
	if loads := 100 - failures.Load(); loads > 4 {
		t.Errorf("the page was loaded %d times, want at most 4", loads)
	}
}

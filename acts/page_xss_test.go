package acts

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

// xssPayload returns a text that becomes markup wherever it is not escaped: between tags, in an
// attribute with either quote, in a style or in a script. Every injected element carries mark.
func xssPayload(mark string) string {
	return fmt.Sprintf(`%[1]s'"></option></select></title></style></script><img class="%[1]s" src=x onerror="window.hit='%[1]s'"><script class="%[1]s">window.hit='%[1]s'</script><svg class="%[1]s" onload="window.hit='%[1]s'"></svg><a class="%[1]s" href="javascript:window.hit='%[1]s'">${window.hit='%[1]s'}`, mark)
}

// xssDetectorScript runs in every document before the page's own scripts. It records every injected
// script that runs and every injected element that ever appears, even across reloads.
const xssDetectorScript = `
const record = (what) => sessionStorage.setItem("injections", (sessionStorage.getItem("injections") ?? "") + what + "\n");
Object.defineProperty(window, "hit", { set: (mark) => record("a script of the " + mark + " ran") });
const inspect = (e) => {
	if (e.nodeType !== 1) return;
	for (const x of [e, ...e.querySelectorAll("*")]) {
		if (/^xss-/.test(x.getAttribute("class") ?? "")) record("the " + x.getAttribute("class") + " made <" + x.localName + "> in <" + x.parentElement?.localName + ">");
		for (const a of x.attributes) if (/^on/.test(a.name) || (["href", "src", "action"].includes(a.name) && /^\s*javascript:/i.test(a.value))) record(x.outerHTML.slice(0, 200));
	}
};
new MutationObserver((all) => { for (const m of all) { for (const e of m.addedNodes) inspect(e); if (m.type === "attributes") inspect(m.target); } }).observe(document, { subtree: true, childList: true, attributes: true });
`

// withoutCSP removes the Content-Security-Policy header, so that only the page's own escaping
// prevents injection.
func withoutCSP(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(noCSPWriter{w}, r) })
}

type noCSPWriter struct{ http.ResponseWriter }

func (c noCSPWriter) WriteHeader(status int) {
	c.Header().Del("Content-Security-Policy")
	c.ResponseWriter.WriteHeader(status)
}

func (c noCSPWriter) Write(b []byte) (int, error) {
	c.Header().Del("Content-Security-Policy")
	return c.ResponseWriter.Write(b)
}

// TestPageRendersUserContentAsText checks that other users' names, captions and photos cannot
// inject markup into the feed, the navigation, the selects or any dialog. The
// Content-Security-Policy is off, so any injected script would run.
func TestPageRendersUserContentAsText(t *testing.T) {
	ctx := startBrowser(t)
	base := startServer(t, withoutCSP(newTestService(t, Config{Data: t.TempDir()}))).URL
	user, category, caption := xssPayload("xss-user"), xssPayload("xss-category"), xssPayload("xss-caption")
	svg := `<svg xmlns="http://www.w3.org/2000/svg" onload="window.hit='xss-photo'"><script>window.hit='xss-photo'</script></svg>`
	post := func(path string, body any) {
		t.Helper()
		if status, response, _ := doRequest(t, base, "POST", path, toJSON(body)); status != 201 {
			t.Fatalf("%s: %d %s", path, status, response)
		}
	}
	post("/api/v1/users", map[string]string{"username": user, "password": correctHorseHash})
	post("/api/v1/categories", []string{category})
	post("/api/v1/acts", map[string]any{
		"actId":        7,
		"username":     user,
		"timestamp":    "28-02-2019:05-04-03",
		"caption":      caption,
		"categoryName": category,
		"imgB64":       []byte(svg),
	})
	v := openTab(t, ctx, "xss", 1000, 800, false)
	callBrowser(v, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: xssDetectorScript})
	v.do("open", chromedp.Navigate(base))
	v.waitFor("listed", "document.querySelector('#acts .caption') !== null")
	if evaluate[string](v, "document.documentElement.appendChild(Object.assign(document.createElement('b'), { onclick: 1, className: 'xss-test' })).className") == "" {
		t.Fatal("failed to add the probe element")
	}
	v.waitFor("the detector works", "sessionStorage.getItem('injections')?.includes('xss-test made <b>')")
	evaluate[bool](v, "(document.querySelector('.xss-test').remove(), sessionStorage.removeItem('injections'), true)")

	v.expectText("#acts .caption", caption)
	v.expectText("#acts .meta a", user)
	v.expectText("#categories li:last-child a", category)
	v.do("sign up with the payload as the username", chromedp.Click(chromedp.CSS("#account-open")))
	v.submitSignUp(user)
	v.waitFor("the name is reported as taken", "document.querySelector('#account-error').textContent !== ''")
	v.expectText("#account-error", "The name "+user+" is taken. If it’s yours, sign in instead.")
	v.do("sign in", chromedp.Click(chromedp.CSS("#account-switch")), chromedp.Click(chromedp.CSS("#account-send")))
	v.waitFor("signed in", "!document.querySelector('#account').open")
	v.checkDialogsShowText(user, category, caption)
	v.do("reload", chromedp.Reload())
	v.waitFor("listed again", "document.querySelector('#acts .caption') !== null")
	if injections := evaluate[string](v, "sessionStorage.getItem('injections') ?? ''"); injections != "" {
		t.Errorf("user content was interpreted as markup:\n%s", injections)
	}
	if got := evaluate[string](v, "fetch('/api/v1/acts/7/image').then(r => [r.headers.get('Content-Type'), r.headers.get('Content-Disposition'), r.headers.get('X-Content-Type-Options')].join())"); got != "application/octet-stream,attachment,nosniff" {
		t.Errorf("headers of the SVG upload = %s, want an attachment", got)
	}
	v.expectNoScriptErrors()
}

// expectText checks that an element contains exactly this text and no child elements.
func (bt *browserTab) expectText(selector, want string) {
	bt.t.Helper()
	if got := evaluate[string](bt, fmt.Sprintf("(e => e.firstElementChild ? 'not only text: ' + e.innerHTML : e.textContent)(document.querySelector(%s))", toJSON(selector))); got != want {
		bt.t.Errorf("text of %s = %q", selector, got)
	}
}

// checkDialogsShowText opens every dialog that shows user content.
func (bt *browserTab) checkDialogsShowText(user, category, caption string) {
	bt.t.Helper()
	bt.expectText("#account-open", user)
	escape := chromedp.KeyEvent("\u001b")
	bt.do("account", chromedp.Click(chromedp.CSS("#account-open")))
	bt.expectText("#me", user)
	bt.do("share", escape, chromedp.Click(chromedp.CSS("#post-open")))
	bt.waitFor("open", "document.querySelector('#post').open")
	bt.expectText("#category option", category)
	bt.do("photo", escape, chromedp.Click(chromedp.CSS("#acts .shot")))
	bt.waitFor("open", "document.querySelector('#photo').open")
	bt.expectText("#photo-caption", caption)
	bt.expectText("#photo-by a", user)
	bt.expectText("#photo-meta a", category)
	if got := evaluate[string](bt, "document.querySelector('#photo-image').alt + document.title"); got != caption+caption+" · SelfieLessActs" {
		bt.t.Errorf("alt text and title = %q, want the caption in both", got)
	}
	bt.do("its category", chromedp.Click(chromedp.CSS("#photo-meta a")))
	bt.waitFor("listed", "!document.querySelector('#photo').open && "+listShows(1))
	bt.expectText("#title", category)
	bt.do("remove", chromedp.Click(chromedp.CSS("#category-remove")))
	bt.expectText("#confirm-title", "Delete “"+category+"”?")
	bt.do("cancel, and open the photos of the user", chromedp.Click(chromedp.CSS("#confirm-no")),
		chromedp.Click(chromedp.CSS("#account-open")), chromedp.Click(chromedp.CSS("#account-acts")))
	bt.waitFor("listed", "location.hash.startsWith('#/u/') && "+listShows(1))
}

// TestPageForbidsInlineScript checks the Content-Security-Policy, which is the second line of
// defence.
func TestPageForbidsInlineScript(t *testing.T) {
	v := openTab(t, startBrowser(t), "policy", 400, 400, false)
	v.do("open", chromedp.Navigate(startService(t, t.TempDir()).URL))
	v.waitFor("open", listShows(0))
	if evaluate[bool](v, `(() => {
		const s = document.createElement("script");
		s.textContent = "window.hit = 1";
		document.body.append(s);
		document.body.insertAdjacentHTML("beforeend", "<button id=evil onclick='window.hit = 2'>");
		document.querySelector("#evil").click();
		return window.hit !== undefined;
	})()`) {
		t.Error("an inline script ran")
	}
}

// TestPageHandlesSpecialCharactersInNames checks that categories whose names have a meaning in URLs
// get their own working URL.
func TestPageHandlesSpecialCharactersInNames(t *testing.T) {
	ctx := startBrowser(t)
	s := newTestService(t, Config{Data: t.TempDir()})
	base := startServer(t, s).URL
	seedUserAndCategory(t, base)
	v := openTab(t, ctx, "odd", 1000, 800, false)
	v.do("open", chromedp.Navigate(base))
	for id, name := range []string{"..", ".", "a/b?c#d%2e&e=f+g\\h 🍓", "__proto__"} {
		if err := s.store.addCategory(t.Context(), name); err != nil { // the first two may date from before such names were rejected
			t.Fatal(err)
		}
		if status, response, _ := doRequest(t, base, "POST", "/api/v1/acts", actJSON(id, map[string]any{"categoryName": name, "caption": name})); status != 201 {
			t.Fatal(response)
		}
		v.do("reload", chromedp.Reload())
		v.waitFor("listed", fmt.Sprintf("document.querySelectorAll('#categories li').length === %d", id+3))
		evaluate[bool](v,
			fmt.Sprintf("([...document.querySelectorAll('#categories a')].find((a) => a.textContent === %s).click(), true)", toJSON(name)))
		shown := fmt.Sprintf("document.querySelector('#title').textContent === %[1]s && document.querySelector('#acts .caption')?.textContent === %[1]s && location.hash === '#/c/' + encodeURIComponent(%[1]s) && %[2]s", toJSON(name), listShows(1))
		v.waitFor("shown at its own URL", shown)
		v.do("reload", chromedp.Reload())
		v.waitFor("shown after a reload", shown)
	}
	v.expectNoScriptErrors()
}

// TestPageWithoutStorage simulates a browser that blocks site data, where any access to storage
// throws.
func TestPageWithoutStorage(t *testing.T) {
	ctx := startBrowser(t)
	base := startService(t, t.TempDir()).URL
	seedUserAndCategory(t, base)
	v := openTab(t, ctx, "storage", 1000, 800, false)
	callBrowser(v, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: "for (const kind of ['localStorage', 'sessionStorage']) Object.defineProperty(window, kind, { get() { throw new DOMException('denied', 'SecurityError') } })"})
	v.do("open", chromedp.Navigate(base))
	v.waitFor("open", listShows(0))
	v.signUp("eve")
	v.fillShareDialog(jpegFile(t), "held the door")
	v.do("share", chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("shared", listShows(1)+" && !document.querySelector('#post').open")
	v.do("sign out", chromedp.Click(chromedp.CSS("#account-open")), chromedp.Click(chromedp.CSS("#account-sign-out")))
	v.waitFor("signed out", "document.querySelector('#account-open').textContent === 'Sign in'")
	v.expectNoScriptErrors()
}

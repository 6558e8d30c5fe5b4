package acts

import (
	"fmt"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
)

// TestPageNavigation: "Back" leads to what was there, as it was; a link to an act shows it; what is
// gone says so, with a way on.
func TestPageNavigation(t *testing.T) {
	ctx := startBrowser(t)
	base := startService(t, t.TempDir()).URL
	seedUserAndCategory(t, base)
	postActs(t, base, 1, 30)
	v := openTab(t, ctx, "addresses", 390, 844, false)
	v.do("open", chromedp.Navigate(base))
	v.waitFor("listed", listShows(20))
	v.do("older ones", chromedp.Click(chromedp.CSS("#more")))
	v.waitFor("listed too", listShows(30))
	v.do("look at one below", chromedp.Click(chromedp.CSS("#acts li:nth-child(25) .shot")))
	v.waitFor("it is shown", "document.querySelector('#photo').open && location.pathname === '/acts/6'")
	top := evaluate[int](v, "Math.round(scrollY)")
	v.do("its category", chromedp.Click(chromedp.CSS("#photo-meta a")))
	v.waitFor("listed from the top", "location.hash === '#/c/green' && !document.querySelector('#photo').open && scrollY === 0 && "+listShows(20))
	v.waitFor("back to the act, over its list", "(history.back(), true)")
	v.waitFor("it is shown again", "document.querySelector('#photo').open && location.pathname === '/acts/6' && "+listShows(30))
	v.do("close", chromedp.Click(chromedp.CSS("#photo .close")))
	v.waitFor("where it was", fmt.Sprintf("location.pathname === '/' && !document.querySelector('#photo').open && Math.abs(scrollY - %d) < 2 && %s", top, listShows(30)))
	if top < 1000 {
		t.Errorf("the list was left at %d pixels", top)
	}

	v.do("a link to an act", chromedp.Navigate(base+"/acts/3"))
	v.waitFor("it is shown, over the newest", "document.querySelector('#photo').open && document.querySelector('#photo-caption').textContent === 'helped' && document.title === 'helped · SelfieLessActs' && "+listShows(20))
	for _, p := range []string{"clipboard-read", "clipboard-write"} {
		callBrowser(v, cdpbrowser.SetPermission, cdpbrowser.SetPermissionParams{Permission: &cdpbrowser.PermissionDescriptor{Name: p}, Setting: cdpbrowser.PermissionSettingGranted})
	}
	v.do("share the link", chromedp.Click(chromedp.CSS("#photo-does .quiet")))
	v.waitFor("copied", "document.querySelector('#toast').textContent === 'Link copied.' && navigator.clipboard.readText().then(s => s === location.href)")
	v.do("close", chromedp.Click(chromedp.CSS("#photo .close")))
	v.waitFor("the newest", "location.pathname === '/' && !document.querySelector('#photo').open")
	v.do("a link to one that is gone", chromedp.Navigate(base+"/acts/99"))
	v.waitFor("told", "document.querySelector('#photo-by').textContent === 'Photo not found'")
	v.screenshot("act-gone")
	v.do("on", chromedp.Click(chromedp.CSS("#photo-does a")))
	v.waitFor("the newest again", "location.pathname === '/' && !document.querySelector('#photo').open && "+listShows(20))
	evaluate[bool](v, "(location.hash = '#/c/removed%20one', true)")
	v.waitFor("a category that is gone", "document.querySelector('#empty-text').textContent === 'The category “removed one” no longer exists.' && !document.querySelector('#empty').hidden")
	v.screenshot("category-gone")
	v.do("on", chromedp.Click(chromedp.CSS("#empty-do")))
	v.waitFor("the newest at last", "location.hash === '' && "+listShows(20))
	v.expectNoScriptErrors()
}

// TestPageDistinguishesSimilarNames that differ by a blank or a capital, and makes no new ones; texts run
// as their letters do.
func TestPageDistinguishesSimilarNames(t *testing.T) {
	ctx := startBrowser(t)
	s := newTestService(t, Config{Data: t.TempDir()})
	base := startServer(t, s).URL
	seedUserAndCategory(t, base)
	for i, name := range []string{"Tea time", "Tea time ", "tea time", "שכנים"} {
		if err := s.store.addCategory(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		if status, response, _ := doRequest(t, base, "POST", "/api/v1/acts", actJSON(i, map[string]any{"categoryName": name, "caption": []string{"one", "two", "three", "עזרו לי"}[i]})); status != 201 {
			t.Fatal(response)
		}
	}
	v := openTab(t, ctx, "apart", 1000, 800, false)
	v.do("open", chromedp.Navigate(base))
	v.waitFor("listed", listShows(4)+" && document.querySelectorAll('#categories li').length === 6")
	if got := evaluate[string](v, "[...document.querySelectorAll('#categories a')].map(a => a.textContent).join('|')"); got != "Newest|green|tea time|Tea time|Tea time␣|שכנים" {
		t.Errorf("the categories read %s", got)
	}
	if got := evaluate[string](v, "getComputedStyle(document.querySelector('[data-act=\"3\"] .caption')).direction"); got != "rtl" {
		t.Errorf("Hebrew runs %s", got)
	}
	for i, caption := range []string{"three", "one", "two"} {
		v.do("a category", chromedp.Click(chromedp.CSS(fmt.Sprintf("#categories li:nth-child(%d) a", 3+i))))
		v.waitFor(caption, listShows(1)+fmt.Sprintf(" && document.querySelector('#acts .caption').textContent === %s", toJSON(caption)))
	}
	if got := evaluate[[]string](v, "import('/assets/categories.js').then(({ meant }) => ['Tea  Time', 'Tea time ', ' GREEN', 'new'].map(meant))"); fmt.Sprintf("%q", got) != `["tea time" "Tea time " "green" "new"]` {
		t.Errorf("what is typed means %q", got)
	}
	v.expectNoScriptErrors()
}

package acts

import (
	"fmt"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
)

// TestPageNavigation checks that Back restores the previous view, that a link to an act shows it,
// and that a link to deleted content says so and offers a next step.
func TestPageNavigation(t *testing.T) {
	ctx := startBrowser(t)
	base := startService(t, t.TempDir()).URL
	seedUserAndCategory(t, base)
	postActs(t, base, 1, 30)
	v := openTab(t, ctx, "addresses", 390, 844, false)
	v.do("open", chromedp.Navigate(base))
	v.waitFor("listed", listShows(20))
	v.do("load older acts", chromedp.Click(chromedp.CSS("#more")))
	v.waitFor("listed too", listShows(30))
	v.do("open an act further down", chromedp.Click(chromedp.CSS("#acts li:nth-child(25) .shot")))
	v.waitFor("it is shown", "document.querySelector('#photo').open && location.pathname === '/acts/6'")
	top := evaluate[int](v, "Math.round(scrollY)")
	v.do("its category", chromedp.Click(chromedp.CSS("#photo-meta a")))
	v.waitFor("category listed from the top",
		"location.hash === '#/c/green' && !document.querySelector('#photo').open && scrollY === 0 && "+listShows(20))
	v.waitFor("back to the act, over its list", "(history.back(), true)")
	v.waitFor("it is shown again", "document.querySelector('#photo').open && location.pathname === '/acts/6' && "+listShows(30))
	v.do("close", chromedp.Click(chromedp.CSS("#photo .close")))
	v.waitFor("scroll position restored", fmt.Sprintf("location.pathname === '/' && !document.querySelector('#photo').open && Math.abs(scrollY - %d) < 2 && %s", top, listShows(30)))
	if top < 1000 {
		t.Errorf("the list was scrolled to %d pixels, want at least 1000", top)
	}

	v.do("a link to an act", chromedp.Navigate(base+"/acts/3"))
	v.waitFor("act shown over the newest list", "document.querySelector('#photo').open && document.querySelector('#photo-caption').textContent === 'helped' && document.title === 'helped · SelfieLessActs' && "+listShows(20))
	for _, p := range []string{"clipboard-read", "clipboard-write"} {
		callBrowser(v, cdpbrowser.SetPermission, cdpbrowser.SetPermissionParams{
			Permission: &cdpbrowser.PermissionDescriptor{Name: p},
			Setting:    cdpbrowser.PermissionSettingGranted,
		})
	}
	v.do("share the link", chromedp.Click(chromedp.CSS("#photo-actions .quiet")))
	v.waitFor("copied",
		"document.querySelector('#toast').textContent === 'Link copied.' && navigator.clipboard.readText().then(s => s === location.href)")
	v.do("close", chromedp.Click(chromedp.CSS("#photo .close")))
	v.waitFor("the newest", "location.pathname === '/' && !document.querySelector('#photo').open")
	v.do("open a link to a deleted act", chromedp.Navigate(base+"/acts/99"))
	v.waitFor("message shown", "document.querySelector('#photo-by').textContent === 'Photo not found'")
	v.screenshot("act-gone")
	v.do("continue", chromedp.Click(chromedp.CSS("#photo-actions a")))
	v.waitFor("the newest again", "location.pathname === '/' && !document.querySelector('#photo').open && "+listShows(20))
	evaluate[bool](v, "(location.hash = '#/c/removed%20one', true)")
	v.waitFor("a category that is gone", "document.querySelector('#empty-text').textContent === 'The category “removed one” no longer exists.' && !document.querySelector('#empty').hidden")
	v.screenshot("category-gone")
	v.do("continue", chromedp.Click(chromedp.CSS("#empty-action")))
	v.waitFor("the newest at last", "location.hash === '' && "+listShows(20))
	v.expectNoScriptErrors()
}

// TestPageDistinguishesSimilarNames checks that names that differ only in whitespace or case are
// shown distinctly, that typing one creates no new category, and that text direction follows the
// script.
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
	v := openTab(t, ctx, "similar-names", 1000, 800, false)
	v.do("open", chromedp.Navigate(base))
	v.waitFor("listed", listShows(4)+" && document.querySelectorAll('#categories li').length === 6")
	if got := evaluate[string](v, "[...document.querySelectorAll('#categories a')].map(a => a.textContent).join('|')"); got != "Newest|Tea time|Tea time␣|tea time|שכנים|green" {
		t.Errorf("categories = %s", got)
	}
	if got := evaluate[string](v, "getComputedStyle(document.querySelector('[data-act=\"3\"] .caption')).direction"); got != "rtl" {
		t.Errorf("direction of Hebrew text = %s, want rtl", got)
	}
	for i, caption := range []string{"one", "two", "three"} {
		v.do("a category", chromedp.Click(chromedp.CSS(fmt.Sprintf("#categories li:nth-child(%d) a", 2+i))))
		v.waitFor(caption, listShows(1)+fmt.Sprintf(" && document.querySelector('#acts .caption').textContent === %s", toJSON(caption)))
	}
	if got := evaluate[[]string](v, "import('/assets/categories.js').then(({ resolveCategory }) => ['Tea  Time', 'Tea time ', ' GREEN', 'new'].map(resolveCategory))"); fmt.Sprintf("%q", got) != `["tea time" "Tea time " "green" "new"]` {
		t.Errorf("typed names resolve to %q", got)
	}
	v.expectNoScriptErrors()
}

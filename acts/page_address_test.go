package acts

import (
	"fmt"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"
)

// TestPageAddresses: "Back" leads to what was there, as it was; a link to an act shows it; what is
// gone says so, with a way on.
func TestPageAddresses(t *testing.T) {
	ctx := browser(t)
	base := service(t, t.TempDir()).URL
	settled(t, base)
	fill(t, base, 1, 30)
	v := visit(t, ctx, "addresses", 390, 844, false)
	v.do("open", chromedp.Navigate(base))
	v.until("listed", onPage(20))
	v.do("older ones", chromedp.Click(chromedp.CSS("#more")))
	v.until("listed too", onPage(30))
	v.do("look at one below", chromedp.Click(chromedp.CSS("#acts li:nth-child(25) .shot")))
	v.until("it is shown", "document.querySelector('#photo').open && location.pathname === '/acts/6'")
	top := value[int](v, "Math.round(scrollY)")
	v.do("its category", chromedp.Click(chromedp.CSS("#photo-meta a")))
	v.until("listed from the top", "location.hash === '#/c/green' && !document.querySelector('#photo').open && scrollY === 0 && "+onPage(20))
	v.until("back to the act, over its list", "(history.back(), true)")
	v.until("it is shown again", "document.querySelector('#photo').open && location.pathname === '/acts/6' && "+onPage(30))
	v.do("close", chromedp.Click(chromedp.CSS("#photo .close")))
	v.until("where it was", fmt.Sprintf("location.pathname === '/' && !document.querySelector('#photo').open && Math.abs(scrollY - %d) < 2 && %s", top, onPage(30)))
	if top < 1000 {
		t.Errorf("the list was left at %d pixels", top)
	}

	v.do("a link to an act", chromedp.Navigate(base+"/acts/3"))
	v.until("it is shown, over the newest", "document.querySelector('#photo').open && document.querySelector('#photo-caption').textContent === 'helped' && document.title === 'helped · SelfieLessActs' && "+onPage(20))
	for _, p := range []string{"clipboard-read", "clipboard-write"} {
		command(v, cdpbrowser.SetPermission, cdpbrowser.SetPermissionParams{Permission: &cdpbrowser.PermissionDescriptor{Name: p}, Setting: cdpbrowser.PermissionSettingGranted})
	}
	v.do("share the link", chromedp.Click(chromedp.CSS("#photo-does .quiet")))
	v.until("copied", "document.querySelector('#toast').textContent === 'Link copied.' && navigator.clipboard.readText().then(s => s === location.href)")
	v.do("close", chromedp.Click(chromedp.CSS("#photo .close")))
	v.until("the newest", "location.pathname === '/' && !document.querySelector('#photo').open")
	v.do("a link to one that is gone", chromedp.Navigate(base+"/acts/99"))
	v.until("told", "document.querySelector('#photo-by').textContent === 'Photo not found'")
	v.picture("act-gone")
	v.do("on", chromedp.Click(chromedp.CSS("#photo-does a")))
	v.until("the newest again", "location.pathname === '/' && !document.querySelector('#photo').open && "+onPage(20))
	value[bool](v, "(location.hash = '#/c/removed%20one', true)")
	v.until("a category that is gone", "document.querySelector('#empty-text').textContent === 'The category “removed one” no longer exists.' && !document.querySelector('#empty').hidden")
	v.picture("category-gone")
	v.do("on", chromedp.Click(chromedp.CSS("#empty-do")))
	v.until("the newest at last", "location.hash === '' && "+onPage(20))
	v.clean()
}

// TestPageTellsNamesApart that differ by a blank or a capital, and makes no new ones; texts run
// as their letters do.
func TestPageTellsNamesApart(t *testing.T) {
	ctx := browser(t)
	s := opened(t, Config{Data: t.TempDir()})
	base := serving(t, s).URL
	settled(t, base)
	for i, name := range []string{"Tea time", "Tea time ", "tea time", "שכנים"} {
		if err := s.store.addCategory(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		if status, answer, _ := ask(t, base, "POST", "/api/v1/acts", anAct(i, map[string]any{"categoryName": name, "caption": []string{"one", "two", "three", "עזרו לי"}[i]})); status != 201 {
			t.Fatal(answer)
		}
	}
	v := visit(t, ctx, "apart", 1000, 800, false)
	v.do("open", chromedp.Navigate(base))
	v.until("listed", onPage(4)+" && document.querySelectorAll('#categories li').length === 6")
	if got := value[string](v, "[...document.querySelectorAll('#categories a')].map(a => a.textContent).join('|')"); got != "Newest|green|tea time|Tea time|Tea time␣|שכנים" {
		t.Errorf("the categories read %s", got)
	}
	if got := value[string](v, "getComputedStyle(document.querySelector('[data-act=\"3\"] .caption')).direction"); got != "rtl" {
		t.Errorf("Hebrew runs %s", got)
	}
	for i, caption := range []string{"three", "one", "two"} {
		v.do("a category", chromedp.Click(chromedp.CSS(fmt.Sprintf("#categories li:nth-child(%d) a", 3+i))))
		v.until(caption, onPage(1)+fmt.Sprintf(" && document.querySelector('#acts .caption').textContent === %s", quoted(caption)))
	}
	if got := value[[]string](v, "import('/assets/categories.js').then(({ meant }) => ['Tea  Time', 'Tea time ', ' GREEN', 'new'].map(meant))"); fmt.Sprintf("%q", got) != `["tea time" "Tea time " "green" "new"]` {
		t.Errorf("what is typed means %q", got)
	}
	v.clean()
}

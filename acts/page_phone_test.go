package acts

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

func TestPageOnDensePhone(t *testing.T) {
	ctx := startBrowser(t)
	base := startService(t, t.TempDir()).URL
	seedSampleData(t, base, jpegFile(t))
	v := openTab(t, ctx, "dense", 390, 844, false)
	v.do("open", chromedp.EmulateViewport(390, 844, chromedp.EmulateScale(3)), chromedp.Navigate(base))
	v.waitFor("a photo with enough pixels", "document.querySelector('#acts img')?.currentSrc.endsWith('?w=1280')")
	for button, title := range map[string]string{"#account-open": "Sign in", "#account-new": "Sign up"} {
		v.waitFor(title+" is not cut off",
			"(b => b.textContent === '"+title+"' && b.scrollWidth <= b.clientWidth)(document.querySelector('"+button+"'))")
		v.do(title, chromedp.Click(chromedp.CSS(button)))
		v.waitFor(title, "document.querySelector('#account').open && document.querySelector('#account-title').textContent === '"+title+"'")
		v.do("close", chromedp.Click(chromedp.CSS("#account .close")))
	}
	v.do("open the form in a category", chromedp.Click(chromedp.CSS("#categories li:nth-child(2) a")),
		chromedp.Click(chromedp.CSS("#post-open")))
	v.waitFor("go back", "(history.back(), true)")
	v.waitFor("the form has closed", "location.hash === '' && !document.querySelector('#post').open")
	v.expectNoScriptErrors()
}

func TestUnknownPathIsAPageOnlyForBrowsers(t *testing.T) {
	base := startService(t, t.TempDir()).URL
	for _, c := range []struct{ path, accept, want string }{
		{"/nothing", "text/html,*/*", "text/html"},
		{"/nothing", "*/*", "application/json"},
		{"/api/v1/nothing", "text/html,*/*", "application/json"},
	} {
		resp, _ := getWithHeader(t, base+c.path, "Accept", c.accept)
		if got := resp.Header.Get("Content-Type"); resp.StatusCode != 404 || !strings.HasPrefix(got, c.want) {
			t.Errorf("%s with Accept %s: %d %s, want 404 %s", c.path, c.accept, resp.StatusCode, got, c.want)
		}
	}
}

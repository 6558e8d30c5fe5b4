package acts

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// TestPageFirstVisit shares a photo on an empty service, on a phone and a desktop, creating the
// category and the account along the way. It then views, votes for, edits and deletes the act.
func TestPageFirstVisit(t *testing.T) {
	ctx := startBrowser(t)
	file := jpegFile(t)
	for name, size := range map[string][2]int64{"phone": {390, 844}, "desktop": {1366, 768}} {
		t.Run(name, func(t *testing.T) {
			s := newTestService(t, Config{Data: t.TempDir(), Accounts: name == "desktop", Strict: name == "desktop"})
			base := startServer(t, s).URL
			v := openTab(t, ctx, name, size[0], size[1], name == "phone")
			v.do("open", chromedp.Navigate(base))
			v.waitFor("empty",
				"document.querySelector('#empty-title').textContent === 'Be the first' && !document.querySelector('#empty').hidden")
			v.screenshot("empty")
			v.fillShareDialog(file, "Carried the shopping up five floors")
			v.do("without a category", chromedp.Click(chromedp.CSS("#post-send")))
			v.waitFor("category name requested", "document.querySelector('#post-error').textContent.startsWith('Enter a name for the new category') && document.activeElement.id === 'category-new'")
			v.screenshot("share")
			v.do("name it", chromedp.SendKeys(chromedp.CSS("#category-new"), "Neighbours"), chromedp.Click(chromedp.CSS("#post-send")))
			v.waitFor("asked to sign in", "document.querySelector('#account').open")
			v.screenshot("sign-up")
			v.submitSignUp("ann")
			v.waitFor("listed with its thumbnail",
				"!document.querySelector('#post').open && document.querySelector('#acts img')?.naturalWidth === 640")
			v.screenshot("feed")
			list, err := s.store.newestActs(t.Context(), "Neighbours", 0, 10)
			if err != nil || len(list) != 1 || list[0].Username != "ann" || list[0].Photo.Type != "image/jpeg" ||
				list[0].Photo.Size > 1<<20 {
				t.Fatalf("stored %+v, %v", list, err)
			}
			v.exerciseOwnAct(list[0].ID)
			if wide := evaluate[int](v, "document.documentElement.scrollWidth - document.documentElement.clientWidth"); wide > 0 {
				t.Errorf("the page overflows horizontally by %d pixels", wide)
			}
			v.do("delete it", chromedp.Click(chromedp.CSS("#acts .shot")), chromedp.Click(chromedp.CSS("#photo .remove")))
			v.waitFor("confirmation shown", "document.querySelector('#confirm').open")
			v.do("yes", chromedp.Click(chromedp.CSS("#confirm-yes")))
			v.waitFor("gone", "document.querySelector('#empty-title').textContent === 'Be the first' && !document.querySelector('#empty').hidden && !document.querySelector('#photo').open && location.pathname === '/'")
			if n, err := s.store.countActs(t.Context()); n != 0 || err != nil {
				t.Errorf("%d acts are left, %v", n, err)
			}
			v.expectNoScriptErrors()
		})
	}
}

// exerciseOwnAct views, votes for and edits the user's own act.
func (bt *browserTab) exerciseOwnAct(id int64) {
	bt.t.Helper()
	upvotes := func(n int) string {
		return fmt.Sprintf("document.querySelector('#acts .vote').textContent === '%[1]d' && fetch('/api/v1/feed/%[2]d').then(r => r.json()).then(a => a.upvotes === %[1]d && a.voted === (%[1]d === 1))", n, id)
	}
	bt.do("vote", chromedp.Click(chromedp.CSS("#acts .vote")))
	bt.waitFor("counted once", upvotes(1))
	bt.do("open the photo", chromedp.Click(chromedp.CSS("#acts .shot")))
	bt.waitFor("full size, at its own URL", fmt.Sprintf("document.querySelector('#photo').open && document.querySelector('#photo-image').naturalWidth === 1600 && location.pathname === '/acts/%d'", id))
	bt.screenshot("photo")
	bt.do("withdraw the vote", chromedp.Click(chromedp.CSS("#photo .vote")))
	bt.waitFor("withdrawn, in the list too", upvotes(0))
	bt.do("edit", chromedp.Click(chromedp.CSS("#photo-actions .edit")), chromedp.SendKeys(chromedp.CSS("#edit-caption"), ", twice"),
		chromedp.Click(chromedp.CSS("#edit-form [type=submit]")))
	bt.waitFor("saved", fmt.Sprintf("document.querySelector('#acts .caption').textContent === 'Carried the shopping up five floors, twice' && document.querySelector('#photo-caption').textContent.endsWith('twice') && fetch('/api/v1/feed/%d').then(r => r.json()).then(a => a.caption.endsWith('twice'))", id))
	bt.do("close", chromedp.KeyEvent("\u001b"))
	bt.waitFor("closed, and the focus is back",
		"!document.querySelector('#photo').open && document.activeElement.classList.contains('shot') && location.pathname === '/'")
}

func TestPageSHA1MatchesBrowser(t *testing.T) {
	v := openTab(t, startBrowser(t), "hash", 400, 400, false)
	v.do("open", chromedp.Navigate(startService(t, t.TempDir()).URL))
	for _, text := range []string{
		"", "abc", "ünïcödé ☺", strings.Repeat("a", 55), strings.Repeat("a", 56), strings.Repeat("a", 64), strings.Repeat("long ", 1000),
	} {
		equal := evaluate[bool](v, fmt.Sprintf(`(async () => {
			const { sha1 } = await import("/assets/sha1.js");
			const real = await crypto.subtle.digest("SHA-1", new TextEncoder().encode(%[1]s));
			return sha1(%[1]s) === [...new Uint8Array(real)].map((b) => b.toString(16).padStart(2, "0")).join("");
		})()`, toJSON(text)))
		if !equal {
			t.Errorf("the hash of %.20q (%d bytes) is wrong", text, len(text))
		}
	}
}

package acts

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// press presses a key and waits for expression to become true.
func (bt *browserTab) press(key, what, expression string) {
	bt.t.Helper()
	bt.do("press for: "+what, chromedp.KeyEvent(key))
	bt.waitFor(what, expression)
}

// tabTo presses Tab until an element has the focus, and checks that the focus is visible.
func (bt *browserTab) tabTo(selector string) {
	bt.t.Helper()
	for range 40 {
		if evaluate[bool](bt, fmt.Sprintf("document.activeElement?.matches(%s)", toJSON(selector))) {
			if !evaluate[bool](bt, "(e => getComputedStyle(e).outlineStyle !== 'none')(document.activeElement.classList.contains('file') ? document.activeElement.labels[0] : document.activeElement)") {
				bt.t.Errorf("the focus on %s is not visible", selector)
			}
			return
		}
		bt.do("press Tab", chromedp.KeyEvent(kb.Tab))
	}
	bt.t.Fatalf("Tab does not reach %s; the focus is on %s",
		selector, evaluate[string](bt, "document.activeElement?.outerHTML.slice(0, 200)"))
}

func (bt *browserTab) typeText(text string) {
	bt.t.Helper()
	callBrowser(bt, input.InsertText, input.InsertTextParams{Text: text})
}

const focusMatches = "document.activeElement.matches"

// TestPageWorksWithKeyboardOnly signs up, shares in a new category, views, votes and deletes, and
// checks that the focus is never lost.
func TestPageWorksWithKeyboardOnly(t *testing.T) {
	ctx := startBrowser(t)
	s := newTestService(t, Config{Data: t.TempDir()})
	v := openTab(t, ctx, "no-pointer", 1000, 800, false)
	v.do("open", chromedp.Navigate(startServer(t, s).URL))
	v.waitFor("empty", listShows(0))

	v.press(kb.Tab, "the first stop is the skip link", focusMatches+"('.skip')")
	v.press(kb.Enter, "to the photos", focusMatches+"('#feed')")
	v.tabTo("#account-new")
	v.press(" ", "sign up", "document.querySelector('#account').open")
	v.tabTo("#username")
	v.typeText("kay")
	v.tabTo("#password")
	v.typeText("correct horse")
	v.press(kb.Enter, "signed up, focus restored", "!document.querySelector('#account').open && "+focusMatches+"('#account-open')")

	v.tabTo("#post-open")
	v.press(kb.Enter, "the dialog opens", "document.querySelector('#post').open")
	for _, stop := range []string{"#file", "#camera", "#caption", "#category-new", "#post-send"} {
		v.tabTo(stop)
	}
	v.press(kb.Enter, "a missing photo focuses the file input",
		focusMatches+"('#file') && document.querySelector('#post-error').textContent !== ''")
	v.do("choose a photo", chromedp.SetUploadFiles(chromedp.CSS("#file"), []string{jpegFile(t)}))
	v.waitFor("preview", previewShown)
	v.waitFor("the focus is still on a visible element",
		"document.querySelector('#post').contains(document.activeElement) && document.activeElement.checkVisibility()")
	v.tabTo("#caption")
	v.typeText("held the door")
	v.tabTo("#category-new")
	v.typeText("Neighbours")
	v.press(kb.Enter, "shared, focus restored", "!document.querySelector('#post').open && document.querySelectorAll('#acts [data-act]').length === 1 && "+focusMatches+"('#post-open')")

	v.tabTo("#categories li:last-child a")
	v.press(kb.Enter, "its category, the focus stays",
		"document.querySelector('#title').textContent === 'Neighbours' && "+listShows(1)+" && "+focusMatches+"('#categories [aria-current]')")
	v.tabTo("#acts .shot")
	v.press(kb.Enter, "photo opened", "document.querySelector('#photo').open")
	v.press(kb.Escape, "closed, focus restored", "!document.querySelector('#photo').open && "+focusMatches+"('.shot')")
	v.tabTo("#acts .vote")
	v.press(" ", "voted, the focus stays", "document.querySelector('#acts .vote').textContent === '1' && "+focusMatches+"('.vote')")
	v.tabTo("#acts .shot")
	v.press(kb.Enter, "photo opened again", "document.querySelector('#photo').open")
	v.tabTo("#photo .remove")
	v.press(kb.Enter, "confirmation opens with Cancel focused",
		"document.querySelector('#confirm').open && "+focusMatches+"('#confirm-no')")
	v.press(kb.Escape, "kept", "!document.querySelector('#confirm').open && "+focusMatches+"('.remove')")
	v.press(kb.Enter, "confirmation opens again", "document.querySelector('#confirm').open")
	v.tabTo("#confirm-yes")
	v.press(kb.Enter, "deleted",
		"!document.querySelector('#photo').open && !document.querySelector('#empty').hidden && "+focusMatches+"('#feed')")
	if n, err := s.store.countActs(t.Context()); n != 0 || err != nil {
		t.Errorf("%d acts are left, %v", n, err)
	}
	v.expectNoScriptErrors()
}

// TestPageDeletesTheAccount checks that the account is deleted only after confirmation, and that
// its acts remain.
func TestPageDeletesTheAccount(t *testing.T) {
	ctx := startBrowser(t)
	s := newTestService(t, Config{Data: t.TempDir()})
	base := startServer(t, s).URL
	seedUserAndCategory(t, base)
	v := openTab(t, ctx, "account", 1000, 800, false)
	v.do("open", chromedp.Navigate(base))
	v.waitFor("open", listShows(0))
	v.signUp("eve")
	if status, response, _ := doRequest(t, base, "POST", "/api/v1/acts", actJSON(1, map[string]any{"username": "eve"})); status != 201 {
		t.Fatal(response)
	}
	const users = "fetch('/api/v1/users').then(r => r.json()).then(a => a.join())"
	v.do("cancel", chromedp.Click(chromedp.CSS("#account-open")), chromedp.Click(chromedp.CSS("#account-remove")),
		chromedp.Click(chromedp.CSS("#confirm-no")))
	v.waitFor("kept", "!document.querySelector('#confirm').open && document.querySelector('#account').open && document.querySelector('#me').textContent === 'eve'")
	if got := evaluate[string](v, users); got != "ann,eve" {
		t.Errorf("users: %s", got)
	}
	v.do("confirm", chromedp.Click(chromedp.CSS("#account-remove")), chromedp.Click(chromedp.CSS("#confirm-other")))
	v.waitFor("message shown", "document.querySelector('#toast').textContent === 'Your account has been deleted.' && document.querySelector('#account-open').textContent === 'Sign in' && !document.querySelector('#account').open")
	if got := evaluate[string](v, users); got != "ann" {
		t.Errorf("users: %s", got)
	}
	v.do("reload", chromedp.Reload())
	v.waitFor("still signed out, and the act remains", "document.querySelectorAll('#acts [data-act]').length === 1 && document.querySelector('#account-open').textContent === 'Sign in' && !document.querySelector('#acts .remove')")
	v.expectNoScriptErrors()
}

// TestPageRemovesACategory checks that a category is deleted only after confirmation, and that the
// page then shows the newest acts.
func TestPageRemovesACategory(t *testing.T) {
	v, s := openSignedInTab(t, "category")
	const name = "red / 100% 🍓?#"
	if err := s.store.addCategory(t.Context(), name); err != nil {
		t.Fatal(err)
	}
	v.do("reload", chromedp.Reload())
	v.waitFor("listed", "document.querySelectorAll('#categories li').length === 3")
	v.do("remove", chromedp.Click(chromedp.CSS("#categories li:last-child a")), chromedp.Click(chromedp.CSS("#category-remove")))
	v.waitFor("confirmation shown", "document.querySelector('#confirm-title').textContent === 'Delete “"+name+"”?'")
	v.do("no", chromedp.Click(chromedp.CSS("#confirm-no")))
	v.waitFor("kept",
		"!document.querySelector('#confirm').open && fetch('/api/v1/categories').then(r => r.json()).then(o => Object.keys(o).length === 2)")
	v.do("yes", chromedp.Click(chromedp.CSS("#category-remove")), chromedp.Click(chromedp.CSS("#confirm-yes")))
	v.waitFor("removed", "location.hash === '' && document.querySelectorAll('#categories li').length === 2 && fetch('/api/v1/categories').then(r => r.json()).then(o => Object.keys(o).join() === 'green')")
	v.expectNoScriptErrors()
}

package acts

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

// TestPageExplainsUnsupportedFiles checks that each kind of file gets its own message before
// anything is uploaded.
func TestPageExplainsUnsupportedFiles(t *testing.T) {
	v, _ := openSignedInTab(t, "files")
	photo, err := os.ReadFile(jpegFile(t))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	v.do("open the dialog", chromedp.Click(chromedp.CSS("#post-open")))
	for _, c := range []struct {
		name, wantText string
		body           []byte
	}{
		{"empty.jpg", "This file is empty.", nil},
		{"scan.jpg", "This is a PDF", []byte("%PDF-1.7\n")},
		{"scan.tiff", "This is a TIFF", []byte("II*\x00\x08\x00\x00\x00")},
		{"IMG_0001.HEIC", "This is a HEIC photo", []byte("\x00\x00\x00\x18ftypheic\x00\x00\x00\x00mif1heic")},
		{"IMG_0002.mov", "This is a video.", []byte("\x00\x00\x00\x14ftypqt  \x00\x00\x00\x00qt  ")},
		{"half.jpg", "This photo is damaged.", photo[:len(photo)/2]},
		{"mixed.jpg", "This photo is damaged.", append([]byte("\xff\xd8\xff\xe0"), bytes.Repeat([]byte("no photo"), 100)...)},
		{"letter.jpg", "This file isn’t a supported photo", []byte("Dear neighbour")},
	} {
		path := filepath.Join(dir, c.name)
		if err := os.WriteFile(path, c.body, 0o600); err != nil {
			t.Fatal(err)
		}
		v.do(c.name, chromedp.SetUploadFiles(chromedp.CSS("#file"), []string{path}))
		v.waitFor(c.name, "document.querySelector('#post-error').textContent.startsWith("+toJSON(c.wantText)+") && document.querySelector('#preview').hidden")
	}
	v.screenshot("no-photo")
	v.expectNoScriptErrors()
}

// TestPageKeepsADraft checks that the draft has the most recently chosen photo even if an earlier
// one takes longer to read, that leaving asks for confirmation, and that a reload loses nothing.
func TestPageKeepsADraft(t *testing.T) {
	v, s := openSignedInTab(t, "draft")
	dialogs := make(chan string, 10)
	err := chromedp.Listen(v.ctx, func(e any) {
		if x, ok := e.(*page.EventJavascriptDialogOpening); ok {
			dialogs <- string(x.Type)
			go chromedp.Call(v.ctx, page.HandleJavaScriptDialog, page.HandleJavaScriptDialogParams{Accept: true})
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	v.do("open the dialog", chromedp.Click(chromedp.CSS("#post-open")))
	evaluate[bool](v, `import("/assets/post.js").then(async ({ loadPhoto }) => {
		const picture = async (colour) => {
			const c = new OffscreenCanvas(40, 30);
			const x = c.getContext("2d");
			x.fillStyle = colour;
			x.fillRect(0, 0, 40, 30);
			return c.convertToBlob();
		};
		const [red, blue] = [await picture("red"), await picture("blue")];
		const bytes = await red.arrayBuffer();
		let finishRead;
		red.arrayBuffer = () => new Promise((done) => { finishRead = () => done(bytes); });
		const first = loadPhoto(red);
		window.indicatorShown = document.querySelector("#reading").checkVisibility();
		await loadPhoto(blue);
		finishRead();
		await first;
		return true;
	})`)
	if !evaluate[bool](v, "indicatorShown && !document.querySelector('#reading').checkVisibility()") {
		t.Error("the loading indicator was not shown while reading, or is still shown")
	}
	const blue = `document.querySelector("#preview").decode().then(() => {
		const c = new OffscreenCanvas(1, 1).getContext("2d");
		c.drawImage(document.querySelector("#preview"), 0, 0);
		const [r, , b] = c.getImageData(0, 0, 1, 1).data;
		return r < 20 && b > 230;
	})`
	v.waitFor("the last chosen photo is shown", blue)
	v.do("write", chromedp.SendKeys(chromedp.CSS("#caption"), "held the door"), chromedp.Click(chromedp.CSS("#post .close")))
	v.waitFor("confirmation shown", "document.querySelector('#confirm-title').textContent === 'Leave without sharing?'")
	v.screenshot("leave")
	v.do("keep editing", chromedp.Click(chromedp.CSS("#confirm-no")))
	v.waitFor("the confirmation is closed", "!document.querySelector('#confirm').open")
	v.do("leave again, from the form that stayed open", chromedp.Click(chromedp.CSS("#post .close")))
	v.waitFor("confirmation shown again", "document.querySelector('#confirm').open && document.querySelector('#post').open")
	v.do("save the draft", chromedp.Click(chromedp.CSS("#confirm-other")))
	v.waitFor("closed", "!document.querySelector('#post').open")
	v.do("reopen", chromedp.Click(chromedp.CSS("#post-open")))
	v.waitFor("still there", "document.querySelector('#caption').value === 'held the door' && "+blue)
	v.do("reload", chromedp.Reload())
	if kind := <-dialogs; kind != "beforeunload" {
		t.Errorf("dialog type = %s, want beforeunload", kind)
	}
	v.waitFor("open again, as it was",
		"document.querySelector('#post').open && document.querySelector('#caption').value === 'held the door' && "+blue)
	// Simulate a reload before the next frame, which is when the dialog fires its close event.
	evaluate[bool](v, `addEventListener("close", (e) => e.stopPropagation(), true), true`)
	v.do("share", chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("shared", listShows(1)+" && !document.querySelector('#post').open")
	if list, err := s.store.newestActs(t.Context(), "green", 0, 10); err != nil || len(list) != 1 || list[0].Caption != "held the door" {
		t.Errorf("stored %+v, %v", list, err)
	}
	v.do("reload", chromedp.Reload())
	v.waitFor("the draft is cleared",
		listShows(1)+" && !document.querySelector('#post').open && document.querySelector('#caption').value === ''")
	if len(dialogs) > 0 {
		t.Errorf("unexpected dialog: %s", <-dialogs)
	}
	v.expectNoScriptErrors()
}

// TestPageSignsIn checks that only the right password is accepted, and that the page says how long
// to wait after too many attempts.
func TestPageSignsIn(t *testing.T) {
	ctx := startBrowser(t)
	s := newTestService(t, Config{Data: t.TempDir()})
	base := startServer(t, s).URL
	seedUserAndCategory(t, base)
	v := openTab(t, ctx, "sign-in", 390, 844, false)
	v.do("open", chromedp.Navigate(base))
	v.signUp("eve")
	v.do("sign out", chromedp.Click(chromedp.CSS("#account-open")), chromedp.Click(chromedp.CSS("#account-sign-out")))
	v.waitFor("signed out", "document.querySelector('#account-open').textContent === 'Sign in' && fetch('/api/v1/sessions').then(r => r.json()).then(s => s.username === undefined)")
	try := func(name, password string) {
		v.do("try", chromedp.SetValue(chromedp.CSS("#username"), name), chromedp.SetValue(chromedp.CSS("#password"), password),
			chromedp.Click(chromedp.CSS("#account-send")))
	}
	wantText := func(text string) {
		v.waitFor(text, "document.querySelector('#account-error').textContent.startsWith("+toJSON(text)+")")
	}
	v.do("sign in", chromedp.Click(chromedp.CSS("#account-open")))
	try("eve", "wrong horse")
	wantText("Incorrect username or password.")
	v.do("switch to sign-up", chromedp.Click(chromedp.CSS("#account-switch")))
	try("pat", "x")
	wantText("Choose a password with at least 8 characters.")
	try("ann", "correct horse")
	wantText("The name ann is taken.")
	v.do("switch to sign-in", chromedp.Click(chromedp.CSS("#account-switch")))
	try("eve", "correct horse")
	v.waitFor("signed in", "document.querySelector('#account-open').textContent === 'eve' && !document.querySelector('#account').open")
	v.do("sign out", chromedp.Click(chromedp.CSS("#account-open")), chromedp.Click(chromedp.CSS("#account-sign-out")))
	v.waitFor("signed out again", "document.querySelector('#account-open').textContent === 'Sign in'")
	guess := `{"username":"ann","password":"` + strings.Repeat("0", 40) + `"}`
	for status := 0; status != 429; {
		if status, _, _ = doRequest(t, base, "POST", "/api/v1/sessions", guess); status != 403 && status != 429 {
			t.Fatal(status)
		}
	}
	v.do("sign in", chromedp.Click(chromedp.CSS("#account-open")))
	try("ann", "correct horse")
	wantText("Too many attempts. Please wait")
	v.screenshot("too-many")
	v.expectNoScriptErrors()
}

package acts

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
)

// openSignedInTab returns a tab with a signed-in user, on a service with the category green and no
// acts.
func openSignedInTab(t *testing.T, name string) (*browserTab, *Service) {
	t.Helper()
	ctx := startBrowser(t)
	s := newTestService(t, Config{Data: t.TempDir()})
	base := startServer(t, s).URL
	seedUserAndCategory(t, base)
	v := openTab(t, ctx, name, 1000, 800, false)
	v.do("open", chromedp.Navigate(base))
	v.waitFor("open", listShows(0)+" && document.querySelectorAll('#categories li').length === 2")
	v.signUp("eve")
	return v, s
}

const previewShown = "document.querySelector('#post').open && !document.querySelector('#preview').hidden && document.querySelector('#preview').naturalWidth === 1600"

// submitShare submits the share dialog and waits for the act to appear in the feed.
func (bt *browserTab) submitShare(caption string) {
	bt.t.Helper()
	bt.do("write and share", chromedp.SendKeys(chromedp.CSS("#caption"), caption), chromedp.Click(chromedp.CSS("#post-send")))
	bt.waitFor("shared", sharedAs(caption))
}

// sharedAs returns an expression that is true when the first act has this caption and its
// thumbnail.
func sharedAs(caption string) string {
	return fmt.Sprintf("!document.querySelector('#post').open && document.querySelector('#acts .caption')?.textContent === %s && document.querySelector('#acts img').naturalWidth === 640", toJSON(caption))
}

// dropFile drags a file onto the page and drops it at x, y.
func (bt *browserTab) dropFile(file string, x, y float64) {
	bt.t.Helper()
	data := &input.DragData{Items: []*input.DragDataItem{}, Files: []string{file}, DragOperationsMask: 1}
	for _, kind := range []string{"dragEnter", "dragOver", "drop"} {
		callBrowser(bt, input.DispatchDragEvent,
			input.DispatchDragEventParams{Type: input.DispatchDragEventType(kind), X: x, Y: y, Data: data})
	}
}

// TestPageAcceptsDroppedPhotos drops a photo on the dialog, and on the page without the dialog.
func TestPageAcceptsDroppedPhotos(t *testing.T) {
	v, s := openSignedInTab(t, "drop")
	file := jpegFile(t)
	v.do("open the dialog", chromedp.Click(chromedp.CSS("#post-open")))
	at := evaluate[[]float64](v, "(b => [b.x + b.width / 2, b.y + b.height / 2])(document.querySelector('#drop').getBoundingClientRect())")
	v.dropFile(file, at[0], at[1])
	v.waitFor("preview", previewShown)
	v.submitShare("dropped on the dialog")
	v.dropFile(file, 500, 500)
	v.waitFor("the dialog opens with it", previewShown)
	v.submitShare("dropped on the page")
	if n, err := s.store.countActs(t.Context()); n != 2 || err != nil {
		t.Errorf("act count = %d, %v; want 2", n, err)
	}
	v.expectNoScriptErrors()
}

// TestPageAcceptsPastedPhotos uses the real clipboard. A user who is not signed in is asked to sign
// up on submit, without losing the draft.
func TestPageAcceptsPastedPhotos(t *testing.T) {
	v, s := openSignedInTab(t, "paste")
	v.do("sign out", chromedp.Click(chromedp.CSS("#account-open")), chromedp.Click(chromedp.CSS("#account-sign-out")))
	v.waitFor("signed out", "document.querySelector('#account-open').textContent === 'Sign in'")
	for _, p := range []string{"clipboard-read", "clipboard-write"} {
		callBrowser(v, cdpbrowser.SetPermission, cdpbrowser.SetPermissionParams{
			Permission: &cdpbrowser.PermissionDescriptor{Name: p},
			Setting:    cdpbrowser.PermissionSettingGranted,
		})
	}
	evaluate[bool](v, `(async () => {
		const c = new OffscreenCanvas(2400, 1800);
		c.getContext("2d").fillRect(100, 100, 900, 900);
		await navigator.clipboard.write([new ClipboardItem({ "image/png": await c.convertToBlob() })]);
		return true;
	})()`)
	callBrowser(v, input.DispatchKeyEvent, input.DispatchKeyEventParams{
		Type:                  "keyDown",
		Key:                   "v",
		Code:                  "KeyV",
		WindowsVirtualKeyCode: 86,
		Modifiers:             2,
		Commands:              []string{"paste"},
	})
	v.waitFor("preview", previewShown)
	v.do("share", chromedp.SendKeys(chromedp.CSS("#caption"), "pasted"), chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("asked to sign in", "document.querySelector('#account').open")
	v.submitSignUp("pat")
	v.waitFor("shared", sharedAs("pasted"))
	if list, err := s.store.newestActs(t.Context(), "green", 0, 10); err != nil || len(list) != 1 || list[0].Username != "pat" ||
		list[0].Photo.Type != "image/jpeg" {
		t.Errorf("stored %+v, %v", list, err)
	}
	v.expectNoScriptErrors()
}

// TestPageAcceptsCameraPhotos checks that one button opens a phone's camera and the other its file
// picker.
func TestPageAcceptsCameraPhotos(t *testing.T) {
	v, _ := openSignedInTab(t, "camera")
	callBrowser(v, page.SetInterceptFileChooserDialog, page.SetInterceptFileChooserDialogParams{Enabled: true})
	v.do("open the dialog", chromedp.Click(chromedp.CSS("#post-open")))
	evaluate[bool](v, "(window.clicked = [], addEventListener('click', (e) => { if (e.target.type === 'file') clicked.push([e.target.id, e.target.accept, e.target.getAttribute('capture')].join()) }, true), true)")
	for n, label := range []string{"camera", "file"} {
		v.do(label, chromedp.Click(chromedp.CSS("label[for="+label+"]")))
		v.waitFor("file input clicked", fmt.Sprintf("clicked.length === %d", n+1))
	}
	if got := evaluate[[]string](v, "clicked"); !slices.Equal(got, []string{"camera,image/*,environment", "file,image/*,"}) {
		t.Errorf("file inputs = %q", got)
	}
	v.do("take it", chromedp.SetUploadFiles(chromedp.CSS("#camera"), []string{jpegFile(t)}))
	v.waitFor("preview", previewShown)
	v.submitShare("taken")
	v.expectNoScriptErrors()
}

// TestPageShowsUploadProgress checks that the progress bar is visible and advances on a slow
// connection.
func TestPageShowsUploadProgress(t *testing.T) {
	v, _ := openSignedInTab(t, "progress")
	callBrowser(v, network.EmulateNetworkConditionsByRule, network.EmulateNetworkConditionsByRuleParams{MatchedNetworkConditions: []*network.Conditions{{URLPattern: "", DownloadThroughput: -1, UploadThroughput: 60_000}}})
	v.do("open the dialog", chromedp.Click(chromedp.CSS("#post-open")))
	evaluate[bool](v, `(() => {
		window.updates = [];
		const bar = document.querySelector("#progress");
		new MutationObserver(() => {
			if (bar.checkVisibility()) updates.push([bar.value, document.querySelector("#progress-label").textContent, document.querySelector("#post-send").disabled]);
		}).observe(document.querySelector("#sending"), { subtree: true, childList: true, attributes: true, characterData: true });
		return true;
	})()`)
	v.do("choose a photo", chromedp.SetUploadFiles(chromedp.CSS("#file"), []string{jpegFile(t)}))
	v.waitFor("preview", previewShown)
	v.do("share", chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("upload in progress", "updates.some(([n]) => n > 0 && n < 100)")
	v.screenshot("uploading")
	v.waitFor("shared", "!document.querySelector('#post').open && document.querySelectorAll('#acts [data-act]').length === 1")
	updates := evaluate[[][]any](v, "updates")
	var steps []float64
	for _, step := range updates {
		n, label := step[0].(float64), step[1].(string)
		if want := fmt.Sprintf("Uploading, %v%%", n); n < 100 && label != want || step[2] != true {
			t.Errorf("at %v%%: label = %q, button disabled = %v", n, label, step[2])
		}
		steps = append(steps, n)
	}
	if steps = slices.Compact(steps); len(steps) < 4 || !slices.IsSorted(steps) || steps[0] != 0 || steps[len(steps)-1] != 100 {
		t.Errorf("progress values = %v, want at least four, rising from 0 to 100", steps)
	}
	if last := updates[len(updates)-1][1]; !strings.HasPrefix(fmt.Sprint(last), "Finishing") {
		t.Errorf("last label = %q, want Finishing up", last)
	}
	if evaluate[bool](v, "document.querySelector('#sending').checkVisibility() || document.querySelector('#post-send').disabled") {
		t.Error("the progress bar is still shown, or the button is still disabled")
	}
	v.expectNoScriptErrors()
}

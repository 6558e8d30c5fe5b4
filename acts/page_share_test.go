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

// openSignedInTab has signed up where there is a category, green, and no act.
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

// submitShare shares what the dialog shows, and waits for it in the feed.
func (v *browserTab) submitShare(caption string) {
	v.t.Helper()
	v.do("write and share", chromedp.SendKeys(chromedp.CSS("#caption"), caption), chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("shared", sharedAs(caption))
}

// sharedAs: it is in front, with its picture.
func sharedAs(caption string) string {
	return fmt.Sprintf("!document.querySelector('#post').open && document.querySelector('#acts .caption')?.textContent === %s && document.querySelector('#acts img').naturalWidth === 640", toJSON(caption))
}

// dropFile lets go of a file at a place, as a hand with a mouse does.
func (v *browserTab) dropFile(file string, x, y float64) {
	v.t.Helper()
	data := &input.DragData{Items: []*input.DragDataItem{}, Files: []string{file}, DragOperationsMask: 1}
	for _, kind := range []string{"dragEnter", "dragOver", "drop"} {
		callBrowser(v, input.DispatchDragEvent, input.DispatchDragEventParams{Type: input.DispatchDragEventType(kind), X: x, Y: y, Data: data})
	}
}

// TestPageAcceptsDroppedPhotos, wherever they are let go of: on the dialog, or on the page
// without one.
func TestPageAcceptsDroppedPhotos(t *testing.T) {
	v, s := openSignedInTab(t, "drop")
	file := jpegFile(t)
	v.do("open the dialog", chromedp.Click(chromedp.CSS("#post-open")))
	at := evaluate[[]float64](v, "(b => [b.x + b.width / 2, b.y + b.height / 2])(document.querySelector('#drop').getBoundingClientRect())")
	v.dropFile(file, at[0], at[1])
	v.waitFor("preview", previewShown)
	v.submitShare("let go of in the dialog")
	v.dropFile(file, 500, 500)
	v.waitFor("the dialog opens with it", previewShown)
	v.submitShare("let go of on the page")
	if n, err := s.store.countActs(t.Context()); n != 2 || err != nil {
		t.Errorf("%d are stored, %v", n, err)
	}
	v.expectNoScriptErrors()
}

// TestPageAcceptsPastedPhotos from the real clipboard; who has no name yet is asked
// for one in the end, and nothing is lost by it.
func TestPageAcceptsPastedPhotos(t *testing.T) {
	v, s := openSignedInTab(t, "paste")
	v.do("sign out", chromedp.Click(chromedp.CSS("#account-open")), chromedp.Click(chromedp.CSS("#account-forget")))
	v.waitFor("signed out", "document.querySelector('#account-open').textContent === 'Sign in'")
	for _, p := range []string{"clipboard-read", "clipboard-write"} {
		callBrowser(v, cdpbrowser.SetPermission, cdpbrowser.SetPermissionParams{Permission: &cdpbrowser.PermissionDescriptor{Name: p}, Setting: cdpbrowser.PermissionSettingGranted})
	}
	evaluate[bool](v, `(async () => {
		const c = new OffscreenCanvas(2400, 1800);
		c.getContext("2d").fillRect(100, 100, 900, 900);
		await navigator.clipboard.write([new ClipboardItem({ "image/png": await c.convertToBlob() })]);
		return true;
	})()`)
	callBrowser(v, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: "keyDown", Key: "v", Code: "KeyV", WindowsVirtualKeyCode: 86, Modifiers: 2, Commands: []string{"paste"}})
	v.waitFor("preview", previewShown)
	v.do("share", chromedp.SendKeys(chromedp.CSS("#caption"), "pasted"), chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("asked who it is from", "document.querySelector('#account').open")
	v.submitSignUp("pat")
	v.waitFor("shared", sharedAs("pasted"))
	if list, err := s.store.newestActs(t.Context(), "green", 0, 10); err != nil || len(list) != 1 || list[0].Username != "pat" || list[0].Photo.Type != "image/jpeg" {
		t.Errorf("stored %+v, %v", list, err)
	}
	v.expectNoScriptErrors()
}

// TestPageAcceptsCameraPhotos: the second button asks a phone for its camera, the first
// for a file.
func TestPageAcceptsCameraPhotos(t *testing.T) {
	v, _ := openSignedInTab(t, "camera")
	callBrowser(v, page.SetInterceptFileChooserDialog, page.SetInterceptFileChooserDialogParams{Enabled: true})
	v.do("open the dialog", chromedp.Click(chromedp.CSS("#post-open")))
	evaluate[bool](v, "(window.asked = [], addEventListener('click', (e) => { if (e.target.type === 'file') asked.push([e.target.id, e.target.accept, e.target.getAttribute('capture')].join()) }, true), true)")
	for n, label := range []string{"camera", "file"} {
		v.do(label, chromedp.Click(chromedp.CSS("label[for="+label+"]")))
		v.waitFor("asked", fmt.Sprintf("asked.length === %d", n+1))
	}
	if got := evaluate[[]string](v, "asked"); !slices.Equal(got, []string{"camera,image/*,environment", "file,image/*,"}) {
		t.Errorf("the buttons ask for %q", got)
	}
	v.do("take it", chromedp.SetUploadFiles(chromedp.CSS("#camera"), []string{jpegFile(t)}))
	v.waitFor("preview", previewShown)
	v.submitShare("taken")
	v.expectNoScriptErrors()
}

// TestPageShowsUploadProgress, over a slow line: the bar moves on, and is seen.
func TestPageShowsUploadProgress(t *testing.T) {
	v, _ := openSignedInTab(t, "progress")
	callBrowser(v, network.EmulateNetworkConditionsByRule, network.EmulateNetworkConditionsByRuleParams{MatchedNetworkConditions: []*network.Conditions{{URLPattern: "", DownloadThroughput: -1, UploadThroughput: 60_000}}})
	v.do("open the dialog", chromedp.Click(chromedp.CSS("#post-open")))
	evaluate[bool](v, `(() => {
		window.told = [];
		const bar = document.querySelector("#progress");
		new MutationObserver(() => {
			if (bar.checkVisibility()) told.push([bar.value, document.querySelector("#progress-label").textContent, document.querySelector("#post-send").disabled]);
		}).observe(document.querySelector("#sending"), { subtree: true, childList: true, attributes: true, characterData: true });
		return true;
	})()`)
	v.do("choose a photo", chromedp.SetUploadFiles(chromedp.CSS("#file"), []string{jpegFile(t)}))
	v.waitFor("preview", previewShown)
	v.do("share", chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("on its way", "told.some(([n]) => n > 0 && n < 100)")
	v.screenshot("on-its-way")
	v.waitFor("shared", "!document.querySelector('#post').open && document.querySelectorAll('#acts [data-act]').length === 1")
	updates := evaluate[[][]any](v, "told")
	var steps []float64
	for _, step := range updates {
		n, label := step[0].(float64), step[1].(string)
		if want := fmt.Sprintf("Uploading, %v%%", n); n < 100 && label != want || step[2] != true {
			t.Errorf("at %v%% it says %q; the button is disabled: %v", n, label, step[2])
		}
		steps = append(steps, n)
	}
	if steps = slices.Compact(steps); len(steps) < 4 || !slices.IsSorted(steps) || steps[0] != 0 || steps[len(steps)-1] != 100 {
		t.Errorf("the bar went %v", steps)
	}
	if last := updates[len(updates)-1][1]; !strings.HasPrefix(fmt.Sprint(last), "Finishing") {
		t.Errorf("the last word was %q", last)
	}
	if evaluate[bool](v, "document.querySelector('#sending').checkVisibility() || document.querySelector('#post-send').disabled") {
		t.Error("the bar stays")
	}
	v.expectNoScriptErrors()
}

package acts

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"image"
	"image/color"
	"image/jpeg"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"orch/scripts/testkit/testutil"
)

// startBrowser starts a headless Chromium and marks the test as parallel. Without Chromium the test
// is skipped, or fails in CI.
func startBrowser(t *testing.T) context.Context {
	t.Helper()
	testutil.WithoutRace(t)
	t.Parallel()
	program, env := testutil.Browser(t)
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(program), chromedp.Env(env),
		chromedp.NoSandbox, chromedp.UserDataDir(t.TempDir()))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	ctx, stop := chromedp.NewExecAllocator(ctx, options...)
	t.Cleanup(stop)
	ctx, end := chromedp.NewContext(ctx)
	t.Cleanup(func() {
		chromedp.Cancel(ctx) // waits for the browser
		end()
	})
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	return ctx
}

// browserTab is one browser tab with a fixed viewport.
type browserTab struct {
	t           *testing.T
	ctx         context.Context
	name        string // prefix of its screenshots
	screenshots int
	errors      atomic.Pointer[[]string] // uncaught script exceptions
}

// waitTimeout is how long to wait for a condition, allowing for a busy host.
const waitTimeout = 30 * time.Second

func openTab(t *testing.T, ctx context.Context, name string, width, height int64, dark bool) *browserTab {
	t.Helper()
	v := &browserTab{t: t, name: name}
	v.errors.Store(&[]string{})
	tab, close := chromedp.NewContext(ctx)
	t.Cleanup(close)
	v.ctx = tab
	if err := chromedp.Do(tab); err != nil {
		t.Fatal(err)
	}
	var loadFailures sync.Map // reasons why resources failed to load
	t.Cleanup(func() {
		for reason := range loadFailures.Range {
			t.Logf("%s: not loaded: %s", name, reason)
		}
	})
	err := chromedp.Listen(tab, func(e any) {
		switch x := e.(type) {
		case *runtime.EventExceptionThrown:
			all := append(*v.errors.Load(), fmt.Sprintf("%+v", x.ExceptionDetails))
			v.errors.Store(&all)
		case *network.EventLoadingFailed:
			loadFailures.Store(fmt.Sprint(x.Type, ", ", x.ErrorText), true)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	v.do("open a tab", chromedp.EmulateViewport(width, height), chromedp.Func(func(ctx context.Context, tab *chromedp.Target) error {
		_, err := cdp.Call(ctx, tab, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
		return err
	}))
	return v
}

func (bt *browserTab) do(what string, actions ...chromedp.Action[chromedp.Void]) {
	bt.t.Helper()
	ctx, cancel := context.WithTimeout(bt.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, actions...); err != nil {
		bt.screenshot("failed")
		bt.t.Fatalf("%s: %s: %v", bt.name, what, err)
	}
}

// waitFor waits until a JavaScript expression is true.
func (bt *browserTab) waitFor(what, expression string) {
	bt.t.Helper()
	ctx, cancel := context.WithTimeout(bt.ctx, waitTimeout)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for { // chromedp.Poll uses eval, which the page's Content-Security-Policy forbids
		ok, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("Promise.resolve("+expression+").then(Boolean)", chromedp.EvalAwaitPromise))
		if ok {
			return
		}
		select {
		case <-ctx.Done():
			bt.screenshot("failed")
			bt.t.Fatalf("%s: timed out waiting for: %s (%v)", bt.name, what, err)
		case <-tick.C:
		}
	}
}

// evaluate returns the value of a JavaScript expression.
func evaluate[T any](v *browserTab, expression string) (x T) {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(v.ctx, waitTimeout)
	defer cancel()
	x, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		v.t.Fatalf("%s: %.100s: %v", v.name, expression, err)
	}
	return x
}

// screenshot saves a screenshot under artifacts/page in the repository root.
func (bt *browserTab) screenshot(what string) {
	bt.t.Helper()
	ctx, cancel := context.WithTimeout(bt.ctx, waitTimeout)
	defer cancel()
	b, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	if err != nil {
		bt.t.Logf("failed to take screenshot %s: %v", what, err)
		return
	}
	dir := filepath.Join("..", "artifacts", "page")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		bt.t.Fatal(err)
	}
	bt.screenshots++
	if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d-%s.png", bt.name, bt.screenshots, what)), b, 0o644); err != nil {
		bt.t.Fatal(err)
	}
}

func (bt *browserTab) expectNoScriptErrors() {
	bt.t.Helper()
	if all := *bt.errors.Load(); len(all) > 0 {
		bt.t.Errorf("%s: uncaught exceptions: %q", bt.name, all)
	}
}

// signUp signs up through the page's dialog. The browser may remember an earlier username.
func (bt *browserTab) signUp(name string) {
	bt.t.Helper()
	bt.do("sign up", chromedp.Click(chromedp.CSS("#account-open")))
	bt.submitSignUp(name)
	bt.waitFor("signed up",
		fmt.Sprintf("document.querySelector('#account-open').textContent === %s && !document.querySelector('#account').open", toJSON(name)))
}

// correctHorseHash is the SHA-1 of the password that the browser tests use.
const correctHorseHash = "2f9e53523b62abc141a2b4d6019d23cba835dbd0"

// submitSignUp fills in and submits the open account dialog as a new user.
func (bt *browserTab) submitSignUp(name string) {
	bt.t.Helper()
	evaluate[bool](bt,
		"(document.querySelector('#account-send').textContent === 'Sign up' || document.querySelector('#account-switch').click(), true)")
	bt.do("sign up", chromedp.SetValue(chromedp.CSS("#username"), name),
		chromedp.SetValue(chromedp.CSS("#password"), "correct horse"), chromedp.Click(chromedp.CSS("#account-send")))
}

// listShows returns an expression that is true when the list has loaded and shows n acts.
func listShows(n int) string {
	return fmt.Sprintf("document.querySelector('#acts').getAttribute('aria-busy') === 'false' && document.querySelectorAll('#acts [data-act]').length === %d", n)
}

func toJSON(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}

// jpegFile writes a JPEG that is larger than the size that the page uploads, and returns its path.
func jpegFile(t *testing.T) string {
	t.Helper()
	m := image.NewRGBA(image.Rect(0, 0, 2400, 1800))
	for y := range 1800 {
		for x := range 2400 {
			m.SetRGBA(x, y, color.RGBA{uint8(90 + x/20), uint8(140 + y/30), uint8(110 - (x+y)/60), 255})
		}
	}
	for y := range 500 {
		for x := range 500 {
			m.SetRGBA(950+x, 600+y, color.RGBA{246, 217, 139, 255})
		}
	}
	path := filepath.Join(t.TempDir(), "deed.jpg")
	var b bytes.Buffer
	if err := jpeg.Encode(&b, m, nil); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, b.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// fillShareDialog opens the share dialog and fills it in, without submitting it.
func (bt *browserTab) fillShareDialog(file, caption string) {
	bt.t.Helper()
	bt.do("choose a photo", chromedp.Click(chromedp.CSS("#post-open")), chromedp.SetUploadFiles(chromedp.CSS("#file"), []string{file}))
	bt.waitFor("preview", previewShown)
	bt.do("write", chromedp.SendKeys(chromedp.CSS("#caption"), caption))
}

// callBrowser sends a DevTools protocol command to the tab.
func callBrowser[P, R any](v *browserTab, c cdp.Command[P, R], p P) (r R) {
	v.t.Helper()
	ctx, cancel := context.WithTimeout(v.ctx, waitTimeout)
	defer cancel()
	r, err := chromedp.Call(ctx, c, p)
	if err != nil {
		v.t.Fatalf("%s: %s: %v", v.name, c.Method, err)
	}
	return r
}

// seedSampleData creates realistic users, categories and acts.
func seedSampleData(t *testing.T, base, file string) {
	t.Helper()
	photo, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	must := func(path string, body any) {
		t.Helper()
		if status, response, _ := doRequest(t, base, "POST", path, toJSON(body)); status != 201 {
			t.Fatalf("%s: %d %s", path, status, response)
		}
	}
	for _, name := range []string{"ann", "Bartholomew of the Third Floor"} {
		must("/api/v1/users", map[string]string{"username": name, "password": testPassword})
	}
	for _, name := range []string{"Neighbours", "On the road", "At school", "Animals and those who look after them"} {
		must("/api/v1/categories", []string{name})
	}
	now := time.Now()
	for i, caption := range []string{
		"Held the door for the whole queue", "",
		"Carried a pram down the stairs of the station, went back up for the other child, and missed the train",
		"Walked the dog of a neighbour who is ill", "Gave up the seat", "Found a purse and brought it back",
	} {
		username := []string{"ann", "Bartholomew of the Third Floor"}[i%2]
		must("/api/v1/acts", map[string]any{
			"actId":        i + 1,
			"username":     username,
			"timestamp":    now.Add(-time.Duration(i) * 7 * time.Hour).Format(timeLayout),
			"caption":      caption,
			"categoryName": "Neighbours",
			"imgB64":       photo,
		})
	}
}

package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// browser is a headless Chromium with one tab.
type browser struct {
	t   *testing.T
	ctx context.Context
	// patience limits each wait.
	patience time.Duration

	mu            sync.Mutex
	consoleErrors []string // including exceptions, failed requests and CSP violations
}

func startBrowser(t *testing.T, options ...chromedp.ExecAllocatorOption) *browser {
	t.Helper()
	program, env := testutil.Browser(t)
	options = append(chromedp.DefaultExecAllocatorOptions[:], options...)
	options = append(options, chromedp.ExecPath(program), chromedp.Env(env), chromedp.NoSandbox)
	ctx, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	ctx, end := chromedp.NewContext(ctx)
	t.Cleanup(func() {
		chromedp.Cancel(ctx) // waits for the browser
		end()
	})
	b := &browser{t: t, ctx: ctx, patience: 30 * time.Second}
	if err := chromedp.Do(ctx, chromedp.EmulateViewport(1280, 800)); err != nil {
		t.Fatal(err)
	}
	if err := chromedp.Listen(ctx, b.recordError); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *browser) recordError(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		b.consoleErrors = append(b.consoleErrors, fmt.Sprintf("%+v: %+v", e.ExceptionDetails, e.ExceptionDetails.Exception))
	case *runtime.EventConsoleAPICalled:
		if e.Type == "error" && len(e.Args) > 0 {
			b.consoleErrors = append(b.consoleErrors, fmt.Sprintf("%s %s", e.Args[0].Value, e.Args[0].Description))
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == "error" {
			b.consoleErrors = append(b.consoleErrors, e.Entry.Text+" "+e.Entry.URL)
		}
	}
}

// expectNoErrors checks the console. With faults, requests may have failed.
func (b *browser) expectNoErrors(faults bool) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, text := range b.consoleErrors {
		if !faults || !strings.HasPrefix(text, "Failed to load resource") {
			b.t.Errorf("browser console: %s", text)
		}
	}
	b.consoleErrors = nil
}

// load loads a new document, even if only the fragment differs.
func (b *browser) load(url string) {
	b.t.Helper()
	if err := chromedp.Do(stepContext(b.t, b.ctx, 20*time.Second), chromedp.Navigate("about:blank"), chromedp.Navigate(url)); err != nil {
		b.t.Fatal(err)
	}
}

// waitFor evaluates a JavaScript expression until it is true.
func (b *browser) waitFor(format string, args ...any) {
	b.t.Helper()
	expression, ctx := fmt.Sprintf(format, args...), stepContext(b.t, b.ctx, b.patience)
	if err := testcluster.Poll(ctx, 100*time.Millisecond, func() error {
		ok, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		if err == nil && !ok {
			err = fmt.Errorf("got %t", ok)
		}
		return err
	}); err != nil {
		b.expectNoErrors(false)
		text, _ := chromedp.Run(stepContext(b.t, b.ctx, 10*time.Second), chromedp.Evaluate[string]("document.body.innerText"))
		b.t.Fatalf("%s: %v; the page shows:\n%s", expression, err, text)
	}
}

// waitForText waits for an element that matches a selector and contains a text.
func (b *browser) waitForText(selector, text string) {
	b.t.Helper()
	b.waitFor("[...document.querySelectorAll(%q)].some(e => e.textContent.includes(%q))", selector, text)
}

// click waits until a button is enabled, and clicks it.
func (b *browser) click(selector string) {
	b.t.Helper()
	b.waitFor("(document.querySelector(%q).click(), true)", selector+":enabled")
}

func (b *browser) do(action chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(stepContext(b.t, b.ctx, b.patience), action); err != nil {
		b.t.Fatal(err)
	}
}

// press types into the element that has the focus. A carriage return is Enter.
func (b *browser) press(keys string) {
	b.t.Helper()
	b.do(chromedp.KeyEvent(keys))
}

// activate is click with the keyboard.
func (b *browser) activate(selector string) {
	b.t.Helper()
	b.waitFor("(e => (e.focus(), e === document.activeElement))(document.querySelector(%q))", selector+":enabled")
	b.press("\r")
}

// expectFitsPhone checks that neither the page nor its dialog scrolls sideways at 400 px.
func (b *browser) expectFitsPhone() {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(400, 800))
	b.waitFor("innerWidth === 400 && [...document.querySelectorAll(%q)].every(e => e.scrollWidth <= e.clientWidth)",
		"html, nav, dialog")
	b.do(chromedp.EmulateViewport(1280, 800))
}

package machines_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/chromedp/chromedp"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testutil"
)

// pageTimeout is how long a user waits for a page before reloading it.
const pageTimeout = 5 * time.Second

// openBrowser opens a page through a machine. Call measure after that machine is lost to log how
// long users wait. It does nothing without -v or without Chromium.
func (s *scenario) openBrowser(via *machines.Machine) (measure func()) {
	s.t.Helper()
	binary, err := exec.LookPath("chromium-headless-shell")
	if err != nil || !testutil.Verbose() {
		return func() {}
	}
	hosts := "127.0.0.1 localhost\n" + via.IP + " stateless.example.com\n" // tried in this order
	for _, m := range s.Machines {
		if m != via {
			hosts += m.IP + " stateless.example.com\n"
		}
	}
	dir := s.t.TempDir()
	wrapper := filepath.Join(dir, "chromium")
	s.must(errors.Join(
		os.WriteFile(filepath.Join(dir, "hosts"), []byte(hosts), 0o644),
		os.WriteFile(wrapper, fmt.Appendf(nil, "#!/bin/sh\nexec unshare --mount sh -c 'mount --bind %s/hosts /etc/hosts && exec \"$0\" \"$@\"' %s \"$@\"\n", dir, binary), 0o755),
	))
	browser := func() context.Context {
		ctx, end := chromedp.NewExecAllocator(s.ctx,
			append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(wrapper), chromedp.NoSandbox,
				chromedp.UserDataDir(s.t.TempDir()))...)
		s.t.Cleanup(end)
		ctx, end = chromedp.NewContext(ctx)
		s.t.Cleanup(func() {
			chromedp.Cancel(ctx) // waits for the browser
			end()
		})
		s.must(chromedp.Do(ctx))
		return ctx
	}
	open := browser()
	s.loadPage(open, "a browser")
	return func() {
		s.loadPage(browser(), "a new browser after the loss")
		s.loadPage(open, "the browser that was already open")
	}
}

// loadPage reloads the page until it loads.
func (s *scenario) loadPage(browser context.Context, who string) {
	s.t.Helper()
	loads, start := 0, time.Now()
	s.waitFor(func() error {
		ctx, end := context.WithTimeout(browser, pageTimeout)
		defer end()
		loads++
		r, err := chromedp.Run(ctx, chromedp.NavigateResponse("http://stateless.example.com/"))
		if err == nil && r == nil { // chromedp returns neither when loading stops early
			err = errors.New("the browser got no response")
		}
		if err == nil {
			s.t.Logf("%s: the page loaded after %.1f s from %s, in %d attempts", who, time.Since(start).Seconds(), r.RemoteIPAddress, loads)
		}
		return err
	})
}

package acts

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
)

// faultProxy is a proxy in front of a service that can inject error responses.
type faultProxy struct {
	current atomic.Pointer[injectedFault]
	proxy   *httputil.ReverseProxy
}

// injectedFault is the response for the requests that match.
type injectedFault struct {
	status       int
	method       string // empty for any
	pathContains string
	remaining    atomic.Int64
}

// injectFault applies f to the next n matching requests. The switch is atomic, so a concurrent
// request sees either the previous fault or this one.
func (p *faultProxy) injectFault(n int64, f *injectedFault) {
	f.remaining.Store(n)
	p.current.Store(f)
}

func (p *faultProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f := p.current.Load()
	if f != nil && strings.HasPrefix(r.URL.Path, "/api/") && (f.method == "" || f.method == r.Method) &&
		strings.Contains(r.URL.Path, f.pathContains) && f.remaining.Add(-1) >= 0 {
		if f.status == http.StatusServiceUnavailable {
			w.Header().Set("Retry-After", "1")
		}
		http.Error(w, "crashed", f.status)
		return
	}
	p.proxy.ServeHTTP(w, r)
}

func startFaultProxy(t *testing.T) (*faultProxy, string) {
	t.Helper()
	u, err := url.Parse(startService(t, t.TempDir()).URL)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{}
	t.Cleanup(transport.CloseIdleConnections)
	x := &faultProxy{proxy: httputil.NewSingleHostReverseProxy(u)}
	x.proxy.Transport = transport
	return x, startServer(t, x).URL
}

// TestPageReportsFailuresAndRetries also checks that the user's draft is never lost.
func TestPageReportsFailuresAndRetries(t *testing.T) {
	ctx := startBrowser(t)
	x, base := startFaultProxy(t)
	seedUserAndCategory(t, base)
	v := openTab(t, ctx, "trouble", 1000, 800, false)
	for _, c := range []struct {
		status   int
		wantText string
	}{{http.StatusServiceUnavailable, "The service is busy."}, {http.StatusInternalServerError, "Something went wrong"}} {
		x.injectFault(1<<30, &injectedFault{status: c.status})
		v.do("open", chromedp.Navigate(base))
		v.waitFor(c.wantText, fmt.Sprintf("!document.querySelector('#net').hidden && document.querySelector('#net').textContent.startsWith(%s)", toJSON(c.wantText)))
		v.screenshot("error-shown")
		x.injectFault(0, &injectedFault{})
		v.waitFor("it recovers",
			"document.querySelector('#net').hidden && "+listShows(0)+" && document.querySelectorAll('#categories li').length === 2")
	}
	v.signUp("eve")

	// After a crash during an upload, the act is resent and stored once.
	v.fillShareDialog(jpegFile(t), "held the door")
	x.injectFault(2, &injectedFault{status: http.StatusInternalServerError, method: "POST"})
	v.do("share", chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("shared", "document.querySelectorAll('#acts .card').length === 1 && !document.querySelector('#post').open")
	if _, body, _ := doRequest(t, base, "GET", "/api/v1/acts/count", ""); body != "[1]" {
		t.Errorf("act count = %s, want [1]", body)
	}

	// A rejected vote is rolled back.
	if status, _, _ := doRequest(t, base, "DELETE", fmt.Sprintf("/api/v1/acts/%d", evaluate[int64](v, "Number(document.querySelector('#acts [data-act]').dataset.act)")), ""); status != 200 {
		t.Fatal("failed to delete the act through the API")
	}
	v.do("vote", chromedp.Click(chromedp.CSS("#acts .vote")))
	v.waitFor("rolled back, with a message", "document.querySelector('#acts .vote').textContent === '0' && document.querySelector('#toast').textContent.startsWith('Your vote wasn’t counted')")

	// If every attempt fails, the draft is kept.
	v.fillShareDialog(jpegFile(t), "paid for two")
	x.injectFault(1<<30, &injectedFault{status: http.StatusInternalServerError, method: "POST"})
	v.do("share", chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("status shown inside the dialog, where it is visible and announced",
		"document.querySelector('#post').contains(document.querySelector('#net')) && !document.querySelector('#net').hidden")
	v.waitFor("message shown", "document.querySelector('#post-error').textContent.startsWith('Couldn’t share your photo')")
	v.screenshot("not-shared")
	if got := evaluate[string](v, "document.querySelector('#caption').value"); got != "paid for two" ||
		evaluate[bool](v, "document.querySelector('#preview').hidden") {
		t.Errorf("the draft was lost: caption = %q", got)
	}
	v.expectNoScriptErrors()
}

// TestPageVotesOnce checks that a vote is shown immediately, and is retried and counted once if a
// container is busy, has crashed or dies after counting it. If the user toggles the vote in the
// meantime, the last choice wins.
func TestPageVotesOnce(t *testing.T) {
	ctx := startBrowser(t)
	x, _ := startFaultProxy(t)
	var sent atomic.Int64
	release := make(chan struct{})
	base := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/vote") {
			switch sent.Add(1) {
			case 1:
				<-release
				http.Error(w, "busy", http.StatusServiceUnavailable)
				return
			case 2:
				http.Error(w, "crashed", http.StatusInternalServerError)
				return
			case 3:
				x.ServeHTTP(httptest.NewRecorder(), r)
				http.Error(w, "it died", http.StatusBadGateway)
				return
			}
		}
		x.ServeHTTP(w, r)
	})).URL
	seedUserAndCategory(t, base)
	postActs(t, base, 1, 1)
	v := openTab(t, ctx, "vote", 1000, 800, false)
	v.do("open", chromedp.Navigate(base))
	v.waitFor("listed", listShows(1))
	v.signUp("eve")
	shows := func(n int) string {
		return fmt.Sprintf("document.querySelector('#acts .vote').textContent === '%[1]d' && document.querySelector('#acts .vote').getAttribute('aria-pressed') === '%[2]v' && document.querySelector('#acts .vote').getAttribute('aria-label').includes('%[1]d vote')", n, n == 1)
	}
	// counted also checks the service, because the page shows a vote optimistically. The fetch must
	// come last, since a promise is always truthy.
	counted := func(n int) string {
		return shows(n) + fmt.Sprintf(" && fetch('/api/v1/feed/1').then(r => r.json()).then(a => a.upvotes === %d)", n)
	}
	v.do("vote", chromedp.Click(chromedp.CSS("#acts .vote")))
	v.waitFor("shown before the response", shows(1))
	close(release)
	v.waitFor("retry status shown", "!document.querySelector('#net').hidden")
	v.waitFor("counted once", counted(1)+" && document.querySelector('#net').hidden")
	if n := sent.Load(); n != 4 {
		t.Errorf("the vote was sent %d times, want 4", n)
	}
	v.do("toggle the vote three times", chromedp.Click(chromedp.CSS("#acts .vote")), chromedp.Click(chromedp.CSS("#acts .vote")),
		chromedp.Click(chromedp.CSS("#acts .vote")))
	v.waitFor("withdrawn", counted(0))

	callBrowser(v, network.ClearBrowserCookies, cdp.Empty{})
	v.do("vote when the session has ended", chromedp.Click(chromedp.CSS("#acts .vote")))
	v.waitFor("asked to sign in again", "document.querySelector('#account').open && document.querySelector('#username').value === 'eve' && document.querySelector('#account-send').textContent === 'Sign in'")
	v.do("sign in", chromedp.SetValue(chromedp.CSS("#password"), "correct horse"), chromedp.Click(chromedp.CSS("#account-send")))
	v.waitFor("counted", counted(1)+" && !document.querySelector('#account').open")
	v.expectNoScriptErrors()
}

// TestPageRetriesOnlySafeRequests checks that a non-idempotent request with an unknown outcome is
// not retried. It is retried after the response of a crashed container, which did nothing.
func TestPageRetriesOnlySafeRequests(t *testing.T) {
	ctx := startBrowser(t)
	x, _ := startFaultProxy(t)
	dead := newTestService(t, Config{Data: t.TempDir()})
	if status, _, _ := doRequest(t, startServer(t, dead).URL, "POST", "/api/v1/_crash", ""); status != 200 {
		t.Fatal("failed to crash the service")
	}
	var sent atomic.Int64
	base := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/upvote") {
			x.ServeHTTP(w, r)
			return
		}
		switch sent.Add(1) {
		case 1:
			dead.ServeHTTP(w, r)
		case 2:
			x.ServeHTTP(w, r)
		default:
			x.ServeHTTP(httptest.NewRecorder(), r)
			http.Error(w, "it died", http.StatusBadGateway)
		}
	})).URL
	seedUserAndCategory(t, base)
	postActs(t, base, 1, 1)
	v := openTab(t, ctx, "safe", 400, 400, false)
	v.do("open", chromedp.Navigate(base))
	const vote = `import("/assets/api.js").then(({ request }) => request("POST", "/api/v1/acts/upvote", { body: "[1]" })).then(() => "done", (e) => e.message)`
	if got := evaluate[string](v, vote); got != "done" || sent.Load() != 2 {
		t.Errorf("after a crash: %q, sent %d times", got, sent.Load())
	}
	if got := evaluate[string](v, vote); got != "The service isn’t responding. Please try again." || sent.Load() != 3 {
		t.Errorf("after a lost response: %q, sent %d times", got, sent.Load())
	}
}

// TestPageRetriesReadsAfterAnyFailure covers overload, crashes, gateway errors and dropped
// connections.
func TestPageRetriesReadsAfterAnyFailure(t *testing.T) {
	ctx := startBrowser(t)
	x, _ := startFaultProxy(t)
	var faults atomic.Int64
	var fault atomic.Value
	fault.Store(0)
	base := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := fault.Load().(int); strings.HasPrefix(r.URL.Path, "/api/v1/feed") && faults.Add(-1) >= 0 {
			if status == 0 {
				panic(http.ErrAbortHandler)
			}
			http.Error(w, "no", status)
			return
		}
		x.ServeHTTP(w, r)
	})).URL
	seedUserAndCategory(t, base)
	postActs(t, base, 1, 1)
	v := openTab(t, ctx, "retry", 1000, 800, false)
	for status, wantText := range map[int]string{
		0:   "No connection.",
		429: "The service is busy.",
		503: "The service is busy.",
		500: "Something went wrong",
		502: "The service isn’t responding.",
		504: "The service isn’t responding.",
	} {
		fault.Store(status)
		faults.Store(1 << 30) // browsers retry some requests on their own
		v.do("open", chromedp.Navigate(base))
		v.waitFor(wantText, fmt.Sprintf("!document.querySelector('#net').hidden && document.querySelector('#net').textContent.startsWith(%s)", toJSON(wantText)))
		faults.Store(0)
		v.waitFor("it recovers", "document.querySelector('#net').hidden && "+listShows(1))
	}
	v.expectNoScriptErrors()
}

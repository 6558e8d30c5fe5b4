package acts

import (
	"bytes"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
)

// postActs posts n acts with consecutive IDs, starting at from.
func postActs(t *testing.T, base string, from, n int) {
	t.Helper()
	for id := from; id < from+n; id++ {
		if status, response, _ := doRequest(t, base, "POST", "/api/v1/acts", actJSON(id, nil)); status != 201 {
			t.Fatalf("act %d: %d %s", id, status, response)
		}
	}
}

// TestPagePaginatesDuringChanges checks that more than a hundred acts are each listed once, newest
// first, while a page of newer acts is added and listed ones are deleted.
func TestPagePaginatesDuringChanges(t *testing.T) {
	ctx := startBrowser(t)
	base := startService(t, t.TempDir()).URL
	seedUserAndCategory(t, base)
	postActs(t, base, 1, 104)
	const last = math.MaxInt64 // too large for a JavaScript number
	postActs(t, base, last-1, 1)
	v := openTab(t, ctx, "paging", 1280, 800, false)
	v.do("open", chromedp.Navigate(base))
	v.waitFor("first page", listShows(20))
	v.do("vote for the first", chromedp.Click(chromedp.CSS("#acts .vote")))
	v.waitFor("asked to sign in", "document.querySelector('#account').open")
	v.submitSignUp("eve")
	v.waitFor("counted", fmt.Sprintf("document.querySelector('#acts .vote').textContent === '1' && fetch('/api/v1/feed/%d').then(r => r.json()).then(a => a.upvotes === 1 && a.voted)", int64(last-1)))
	postActs(t, base, 1000, 25)
	for _, id := range []int{104, 103, 102} {
		if status, response, _ := doRequest(t, base, "DELETE", fmt.Sprintf("/api/v1/acts/%d", id), ""); status != 200 {
			t.Fatalf("delete %d: %d %s", id, status, response)
		}
	}
	for n := 20; n < 105; n = min(n+20, 105) {
		v.waitFor("there is more", fmt.Sprintf("document.querySelectorAll('#acts [data-act]').length > %d || (!document.querySelector('#more').disabled && !document.querySelector('#more').hidden && (document.querySelector('#more').click(), false))", n))
	}
	v.waitFor("all", "document.querySelector('#more').hidden")
	got := evaluate[[]string](v,
		"[...document.querySelectorAll('#acts [data-act]')].map(e => e.dataset.act).filter(id => id < 1000 || id > 2000)")
	want := []string{fmt.Sprint(int64(last - 1))}
	for id := 104; id > 0; id-- {
		want = append(want, fmt.Sprint(id))
	}
	if strings.Join(got, " ") != strings.Join(want, " ") {
		t.Errorf("listed %v\nwant %v", got, want)
	}
	v.expectNoScriptErrors()
}

// TestPageLoadsThumbnailsLazily checks that on a phone the last thumbnails of a page are not
// requested until the user scrolls to them, and that no original is requested.
func TestPageLoadsThumbnailsLazily(t *testing.T) {
	ctx := startBrowser(t)
	base := startService(t, t.TempDir()).URL
	seedUserAndCategory(t, base)
	photo, err := os.ReadFile(jpegFile(t))
	if err != nil {
		t.Fatal(err)
	}
	for id := 1; id <= 20; id++ {
		if status, response, _ := doRequest(t, base, "POST", "/api/v1/acts", actJSON(id, map[string]any{"imgB64": photo})); status != 201 {
			t.Fatal(response)
		}
	}
	v := openTab(t, ctx, "lazy", 390, 844, false)
	var requested sync.Map // act ID → rest of the requested image path
	err = chromedp.Listen(v.ctx, func(e any) {
		if x, ok := e.(*network.EventRequestWillBeSent); ok {
			if _, rest, ok := strings.Cut(x.Request.URL, "/api/v1/acts/"); ok {
				id, path, _ := strings.Cut(rest, "/")
				requested.Store(id, path)
			}
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	countRequested := func() (n int) {
		requested.Range(func(_, path any) bool {
			if n++; path != "image?w=640" {
				t.Errorf("requested %s, want image?w=640", path)
			}
			return true
		})
		return n
	}
	v.do("open", chromedp.Navigate(base))
	v.waitFor("the first thumbnail has loaded",
		"document.querySelectorAll('#acts [data-act]').length === 20 && document.querySelector('#acts img').naturalWidth === 640")
	if n := countRequested(); n == 0 || n >= 12 {
		t.Errorf("%d of 20 thumbnails were requested before scrolling, want 1 to 11", n)
	}
	if _, ok := requested.Load("1"); ok || evaluate[bool](v, "document.querySelector('#acts li:last-child img').complete") {
		t.Error("the last thumbnail was requested before scrolling")
	}
	evaluate[bool](v, "(document.querySelector('#acts li:last-child').scrollIntoView(), true)")
	v.waitFor("the last thumbnail loads after scrolling", "document.querySelector('#acts li:last-child img').naturalWidth === 640")
	v.expectNoScriptErrors()
}

// TestPageSharesOnceWhenResponseIsLost simulates a container that dies after storing an act. The
// page must resend the act without creating a duplicate, and retry a thumbnail that failed.
func TestPageSharesOnceWhenResponseIsLost(t *testing.T) {
	ctx := startBrowser(t)
	x, _ := startFaultProxy(t)
	var lost atomic.Int64
	base := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" && r.URL.Path == "/api/v1/acts" && lost.Add(1) == 1 {
			x.proxy.ServeHTTP(httptest.NewRecorder(), r)
			http.Error(w, "it died", http.StatusBadGateway)
			return
		}
		x.ServeHTTP(w, r)
	})).URL
	seedUserAndCategory(t, base)
	v := openTab(t, ctx, "lost", 1000, 800, false)
	v.do("open", chromedp.Navigate(base))
	v.waitFor("open", listShows(0))
	v.signUp("eve")
	pictures := &injectedFault{status: http.StatusInternalServerError, pathContains: "/image"}
	x.injectFault(2, pictures)
	v.fillShareDialog(jpegFile(t), "held the door")
	v.do("share", chromedp.Click(chromedp.CSS("#post-send")))
	v.waitFor("shared, and its thumbnail has loaded",
		"document.querySelector('#acts img')?.naturalWidth === 640 && !document.querySelector('#post').open")
	if _, body, _ := doRequest(t, base, "GET", "/api/v1/acts/count", ""); body != "[1]" || lost.Load() != 2 ||
		pictures.remaining.Load() >= 0 {
		t.Errorf("act count %s, %d uploads, %d failed thumbnails; want [1], 2 and 2", body, lost.Load(), 2-pictures.remaining.Load())
	}
	v.expectNoScriptErrors()
}

// TestPageServesLoadBalancerChecks checks that GET and HEAD of / return 200 without a redirect.
func TestPageServesLoadBalancerChecks(t *testing.T) {
	base := startService(t, t.TempDir()).URL
	page, err := os.ReadFile("page/index.html")
	if err != nil {
		t.Fatal(err)
	}
	for _, method := range []string{"GET", "HEAD"} {
		status, body, h := doRequest(t, base, method, "/", "")
		if status != 200 || h.Get("Content-Type") != "text/html; charset=utf-8" || h.Get("ETag") == "" {
			t.Errorf("%s /: %d %v", method, status, h)
		}
		if method == "GET" && !bytes.Equal([]byte(body), bytes.TrimSpace(page)) {
			t.Errorf("GET / = %.80s, want index.html", body)
		}
	}
}

package proxy

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"orch/scripts/testkit/testutil"
)

// These tests check on real connections that each request path follows the rules of assets_test.go.

// twoBuilds returns a table in which every request goes to first, because second gets no turns.
func (pp protocolPair) twoBuilds(t *testing.T, first, second http.HandlerFunc) Table {
	other := pp.startRow(t, 2, second)
	other.Build = 2
	other.Fallback = true
	return untimedTable(pp.startRow(t, 1, first), other)
}

func serveScript(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/javascript")
	fmt.Fprint(w, "// ", r.URL)
}

// largePage exceeds the proxy's buffers.
var largePage = "<html>" + strings.Repeat("0123456789", 100_000)

func serveLargePage(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Length", fmt.Sprint(len(largePage)))
	io.WriteString(w, largePage)
}

func TestOtherBuildReplacesAnyKindOfMiss(t *testing.T) {
	misses := map[string]http.HandlerFunc{
		"/small.js":   http.NotFound,
		"/large.js":   serveLargePage,
		"/chunked.js": func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, largePage) },
		"/gzip.js": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html")
			w.Header().Set("Content-Encoding", "gzip")
			gzip.NewWriter(w).Close()
		},
	}
	miss := func(w http.ResponseWriter, r *http.Request) { misses[r.URL.Path](w, r) }

	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		table := pp.twoBuilds(t, miss, func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(http.StatusEarlyHints)
			serveScript(w, r)
		})
		c := pp.start(t, Config{}, table)

		for path := range misses {
			resp, body := c.get(t, path+"?v=1", "Accept-Encoding", "gzip")
			if body != "// "+path+"?v=1" || resp.Header.Get("Content-Encoding") != "" {
				t.Errorf("GET %s = %.40q with %v, want the script", path, body, resp.Header)
			}
			if got := c.send(t, "HEAD", path, nil).Header.Get("Content-Type"); got != "text/javascript" {
				t.Errorf("HEAD %s has the type %q, want that of the script", path, got)
			}
		}

		testutil.WaitFor(t, "all slots are released", func() bool { return len(c.proxy.InFlight()) == 0 })
	})
}

func TestFirstResponseSurvivesFailedAssetRetry(t *testing.T) {
	failures := map[string]http.HandlerFunc{
		"/missing.js": http.NotFound,
		"/page.js":    func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, largePage+"2") },
		"/closes.js":  func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"/hangs.js":   func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	}
	fail := func(w http.ResponseWriter, r *http.Request) { failures[r.URL.Path](w, r) }

	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		t.Parallel()
		table := pp.twoBuilds(t, serveLargePage, fail)
		c := pp.start(t, Config{}, table)

		for path := range failures {
			if resp, body := c.get(t, path); body != largePage {
				t.Errorf("%s: got %d with %d bytes, want the first response", path, resp.StatusCode, len(body))
			}
		}

		testutil.WaitFor(t, "all slots are released", func() bool { return len(c.proxy.InFlight()) == 0 })
		if n := c.proxy.metrics.retries.Load(); int(n) != len(failures) {
			t.Errorf("%d retries, want %d", n, len(failures))
		}
	})
}

func TestAssetRetryReusesConnections(t *testing.T) {
	var peers sync.Map
	var conns atomic.Int64
	counted := func(f http.HandlerFunc) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			_, reused := peers.LoadOrStore(fmt.Sprint(r.RemoteAddr, r.Context().Value(http.LocalAddrContextKey)), nil)
			if !reused {
				conns.Add(1)
			} else if r.URL.Path == "/stale.js" {
				panic(http.ErrAbortHandler)
			}
			f(w, r)
		}
	}
	var pp protocolPair
	c := pp.start(t, Config{}, pp.twoBuilds(t, counted(http.NotFound), counted(serveScript)))

	for range 5 {
		c.get(t, "/a.js")
	}
	if n := conns.Load(); n != 2 {
		t.Errorf("%d connections to the two containers, want 2", n)
	}

	if _, body := c.get(t, "/stale.js"); body != "// /stale.js" {
		t.Errorf("body = %q after the idle connections were closed, want the script", body)
	}
}

func TestRetriedAssetIsLoggedAndReportedOnce(t *testing.T) {
	onBothPaths(t, func(t *testing.T, via requestPath) {
		log := &logBuffer{}
		p := startWithLog(t, via, 1, log, nil, protocolPair{}.twoBuilds(t, http.NotFound, serveScript))
		doRequest(t, "GET", p.url+"/a.js", "")
		p.stop() // flushes the log

		if lines := log.all(); len(lines) != 1 || !strings.Contains(lines[0], `"status":200`) {
			t.Errorf("log = %q, want one line with status 200", lines)
		}
		if rows := p.ResponseReader()(); len(rows) != 1 || rows[0].Number != 2 {
			t.Errorf("responses = %+v, want only that of container 2", rows)
		}
	})
}

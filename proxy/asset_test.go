package proxy

import (
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

func respondsAfter(d time.Duration, status int) application {
	return func(int, string) (time.Duration, int) { return d, status }
}

// hasFile serves a page and one file, in 10 ms.
func hasFile(file string) application {
	return func(_ int, path string) (time.Duration, int) {
		if path != "/" && path != file {
			return 10 * time.Millisecond, http.StatusNotFound
		}
		return 10 * time.Millisecond, http.StatusOK
	}
}

func (s *virtualSite) changeRow(number int, change func(*Row)) {
	s.service.Rows = slices.Clone(s.service.Rows)
	change(&s.service.Rows[number-1])
	s.setTables()
}

func TestWhichResponsesAreRetriedOnOtherBuild(t *testing.T) {
	const html = "Text/HTML; charset=utf-8"
	type reply struct {
		status      int
		contentType string
	}
	missing := reply{404, html}
	page := reply{200, html}
	file := reply{200, "application/octet-stream"}

	for name, c := range map[string]struct {
		method, target, body string
		first, second        reply
		retries, servedBy    int
	}{
		"script":             {"GET", "/a.js", "", missing, file, 1, 2},
		"HEAD":               {"HEAD", "/a.css", "", missing, file, 1, 2},
		"query":              {"GET", "/a.woff2?v=1.2", "", missing, file, 1, 2},
		"upper case":         {"GET", "/A.PNG", "", missing, file, 1, 2},
		"page for a script":  {"GET", "/a.js", "", page, file, 1, 2},
		"range":              {"GET", "/a.mp4", "", missing, reply{206, "video/mp4"}, 1, 2},
		"not modified":       {"GET", "/a.js", "", missing, reply{304, ""}, 1, 2},
		"missing on both":    {"GET", "/a.js", "", missing, missing, 1, 1},
		"page on both":       {"GET", "/a.js", "", page, page, 1, 1},
		"page on the other":  {"GET", "/a.png", "", missing, page, 1, 1},
		"other fails":        {"GET", "/a.js", "", missing, reply{500, ""}, 1, 1},
		"other redirects":    {"GET", "/a.js", "", missing, reply{302, ""}, 1, 1},
		"found":              {"GET", "/a.js", "", file, file, 0, 1},
		"forbidden":          {"GET", "/a.js", "", reply{403, html}, file, 0, 1},
		"page about a photo": {"GET", "/wiki/a.png", "", page, file, 0, 1},
		"API":                {"GET", "/users/1.json", "", missing, file, 0, 1},
		"name in the query":  {"GET", "/find?q=a.js", "", missing, file, 0, 1},
		"directory":          {"GET", "/vue.js/docs", "", missing, file, 0, 1},
		"DELETE":             {"DELETE", "/a.js", "", missing, file, 0, 1},
		"GET with a body":    {"GET", "/a.js", "body", missing, file, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, 1, func(t *testing.T, s *virtualSite) {
				replies := []reply{c.first, c.second}
				s.contentType = func(container int, _ string) string { return replies[container-1].contentType }
				s.addBuild(1, 1, 1, respondsAfter(0, c.first.status))
				s.addBuild(2, 1, 1, respondsAfter(0, c.second.status))

				r := httptest.NewRequest(c.method, c.target, strings.NewReader(c.body))
				if c.body == "" {
					r.Body = http.NoBody
				}
				if got := s.send(0, r).header.Get("Container"); got != fmt.Sprint(c.servedBy) {
					t.Errorf("the client got the response of container %q, want %d", got, c.servedBy)
				}

				if got, want := s.received(r.URL.Path), []int{1, c.retries}; !slices.Equal(got, want) {
					t.Errorf("the containers received %v requests, want %v", got, want)
				}
				if loads := s.nodes[0].InFlight(); len(loads) > 0 {
					t.Errorf("in flight = %+v, want none", loads)
				}
			})
		})
	}
}

func TestAssetsOfBothBuildsAreFoundAndCountedOnce(t *testing.T) {
	withSite(t, 3, func(t *testing.T, s *virtualSite) {
		s.service.CountBuilds = true
		s.addBuild(1, 3, asynchronous, hasFile("/old.js"))
		s.addBuild(2, 1, asynchronous, hasFile("/new.js"))

		const each = 120 // more than the budget for other retries
		for _, v := range []*visits{s.burst(each, "/old.js"), s.burst(each, "/new.js")} {
			if served := v.served(); served != each {
				t.Errorf("%d of %d requests found their file", served, each)
			}
		}

		var ofRows, ofBuilds uint64
		for _, p := range s.nodes {
			ofRows += p.upstreamResponseCount()
			for _, b := range p.BuildResponses() {
				ofBuilds += b.Requests
			}
		}
		if ofRows != 2*each || ofBuilds != 2*each {
			t.Errorf("rows count %d requests and builds %d, want %d", ofRows, ofBuilds, 2*each)
		}
	})
}

func TestWaitForOtherBuildIsLimited(t *testing.T) {
	for _, timeout := range []time.Duration{0, time.Second, time.Minute} {
		withSite(t, 1, func(t *testing.T, s *virtualSite) {
			s.service.Timeout = timeout
			s.service.CountBuilds = true
			s.addBuild(1, 1, 1, respondsAfter(0, http.StatusNotFound))
			s.addBuild(2, 2, 1, respondsAfter(time.Hour, http.StatusOK))

			want := min(cmp.Or(timeout, time.Hour), 2*time.Second)
			if v := s.get(0, "/a.js"); v.status != http.StatusNotFound || v.took != want {
				t.Errorf("timeout %v: got %d after %v, want 404 after %v", timeout, v.status, v.took, want)
			}

			counts := []BuildResponses{{Service: "web", Build: 1, Requests: 1}}
			if got := s.nodes[0].BuildResponses(); !slices.Equal(got, counts) {
				t.Errorf("timeout %v: counts = %+v, want %+v", timeout, got, counts)
			}
		})
	}
}

func TestWhichRowsAreAskedForAnAsset(t *testing.T) {
	for name, c := range map[string]struct {
		build  uint64
		change func(*Row)
		want   int
	}{
		"same build": {1, func(*Row) {}, http.StatusNotFound},
		"draining":   {2, func(r *Row) { r.Draining = true }, http.StatusNotFound},
		"fallback":   {2, func(r *Row) { r.Fallback = true }, http.StatusOK},
	} {
		withSite(t, 1, func(t *testing.T, s *virtualSite) {
			s.addBuild(1, 1, 1, hasFile("/old.js"))
			s.addBuild(c.build, 1, 1, hasFile("/new.js"))
			s.changeRow(2, c.change)

			if v := s.get(0, "/new.js"); v.status != c.want {
				t.Errorf("%s: status = %d, want %d", name, v.status, c.want)
			}
		})
	}
}

func TestAssetIsFoundOnBuildThatJoinedDuringTheRequest(t *testing.T) {
	for _, oldDrains := range []bool{false, true} {
		withSite(t, 1, func(t *testing.T, s *virtualSite) {
			s.addBuild(1, 1, 1, hasFile("/old.js"))
			v := s.burst(1, "/new.js")

			s.addBuild(2, 1, 1, hasFile("/new.js"))
			s.changeRow(1, func(r *Row) { r.Draining = oldDrains })

			if v.served() != 1 {
				t.Errorf("old container drains = %t: status = %d, want 200", oldDrains, v.all[0].status)
			}
		})
	}
}

func TestAssetRetriesAreSpreadAndMoveNoStickyClient(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.service.StickyKeys = [][]byte{[]byte("key")}
		s.addBuild(1, 1, 1, hasFile("/old.js"))
		cookie, _, _ := strings.Cut(s.get(0, "/").header.Get("Set-Cookie"), ";")
		s.addBuild(2, 3, 1, hasFile("/new.js"))

		for range 6 {
			r := httptest.NewRequest(http.MethodGet, "/new.js", nil)
			r.Header.Set("Cookie", cookie)
			if v := s.send(0, r); v.status != http.StatusOK || v.header.Get("Set-Cookie") != "" {
				t.Errorf("got %d with %v, want 200 without a cookie", v.status, v.header)
			}
		}

		if got, want := s.received("/new.js"), []int{6, 2, 2, 2}; !slices.Equal(got, want) {
			t.Errorf("the containers received %v requests, want %v", got, want)
		}
	})
}

// The following tests check on real connections that each pair of protocols follows those rules.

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
	c := pp.start(t, Config{}, withKeepAlive(pp.twoBuilds(t, counted(http.NotFound), counted(serveScript))))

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
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		log := &logBuffer{}
		p := startWithLog(t, 1, log, nil, pp.twoBuilds(t, http.NotFound, serveScript))
		pp.do(t, "GET", p.url+"/a.js", "")
		p.stop() // flushes the log

		if lines := log.all(); len(lines) != 1 || !strings.Contains(lines[0], `"status":200`) {
			t.Errorf("log = %q, want one line with status 200", lines)
		}
		if rows := p.ResponseReader()(); len(rows) != 1 || rows[0].Number != 2 {
			t.Errorf("responses = %+v, want only that of container 2", rows)
		}
	})
}

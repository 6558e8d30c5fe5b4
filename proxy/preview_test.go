package proxy

import (
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/proxy/http1"
	"orch/proxy/turns"
	"orch/scripts/testkit/testutil"
)

func previewTable(noRoom string, rows ...Row) Table {
	table := actsTable(1, rows...)
	s := &table.Services[0]
	s.Preview, s.Expected, s.Mode = Preview{Project: "shop-a", NoRoom: noRoom}, len(rows) == 0, string(turns.Local)
	return table
}

func TestWhoWaitsForAPreview(t *testing.T) {
	serving := previewTable("", Row{Number: 1, Generation: 1, Addr: "127.0.0.1:1"})
	for name, c := range map[string]struct {
		method, accept string
		then           Table
		at, took       time.Duration
		want           string
	}{
		"browser, quick start": {"GET", "text/html", serving, 2 * time.Second, 2 * time.Second, ""},
		"browser, slow start":  {"GET", "text/html", serving, 20 * time.Second, 3 * time.Second, "the preview is starting"},
		"form":                 {"POST", "text/html", serving, 20 * time.Second, 20 * time.Second, ""},
		"other client":         {"GET", "*/*", serving, 20 * time.Second, 20 * time.Second, ""},
		"no room":              {"GET", "*/*", previewTable("no room for web"), time.Second, time.Second, "no room for web"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := New(Config{}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
				p.SetTable(previewTable(""))
				defer time.AfterFunc(c.at, func() { p.SetTable(c.then) }).Stop()
				var rs requestState
				if err := rs.begin(p, "", c.method, "", "/", time.Now(), nil); err != nil {
					t.Fatal(err)
				}
				if err := rs.admit(t.Context(), &peerInfo{}, headerOf(http.Header{"Accept": {c.accept}}), "/"); err != nil {
					t.Fatal(err)
				}
				err := rs.claimUpstream(t.Context())
				if took := time.Since(rs.start); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) || took.Truncate(time.Second) != c.took {
					t.Errorf("got %v after %s, want %q after %s", err, took, c.want, c.took)
				}
			})
		})
	}
}

func TestOnlyAdmittedOutsideRequestsUseAPreview(t *testing.T) {
	allowed := netip.MustParseAddr("192.0.2.1")
	for name, c := range map[string]struct {
		peer peerInfo
		path string
		uses int
	}{
		"admitted":     {peerInfo{addr: allowed}, "/", 1},
		"refused":      {peerInfo{addr: allowed.Next()}, "/", 0},
		"redirected":   {peerInfo{addr: allowed}, "/old", 0},
		"call by name": {peerInfo{addr: allowed, inside: true}, "/", 0},
	} {
		uses, table := 0, previewTable("")
		table.Services[0].Allow, table.Services[0].Redirects = []netip.Prefix{netip.PrefixFrom(allowed, 32)}, []Redirect{{"/old", "/new"}}
		p := New(Config{UsePreview: func(string) func() { uses++; return func() {} }}, nodeTurns{&turnCounter{}, "n1"}, &suspectRecorder{})
		p.SetTable(table)
		var rs requestState
		rs.begin(p, "", "GET", "", c.path, time.Now(), nil)
		if rs.admit(t.Context(), &c.peer, &http1.Header{}, c.path); uses != c.uses {
			t.Errorf("%s: %d uses, want %d", name, uses, c.uses)
		}
	}
}

func TestPreviewIsUsedUntilTheResponseEnds(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		var open atomic.Int64
		table := previewTable("", pp.startRow(t, 1, func(w http.ResponseWriter, _ *http.Request) {
			if n := open.Load(); n != 1 {
				t.Errorf("%d open uses during the request, want 1", n)
			}
		}))
		table.Services[0].Routes = []string{"a.test/api"}
		p := startWithConfig(t, Config{UsePreview: func(string) func() { open.Add(1); return func() { open.Add(-1) } }}, table)
		for path, want := range map[string]string{"/api": "200 OK ", "/other": "404 Not Found noindex"} {
			req, _ := http.NewRequest("GET", p.url+path, nil)
			req.Host = "a.test"
			resp, err := pp.client(t).Do(req)
			if err != nil {
				t.Fatal(err)
			}
			if resp.Body.Close(); resp.Status+" "+resp.Header.Get("X-Robots-Tag") != want {
				t.Errorf("%s: %s with %v, want %s", path, resp.Status, resp.Header, want)
			}
		}
		testutil.WaitFor(t, "the use has ended", func() bool { return open.Load() == 0 })
	})
}

func TestRobotsFileIsNoUseOfAPreview(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		cfg := Config{UsePreview: func(string) func() { t.Error("the request counts as a use"); return func() {} }}
		row := pp.startRow(t, 1, func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte("its own")) })
		for want, table := range map[string]Table{
			"its own": previewTable("", row), "User-agent: *\nDisallow: /\n": previewTable(""),
		} {
			resp, got := pp.start(t, cfg, table).get(t, "/robots.txt")
			if resp.StatusCode != http.StatusOK || got != want {
				t.Errorf("got %s %q, want %q", resp.Status, got, want)
			}
		}
	})
}

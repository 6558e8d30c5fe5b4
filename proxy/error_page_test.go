package proxy

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestBrowsersGetHTMLErrorPage checks that page loads get HTML while all other requests get JSON.
func TestBrowsersGetHTMLErrorPage(t *testing.T) { forEachPlainPair(t, testBrowsersGetHTMLErrorPage) }

func testBrowsersGetHTMLErrorPage(t *testing.T, pp protocolPair) {
	const browserAccept = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"
	for _, c := range []struct {
		method, path, accept string
		code                 int
		want                 string // substring of the body
	}{
		{"GET", "/", browserAccept, 503, "One moment, please"},
		{"GET", "/", "*/*", 503, `"code":503`},
		{"GET", "/", "", 503, `"code":503`},
		{"POST", "/", browserAccept, 503, `"code":503`},
		{"GET", "/api/v1/_crash", browserAccept, 403, `"code":403`},
		{"GET", "/elsewhere", browserAccept, 404, "There is no such page"},
		{"HEAD", "/elsewhere", browserAccept, 404, ""},
	} {
		table := actsTable(1)
		if c.code == http.StatusNotFound {
			table.Services = nil
		}
		p := startProxyWith(t, Config{Node: "n1", Hold: time.Millisecond}, &turnCounter{}, table)
		r, err := http.NewRequest(c.method, p.url+c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if c.accept != "" {
			r.Header.Set("Accept", c.accept)
		}
		a, err := pp.client(t).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(a.Body)
		a.Body.Close()
		page := strings.HasPrefix(a.Header.Get("Content-Type"), "text/html")
		if err != nil || a.StatusCode != c.code || !strings.Contains(string(body), c.want) ||
			c.method != "HEAD" && page != strings.HasPrefix(string(body), "<!doctype") {
			t.Errorf("%s %s for %q: %d %v %q, %v", c.method, c.path, c.accept, a.StatusCode, a.Header, body, err)
		}
	}
}

func TestBrowserGetsWaitingPageAfterCrash(t *testing.T) {
	forEachPlainPair(t, testBrowserGetsWaitingPageAfterCrash)
}

func testBrowserGetsWaitingPageAfterCrash(t *testing.T, pp protocolPair) {
	const own = `{"error":"from the container"}`
	for _, c := range []struct {
		name, accept string
		healthy      bool
		code         int
		want         string
	}{
		{"browser", "text/html,*/*", false, 503, autoRefresh},
		{"API client", "*/*", false, 500, own},
		{"browser, 500 without a crash", "text/html,*/*", true, 500, own},
	} {
		only := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			if !c.healthy || r.URL.Path != defaultHealthPath {
				http.Error(w, own, http.StatusInternalServerError)
			}
		})
		table := actsTable(1, only)
		table.Services[0].HealthPath = defaultHealthPath
		table.Services[0].HealthTimeout = testTimeout
		p := startProxyWith(t, Config{Node: "n1", Hold: time.Millisecond}, &turnCounter{}, table)
		r, err := http.NewRequestWithContext(t.Context(), "GET", p.url+"/", nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Accept", c.accept)
		resp, err := pp.client(t).Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != c.code || !strings.Contains(string(body), c.want) {
			t.Errorf("%s: got %d %.80q, %v; want %d with %q", c.name, resp.StatusCode, body, err, c.code, c.want)
		}
	}
}

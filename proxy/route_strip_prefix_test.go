package proxy

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"orch/proxy/http1"
)

// TestStripPrefix checks that a service sees paths without its prefix, and that its internal paths
// stay blocked under any prefix.
func TestStripPrefix(t *testing.T) { forEachPlainPair(t, testStripPrefix) }

func testStripPrefix(t *testing.T, pp protocolPair) {
	row := pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.RequestURI, " ", r.Header.Get("X-Forwarded-Prefix"))
	})
	table := actsTable(1, row)
	s := &table.Services[0]
	s.StripPrefix, s.Routes = true, []string{"/shop", "/a b", "/shop/old/"}
	p := startProxyWith(t, Config{Node: "n1", Hold: time.Millisecond}, &turnCounter{}, table)
	for path, want := range map[string]string{
		"/shop":                   "/ /shop",
		"/shop?x=/shop":           "/?x=/shop /shop",
		"/shop/cart?x=1":          "/cart?x=1 /shop",
		"/shop/old/cart":          "/cart /shop/old",
		"/s%68op/a%2Fb":           "/a%2Fb /s%68op",
		"/a%20b/c%20d":            "/c%20d /a%20b",
		"/shop/api/v1/_crash":     `"code":403`,
		"/shop/api/v1/%5Fcrash":   `"code":403`,
		"/shop/x/../api/v1/_cras": `"code":403`,
		"/shopping":               `"code":404`,
	} {
		if _, got := pp.do(t, "GET", p.url+path, ""); got != want && !(want[0] == '"' && strings.Contains(got, want)) {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
}

// FuzzEncodedPrefixLen checks that cutting the raw target is equivalent to cutting the decoded
// path.
func FuzzEncodedPrefixLen(f *testing.F) {
	f.Add("/s%68op/a%2Fb", 5)
	f.Fuzz(func(t *testing.T, target string, n int) {
		path, err := url.PathUnescape(target)
		if err != nil || n < 0 || n > len(path) {
			return
		}
		if cut := encodedPrefixLen(target, n); http1.PercentDecode(target[:cut]) != path[:n] || http1.PercentDecode(target[cut:]) != path[n:] {
			t.Errorf("%q cut after %d decoded bytes = %q and %q", target, n, target[:cut], target[cut:])
		}
	})
}

func TestLocationGetsStrippedPrefixBack(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		table := actsTable(1, pp.startRow(t, 1, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", r.URL.Query().Get("to"))
			w.WriteHeader(http.StatusFound)
		}))
		table.Services[0].StripPrefix, table.Services[0].Routes = true, []string{"/shop", "shared/shop"}
		table.Services = append(table.Services, Service{Name: "site", Routes: []string{"/login", "shared/"}})
		p := startProxy(t, "n1", &turnCounter{}, table)
		for _, c := range []struct{ from, location, want string }{
			{"h/shop/dir", "/dir/", "/shop/dir/"},
			{"h/s%68op/a", "/b?next=/shop/#top", "/s%68op/b?next=/shop/#top"},
			{"h/shop/a", "/", "/shop/"},
			{"h/shop/a", "/shopping", "/shop/shopping"},
			{"h/shop/dir", "http://h/dir/", "http://h/shop/dir/"},
			{"shared/shop/dir", "/dir/", "/shop/dir/"},
			// The container has added the prefix.
			{"h/shop/a", "/shop", ""},
			{"h/shop/shop", "/shop/", ""},
			{"h/shop/a", "/outer/shop/b", ""},
			// It may mean another service.
			{"h/shop/a", "/login", ""},
			{"shared/shop/a", "/b", ""},
			{"h/shop/a", "http://h/b", ""},
			{"h/shop/dir", "http://other/dir/", ""},
			{"h/shop/a", "//other/b", ""},
			{"h/shop/a", "b/", ""},
		} {
			host, path, _ := strings.Cut(c.from, "/")
			resp, _ := pp.getAsBrowser(t, p.url+"/"+path+"?to="+url.QueryEscape(c.location), host)
			if c.want == "" {
				c.want = c.location
			}
			if got := resp.Header.Get("Location"); got != c.want {
				t.Errorf("%s redirects to %s: Location = %q, want %q", c.from, c.location, got, c.want)
			}
		}
	})
}

func TestServiceVaryIsAppended(t *testing.T) {
	forEachPlainPair(t, func(t *testing.T, pp protocolPair) {
		row := pp.startRow(t, 1, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Vary", "Cookie") })
		for value, want := range map[string]string{"Origin": "Cookie, Origin", "": ""} {
			table := actsTable(1, row)
			table.Services[0].Headers = []Header{{"vary", value}}
			resp, _ := pp.getAsBrowser(t, startProxy(t, "n1", &turnCounter{}, table).url, "h")
			if got := strings.Join(resp.Header.Values("Vary"), ", "); got != want {
				t.Errorf("with Vary %q in the spec: Vary = %q, want %q", value, got, want)
			}
		}
	})
}

package proxy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestStripPrefix checks that a service sees paths without its prefix, and that its internal paths
// stay blocked under any prefix.
func TestStripPrefix(t *testing.T) {
	row := startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.RequestURI, " ", r.Header.Get("X-Forwarded-Prefix"))
	})
	for _, native := range []bool{true, false} {
		table := actsTable(1, row)
		s := &table.Services[0]
		s.StripPrefix, s.Routes = true, []string{"/shop", "/a b", "/shop/old/"}
		p := startProxyWith(t, Config{Node: "n1", Hold: time.Millisecond, NetHTTP: !native}, &turnCounter{}, table)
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
			if _, got := doRequest(t, "GET", p.url+path, ""); got != want && !(want[0] == '"' && strings.Contains(got, want)) {
				t.Errorf("native path %t, %s: %s, want %s", native, path, got, want)
			}
		}
	}
}

// FuzzEncodedPrefixLen checks that cutting the raw target is equivalent to cutting the decoded
// path.
func FuzzEncodedPrefixLen(f *testing.F) {
	f.Add("/s%68op/a%2Fb", 5)
	f.Fuzz(func(t *testing.T, target string, n int) {
		path := percentDecode(target)
		if !escapesValid([]byte(target)) || n < 0 || n > len(path) {
			return
		}
		if cut := encodedPrefixLen(target, n); percentDecode(target[:cut]) != path[:n] || percentDecode(target[cut:]) != path[n:] {
			t.Errorf("%q cut after %d decoded bytes = %q and %q", target, n, target[:cut], target[cut:])
		}
	})
}

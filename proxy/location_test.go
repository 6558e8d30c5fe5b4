package proxy

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestLocationGetsStrippedPrefixBack(t *testing.T) {
	onBothPaths(t, func(t *testing.T, via requestPath) {
		table := actsTable(1, startBackend(t, 1, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", r.URL.Query().Get("to"))
			w.WriteHeader(http.StatusFound)
		}))
		table.Services[0].StripPrefix, table.Services[0].Routes = true, []string{"/shop", "shared/shop"}
		table.Services = append(table.Services, Service{Name: "site", Routes: []string{"/login", "shared/"}})
		p := via.startProxy(t, "n1", &turnCounter{}, table)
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
			resp, _ := getAsBrowser(t, p.url+"/"+path+"?to="+url.QueryEscape(c.location), host)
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
	onBothPaths(t, func(t *testing.T, via requestPath) {
		row := startBackend(t, 1, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Vary", "Cookie") })
		for value, want := range map[string]string{"Origin": "Cookie, Origin", "": ""} {
			table := actsTable(1, row)
			table.Services[0].Headers = []Header{{"vary", value}}
			resp, _ := getAsBrowser(t, via.startProxy(t, "n1", &turnCounter{}, table).url, "h")
			if got := strings.Join(resp.Header.Values("Vary"), ", "); got != want {
				t.Errorf("with Vary %q in the spec: Vary = %q, want %q", value, got, want)
			}
		}
	})
}

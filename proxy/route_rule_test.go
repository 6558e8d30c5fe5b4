package proxy

import (
	"net/http"
	"strings"
	"testing"
)

func (pp protocolPair) getAsBrowser(t *testing.T, url, host string) (*http.Response, string) {
	t.Helper()
	return pp.do(t, "GET", url, "", "Host", host, "Accept", "text/html")
}

func TestServiceHeadersOverrideContainer(t *testing.T) {
	forEachPlainPair(t, testServiceHeadersOverrideContainer)
}

func testServiceHeadersOverrideContainer(t *testing.T, pp protocolPair) {
	table := actsTable(1, pp.startRow(t, 1, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("x-frame-options", "SAMEORIGIN")
		w.Header().Set("X-Powered-By", "magic")
		w.Header().Set("X-Kept", "yes")
	}))
	table.Services[0].Headers = []Header{{"X-Frame-Options", "DENY"}, {"X-Powered-By", ""}, {"Referrer-Policy", "no-referrer"}}
	resp, _ := pp.getAsBrowser(t, startProxy(t, "n1", &turnCounter{}, table).url, "h")
	for name, want := range map[string]string{
		"X-Frame-Options": "DENY", "X-Powered-By": "", "Referrer-Policy": "no-referrer", "X-Kept": "yes",
	} {
		if got := strings.Join(resp.Header.Values(name), ", "); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

// TestServiceRedirects checks that the rest of the path and the query are preserved.
func TestServiceRedirects(t *testing.T) { forEachPlainPair(t, testServiceRedirects) }

func testServiceRedirects(t *testing.T, pp protocolPair) {
	table := actsTable(1, pp.startRows(t, 1)...)
	table.Services[0].Redirects = []Redirect{
		{"/old", "/new"}, {"/old/blog", "https://blog.example"}, {"/home", "/"}, {"/docs", "/manual/"},
		{"/über", "/about"}, {"www.shop.example", "https://shop.example/"},
	}
	p := startProxy(t, "n1", &turnCounter{}, table)
	for from, want := range map[string]string{
		"h/old": "/new", "h/old/": "/new/", "h/old/a%20b?q=1": "/new/a%20b?q=1", "h/older": "", "h/old/blog/7": "https://blog.example/7", "h/%C3%BCber/x": "/about/x",
		"h/docs": "/manual/", "h/docs?q": "/manual/?q", "h/docs/a": "/manual/a",
		"h/home": "/", "h/home?q": "/?q", "h/home/a": "/a",
		"WWW.shop.example:80/cart?x": "https://shop.example/cart?x", "www.shop.example/old": "/new", "shop.example/": "",
	} {
		host, path, _ := strings.Cut(from, "/")
		resp, _ := pp.getAsBrowser(t, p.url+"/"+path, host)
		if got := resp.Header.Get("Location"); got != want || (resp.StatusCode == 308) != (want != "") {
			t.Errorf("%s: got %d with Location %q, want %q", from, resp.StatusCode, got, want)
		}
	}
}

// TestCustomErrorPage checks that browsers get the service's page while no row is available.
func TestCustomErrorPage(t *testing.T) { forEachPlainPair(t, testCustomErrorPage) }

func testCustomErrorPage(t *testing.T, pp protocolPair) {
	table := actsTable(1)
	table.Services[0].Page = "<h1>Back at noon</h1>"
	p := startProxy(t, "n1", &turnCounter{}, table)
	if resp, body := pp.getAsBrowser(t, p.url, "h"); resp.StatusCode != 503 || body != table.Services[0].Page {
		t.Errorf("browser: response = %d %q, want 503 with the page", resp.StatusCode, body)
	}
	if resp, body := pp.do(t, "GET", p.url, ""); resp.StatusCode != 503 || !strings.HasPrefix(body, `{"error"`) {
		t.Errorf("API client: response = %d %q, want 503 with JSON", resp.StatusCode, body)
	}
}

// TestRedirectCannotChangeHost covers request paths that browsers would read as a host.
func TestRedirectCannotChangeHost(t *testing.T) {
	for rest, want := range map[string]string{
		"": "/", "/": "/", "//evil.example": "/evil.example", `/\evil.example`: "/evil.example", "?q": "/?q",
		"/a//b": "/a//b",
	} {
		if got := redirectLocation("/", rest); got != want {
			t.Errorf("redirectLocation(/, %q) = %q, want %q", rest, got, want)
		}
	}
}

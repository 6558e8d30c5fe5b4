package proxy

import (
	"net/http"
	"strings"
)

// errorPageTemplate is the HTML that browsers get instead of a JSON error. It reveals nothing about
// the cluster.
const errorPageTemplate = `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1"><meta name="color-scheme" content="light dark">AGAIN<title>TITLE</title>
<link rel="icon" href="data:,">
<style>
:root{--page:#fbf9f4;--card:#fff;--text:#1d2420;--muted:#5c665f;--line:#dfd9cc;--accent:#1d5c46}
@media (prefers-color-scheme:dark){:root{--page:#121614;--card:#1b211e;--text:#eceee9;--muted:#a5afa8;--line:#353e39;--accent:#8fd0ae}}
body{margin:0;min-height:90vh;display:grid;place-items:center;background:var(--page);color:var(--text);font:1rem/1.5 system-ui,sans-serif}
main{max-width:24rem;margin:1rem;padding:2.5rem 2rem;border:1px solid var(--line);border-radius:1.1rem;background:var(--card);text-align:center}
svg{width:3rem;height:3rem;fill:none;stroke:var(--accent);stroke-width:1.5;stroke-linecap:round;stroke-linejoin:round}
h1{margin:.8rem 0 .6rem;font:600 1.6rem/1.2 Georgia,serif;text-wrap:balance}
p{margin:0;color:var(--muted)}
</style></head>
<body><main><svg viewBox="0 0 24 24" aria-hidden="true"><circle cx="12" cy="12" r="10"/><path d="ICON"/></svg><h1>TITLE</h1><p>TEXT</p></main></body></html>
`

// autoRefresh makes the browser reload after about as long as a new container needs to start.
const autoRefresh = `<meta http-equiv="refresh" content="3">`

func renderErrorPage(title, text, icon, refresh string) []byte {
	return []byte(strings.NewReplacer("TITLE", title, "TEXT", text, "ICON", icon, "AGAIN", refresh).Replace(errorPageTemplate))
}

// SVG paths that the page draws inside a circle.
const (
	iconClock   = "M12 6.5V12l3.5 2"
	iconLock    = "M8.5 11h7v5h-7zM10 11V9.5a2 2 0 0 1 4 0V11"
	iconCompass = "M16 8l-2.5 5.5L8 16l2.5-5.5z"
)

var (
	pageNotFound    = renderErrorPage("Page not found", "There is no such page here. Check the address for typos.", iconCompass, "")
	pageUnavailable = renderErrorPage("One moment, please",
		"This site is temporarily unavailable. The page will reload automatically when it’s back.", iconClock, autoRefresh)
	pageForbidden       = renderErrorPage("Access denied", "This site is not available from your network.", iconLock, "")
	pageUnauthorized    = renderErrorPage("Please sign in", "Reload the page to enter your user name and password.", iconLock, "")
	pageTooManyRequests = renderErrorPage("Too many requests", "Please wait a moment, and then reload the page.", iconClock, "")
)

// errorPage returns the HTML page for the response, or nil if browsers get the JSON error too, as
// for errors that only hand-made requests cause.
func (r *localResponse) errorPage() []byte {
	if r.customPage != nil {
		return r.customPage
	}
	switch r.status {
	case http.StatusNotFound:
		return pageNotFound
	case http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return pageUnavailable
	}
	return nil
}

// acceptsHTML reports whether the request is a browser's page load. Only those list text/html in
// Accept.
func acceptsHTML(method, accept string) bool {
	return (method == http.MethodGet || method == http.MethodHead) && strings.Contains(accept, "text/html")
}

func (r *request) acceptsHTML() bool { return acceptsHTML(r.Method, r.Get("Accept")) }

// content returns the response body and the header fields that describe it.
func (r *localResponse) content(browser bool) (fields string, body []byte) {
	if body = r.errorPage(); browser && body != nil {
		return "Content-Type: text/html; charset=utf-8\r\nCache-Control: no-store\r\nVary: Accept\r\n" + r.fields, body
	}
	if contentType := r.contentType(); contentType != "" {
		fields = "Content-Type: " + contentType + "\r\n"
	}
	return fields + r.fields, r.body()
}

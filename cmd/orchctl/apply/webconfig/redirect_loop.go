package webconfig

import (
	"regexp"
	"slices"
	"strings"
)

// RedirectLoop is a directive of nginx that takes every request for plain HTTP, although the nodes' proxy has
// terminated TLS.
type RedirectLoop struct {
	File string
	Line int
	// IsRedirect is set if nginx itself redirects to HTTPS. Otherwise it tells the application that the scheme is http.
	IsRedirect bool
}

// sameHostRE matches a URL that leads to the request's own host, over HTTPS.
var sameHostRE = regexp.MustCompile(`^https://\$\{?(host|http_host|server_name)\b`)

// FindRedirectLoop returns the first such directive that the proxy's requests can reach.
func (c *Config) FindRedirectLoop() (loop RedirectLoop, found bool) {
	return c.findRedirectLoop(slices.Concat(c.load(nginx{})...))
}

// findRedirectLoop skips if blocks, because their condition may test the proxy's X-Forwarded-Proto.
func (c *Config) findRedirectLoop(block []directive) (loop RedirectLoop, found bool) {
	for _, d := range block {
		redirects := d.name == "return" && (sameHostRE.MatchString(d.arg(0)) || sameHostRE.MatchString(d.arg(1)))
		setsScheme := d.name == "proxy_set_header" && strings.EqualFold(d.arg(0), "X-Forwarded-Proto")
		if redirects || (setsScheme && d.arg(1) == "$scheme") {
			return RedirectLoop{File: d.file, Line: d.line, IsRedirect: redirects}, true
		}

		addresses, _ := nginx{}.listeners(d)
		if d.name != "location" && !slices.ContainsFunc(addresses, c.container.receivesRequestsAt) {
			continue
		}
		if loop, found := c.findRedirectLoop(d.block); found {
			return loop, true
		}
	}

	return RedirectLoop{}, false
}

package acts

import (
	"net"
	"net/http"
	"net/netip"
	"strings"
)

var (
	errPlainHTTP = newRequestError(http.StatusForbidden, "password: this site accepts passwords only over HTTPS; "+
		"use its https:// address, or ask its operator to set up HTTPS or to set ACTS_PLAIN_HTTP=true")
	errNotLocal = newRequestError(http.StatusForbidden, "this site has no accounts, so it accepts no changes from "+
		"the internet; its operator can set ACTS_ACCOUNTS=true, or ACTS_ACCOUNTS=false to let anyone change anything")
	errTestRoute = newRequestError(http.StatusForbidden,
		"this route is for tests of the original API; it needs ACTS_ACCOUNTS=false")
)

// sharedAddresses are those of RFC 6598, which VPNs such as Tailscale use.
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

// isFromInternet reports whether the peer, or any hop before it, has a public address. A client can add hops to
// X-Forwarded-For, but cannot remove its own.
func isFromInternet(r *http.Request) bool {
	peer, _, _ := net.SplitHostPort(r.RemoteAddr)
	if !isLocalAddress(peer) {
		return true
	}

	for _, hops := range r.Header.Values("X-Forwarded-For") {
		for hop := range strings.SplitSeq(hops, ",") {
			if !isLocalAddress(strings.TrimSpace(hop)) {
				return true
			}
		}
	}
	return false
}

func isLocalAddress(text string) bool {
	addr, _ := netip.ParseAddr(text) // an invalid address is in none of the ranges
	addr = addr.Unmap()
	return addr.IsLoopback() || addr.IsPrivate() || addr.IsLinkLocalUnicast() || sharedAddresses.Contains(addr)
}

// needsHTTPS reports whether a password in this request would cross the internet unencrypted, against the settings.
func (s *Service) needsHTTPS(r *http.Request) bool {
	return s.accounts && !s.plainHTTP && !isHTTPS(r) && isFromInternet(r)
}

func isHTTPS(r *http.Request) bool {
	return r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https"
}

// takingPassword guards a route whose body has a password.
func (s *Service) takingPassword(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.needsHTTPS(r) {
			s.handleError(w, r, errPlainHTTP)
			return
		}
		next(w, r)
	}
}

// onlyForTests guards a route with which anyone could disturb a site that has users.
func (s *Service) onlyForTests(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if s.accounts {
			s.handleError(w, r, errTestRoute)
			return
		}
		next(w, r)
	}
}

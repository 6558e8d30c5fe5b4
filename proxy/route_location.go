package proxy

import (
	"strings"

	"orch/proxy/http1"
)

// editLocation restores in the parsed response's Location what its row could not know.
func (b *requestBuffers) editLocation() {
	state := &b.state
	onPublishedPort := state.listenerService != "" && !state.inside
	if b.req.stripLen == 0 && !onPublishedPort {
		return
	}

	for i := range b.resp.Fields {
		f := &b.resp.Fields[i]
		if !http1.EqualFold(f.Name, "location") {
			continue
		}

		location, target := unsafeString(f.Value), unsafeString(b.req.Target)
		if onPublishedPort {
			f.Value = unsafeBytes(state.restorePort(location, target))
		} else {
			f.Value = unsafeBytes(state.restorePrefix(location, target))
		}
	}
}

// restorePort returns a Location with the published port that its request came to. Some applications, such as
// MediaWiki, take X-Forwarded-Proto to mean port 80.
//
// The port is only added if no service has that URL on port 80, so that the redirect would have failed. It is not
// added behind another proxy, which may serve port 80, nor if the client would repeat its request.
func (rs *requestState) restorePort(location, target string) string {
	port := portOfHost(unsafeBytes(rs.host))
	if len(port) == 0 || rs.peer.isTrustedProxy() {
		return location
	}

	name := rs.host[:len(rs.host)-len(port)-1]
	rest, ok := strings.CutPrefix(location, "http://"+name)
	if !ok || !strings.HasPrefix(rest, "/") || rest == target {
		return location
	}

	path, _, _ := strings.Cut(rest, "?")
	if rs.routing.match(name, http1.PercentDecode(path)) != nil {
		return location
	}
	return "http://" + rs.host + rest
}

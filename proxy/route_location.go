package proxy

import "strings"

// editLocation restores in the parsed response's Location what its row could not know.
func (b *requestBuffers) editLocation() {
	state := &b.state
	onPublishedPort := state.listenerService != "" && !state.inside
	if b.req.stripLen == 0 && !onPublishedPort {
		return
	}

	for i := range b.resp.fields {
		f := &b.resp.fields[i]
		if !equalFold(f.name, "location") {
			continue
		}

		location, target := unsafeString(f.value), unsafeString(b.req.target)
		if onPublishedPort {
			f.value = unsafeBytes(state.restorePort(location, target))
		} else {
			f.value = unsafeBytes(state.restorePrefix(location, target))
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
	if rs.routing.match(name, percentDecode(path)) != nil {
		return location
	}
	return "http://" + rs.host + rest
}

package proxy

import "strings"

// restorePrefix returns the Location of a response to a request whose route was stripped, with that
// prefix restored if the container evidently meant one of its own paths. target is the request
// target as the client sent it.
//
// A container may also add the prefix itself, or redirect to another service on the same host. So
// only two cases change: a redirect that appends a slash to the requested path, and a path that no
// service has a route for.
func (rs *requestState) restorePrefix(location, target string) string {
	origin, rest := "", location
	for _, scheme := range [...]string{"http://", "https://"} {
		if ownOrigin := scheme + rs.host; strings.HasPrefix(location, ownOrigin+"/") {
			origin, rest = ownOrigin, location[len(ownOrigin):]
		}
	}

	if !strings.HasPrefix(rest, "/") || strings.HasPrefix(rest, "//") || strings.HasPrefix(rest, `/\`) {
		return location // relative, or another host
	}

	path := rest
	if i := strings.IndexAny(path, "?#"); i >= 0 {
		path = path[:i]
	}

	path = percentDecode(path)
	if strings.Contains(path+"/", rs.path[:rs.stripLen]+"/") {
		return location
	}

	appendsSlash := path == stripPath(rs.path, rs.stripLen)+"/"
	if !appendsSlash && (origin != "" || rs.routing.match(rs.host, path) != nil) {
		return location
	}

	return origin + target[:encodedPrefixLen(target, rs.stripLen)] + rest
}

// restoreLocation applies restorePrefix to the parsed response.
func (b *requestBuffers) restoreLocation() {
	for i := range b.resp.fields {
		if f := &b.resp.fields[i]; equalFold(f.name, "location") {
			f.value = []byte(b.state.restorePrefix(unsafeString(f.value), unsafeString(b.req.target)))
		}
	}
}

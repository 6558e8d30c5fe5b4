package proxy

import "strings"

// restorePrefix returns the Location of a response to a request whose route was stripped, with that
// prefix restored if the container evidently meant one of its own paths. target is the request
// target as the client sent it.
//
// A container may also add the prefix itself, or redirect to another service on the same host. So
// only two cases change: a redirect that appends a slash to the requested path, and a path that no
// service has a route for.
func (t *requestState) restorePrefix(location, target string) string {
	origin, rest := "", location
	for _, scheme := range [...]string{"http://", "https://"} {
		if own := scheme + t.host; strings.HasPrefix(location, own+"/") {
			origin, rest = own, location[len(own):]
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
	if strings.Contains(path+"/", t.path[:t.stripLen]+"/") {
		return location
	}
	appendsSlash := path == stripPath(t.path, t.stripLen)+"/"
	if !appendsSlash && (origin != "" || t.routing.match(t.host, path) != nil) {
		return location
	}
	return origin + target[:encodedPrefixLen(target, t.stripLen)] + rest
}

// restoreLocation applies restorePrefix to the parsed response.
func (w *requestBuffers) restoreLocation() {
	for i := range w.resp.fields {
		if f := &w.resp.fields[i]; equalFold(f.name, "location") {
			f.value = []byte(w.state.restorePrefix(unsafeString(f.value), unsafeString(w.req.target)))
		}
	}
}

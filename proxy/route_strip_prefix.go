package proxy

import (
	"strings"

	"orch/proxy/http1"
)

// forwardedPrefixHeader tells a service which prefix was stripped, so that it can generate links.
const forwardedPrefixHeader = "X-Forwarded-Prefix"

// stripLength returns how many bytes to strip from a decoded path: the length of the matching route
// if the service has StripPrefix, and otherwise 0.
func (s *service) stripLength(path string) int {
	if !s.StripPrefix {
		return 0
	}
	longest := 0
	for _, r := range s.Routes {
		prefix := strings.TrimSuffix(r[max(strings.IndexByte(r, '/'), 0):], "/")
		if len(prefix) > longest && strings.HasPrefix(path, prefix) && (len(path) == len(prefix) || path[len(prefix)] == '/') {
			longest = len(prefix)
		}
	}
	return longest
}

// pathSuffix returns a path or target without its first n bytes, and whether the result needs a
// leading slash.
func pathSuffix[T []byte | string](path T, n int) (rest T, slash bool) {
	return path[n:], n == len(path) || path[n] != '/'
}

// stripPath returns the path as the service sees it.
func stripPath(path string, stripLen int) string {
	if stripLen == 0 {
		return path
	}
	rest, slash := pathSuffix(path, stripLen)
	if slash {
		return "/" + rest
	}
	return rest
}

// encodedPrefixLen returns how many bytes of a raw target encode the first n bytes of its decoded
// path.
func encodedPrefixLen[T []byte | string](target T, n int) int {
	i := 0
	for ; n > 0 && i < len(target); n-- {
		if target[i] == '%' {
			i += 2
		}
		i++
	}
	return min(i, len(target))
}

// appendTarget appends the request target to send upstream.
func (r *request) appendTarget(b []byte) []byte {
	if r.stripLen == 0 {
		return append(b, r.Target...)
	}
	rest, slash := pathSuffix(r.Target, r.stripLen)
	if slash {
		b = append(b, '/')
	}
	return append(b, rest...)
}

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

	path = http1.PercentDecode(path)
	if strings.Contains(path+"/", rs.path[:rs.stripLen]+"/") {
		return location
	}

	appendsSlash := path == stripPath(rs.path, rs.stripLen)+"/"
	if !appendsSlash && (origin != "" || rs.routing.match(rs.host, path) != nil) {
		return location
	}

	return origin + target[:encodedPrefixLen(target, rs.stripLen)] + rest
}

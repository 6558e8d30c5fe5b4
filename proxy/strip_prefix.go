package proxy

import "strings"

// forwardedPrefixHeader tells a service what was cut, for the links that it writes.
const forwardedPrefixHeader = "X-Forwarded-Prefix"

// stripLength is how much of a decoded path a service does not get to see: the route that it came by,
// where the service wants to be asked as if it were alone.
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

// pathSuffix is what is left of a path, or of a target, behind its first n bytes.
func pathSuffix[T []byte | string](path T, n int) (rest T, slash bool) {
	return path[n:], n == len(path) || path[n] != '/'
}

// stripPath is the path as the service sees it.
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

// encodedPrefixLen is how many bytes of a target, as it was sent, stand for the first n of its decoded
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

// appendTarget appends a request's target as its row gets it.
func (r *request) appendTarget(b []byte) []byte {
	if r.stripLen == 0 {
		return append(b, r.target...)
	}
	rest, slash := pathSuffix(r.target, r.stripLen)
	if slash {
		b = append(b, '/')
	}
	return append(b, rest...)
}

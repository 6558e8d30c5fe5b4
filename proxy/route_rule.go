package proxy

import (
	"net/http"
	"slices"
	"strings"

	"orch/proxy/http1"
)

// Header is set on every response of a service, replacing the container's value. An empty value
// removes the header. Vary is the exception: it is added to the container's value.
type Header struct {
	Name  string `json:"Name"`
	Value string `json:"Value"`
}

// replaces reports whether the container's header of that name is dropped. Without its Vary, a
// cache could serve one user's response to another.
func (h Header) replaces() bool { return h.Value == "" || !http1.EqualFold(h.Name, "vary") }

// Redirect redirects the requests for a host or a path prefix.
type Redirect struct {
	From string `json:"From"`
	To   string `json:"To"`
}

// overridesHeader reports whether the service replaces or removes the named header.
func (s *service) overridesHeader(name []byte) bool {
	for i := range s.Headers {
		if h := s.Headers[i].Name; len(h) == len(name) && strings.EqualFold(h, unsafeString(name)) && s.Headers[i].replaces() {
			return true
		}
	}
	return false
}

// encodeHeaders returns the service's headers in wire format.
func encodeHeaders(headers []Header) (b []byte) {
	for _, h := range headers {
		if h.Value != "" {
			b = http1.AppendField(b, h.Name, []byte(h.Value))
		}
	}
	return b
}

// encodeLocalHeaders returns the headers that also apply to the proxy's own responses, such as those
// of CORS and HSTS. It leaves out those that would misdescribe an error page or let it be cached.
func encodeLocalHeaders(headers []Header) string {
	return string(encodeHeaders(slices.DeleteFunc(slices.Clone(headers), func(h Header) bool {
		name := strings.ToLower(h.Name)
		return strings.HasPrefix(name, "content-") || strings.HasSuffix(name, "cache-control") || slices.Contains([]string{
			"etag", "expires", "last-modified", "location", "refresh", "retry-after", "surrogate-control", "www-authenticate",
		}, name)
	})))
}

// matchRedirect returns the redirect for a request, or nil. path is decoded, and target is as the
// client sent it. Everything after the replaced part is kept, including the query.
func (s *service) matchRedirect(host, path, target string) error {
	if len(s.Redirects) == 0 || !strings.HasPrefix(target, "/") {
		return nil
	}

	var buf [maxHostLen]byte
	name := appendNormalizedHost(buf[:0], host)
	for _, r := range s.Redirects { // longest path first, then hosts
		if !strings.HasPrefix(r.From, "/") {
			if r.From == string(name) {
				return &localResponse{status: http.StatusPermanentRedirect, location: redirectLocation(r.To, target)}
			}
			continue
		}

		from := strings.TrimSuffix(r.From, "/")
		if strings.HasPrefix(path, from) && (len(path) == len(from) || path[len(from)] == '/') {
			return &localResponse{
				status:   http.StatusPermanentRedirect,
				location: redirectLocation(r.To, target[encodedPrefixLen(target, len(from)):]),
			}
		}
	}

	return nil
}

// redirectLocation joins a redirect's destination with the rest of the request target. It collapses
// leading slashes and backslashes, which browsers would read as another host.
func redirectLocation(to, rest string) string {
	if rest == "" || rest[0] == '?' {
		return to + rest
	}
	to = strings.TrimSuffix(to, "/")
	if path := strings.TrimLeft(rest, `/\`); to == "" || path != rest {
		rest = "/" + path
	}
	return to + rest
}

func sortRedirects(redirects []Redirect) []Redirect {
	out := slices.Clone(redirects)
	slices.SortStableFunc(out, func(a, b Redirect) int {
		path := func(r Redirect) int {
			if strings.HasPrefix(r.From, "/") {
				return len(r.From)
			}
			return 0
		}
		return path(b) - path(a)
	})
	return out
}

// forService returns the response with the service's headers, and with its own error page if the
// status is 502 to 504. s may be nil.
func (r *localResponse) forService(s *service) *localResponse {
	if s == nil || (s.Page == "" && s.localHeaderLines == "") {
		return r
	}
	own := *r
	own.fields += s.localHeaderLines
	if s.Page != "" && r.status >= http.StatusBadGateway && r.status <= http.StatusGatewayTimeout {
		own.customPage = []byte(s.Page)
	}
	return &own
}

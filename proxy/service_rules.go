package proxy

import (
	"net/http"
	"slices"
	"strings"
)

// Header is one that every answer of a service has, in place of the row's own; an empty value
// takes that away. Only Vary is added to the row's own.
type Header struct{ Name, Value string }

// replaces reports whether the container's header of that name is dropped. Without its Vary, a
// cache could serve one user's response to another.
func (h Header) replaces() bool { return h.Value == "" || !equalFold(h.Name, "vary") }

// Redirect sends clients elsewhere: those of a host, or of what is below a path.
type Redirect struct{ From, To string }

// overridesHeader says whether the service replaces or removes a header.
func (s *service) overridesHeader(name []byte) bool {
	for i := range s.Headers {
		if h := s.Headers[i].Name; len(h) == len(name) && strings.EqualFold(h, unsafeString(name)) && s.Headers[i].replaces() {
			return true
		}
	}
	return false
}

// encodeHeaders are the service's headers as they go on the wire.
func encodeHeaders(headers []Header) (b []byte) {
	for _, h := range headers {
		if h.Value != "" {
			b = appendField(b, h.Name, []byte(h.Value))
		}
	}
	return b
}

// matchRedirect is where a request has to go instead, or nil. The path is decoded, the target as it was
// sent; what is behind the part that is replaced stays, the query too.
func (s *service) matchRedirect(host, path, target string) error {
	if len(s.Redirects) == 0 || !strings.HasPrefix(target, "/") {
		return nil
	}
	var buf [maxHostLen]byte
	name := appendNormalizedHost(buf[:0], host)
	for _, r := range s.Redirects { // the longest path first, then the hosts
		if !strings.HasPrefix(r.From, "/") {
			if r.From == string(name) {
				return &localResponse{status: http.StatusPermanentRedirect, location: redirectLocation(r.To, target)}
			}
			continue
		}
		from := strings.TrimSuffix(r.From, "/")
		if strings.HasPrefix(path, from) && (len(path) == len(from) || path[len(from)] == '/') {
			return &localResponse{status: http.StatusPermanentRedirect, location: redirectLocation(r.To, target[encodedPrefixLen(target, len(from)):])}
		}
	}
	return nil
}

// redirectLocation is where a redirect leads with what was behind the part that it replaces. Two slashes, or
// what browsers take for them, would name another host.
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

// withServicePage is the refusal with the page of the service that could not answer.
func (r *localResponse) withServicePage(s *service) *localResponse {
	if s == nil || s.Page == "" || r.status < http.StatusBadGateway || r.status > http.StatusGatewayTimeout {
		return r
	}
	own := *r
	own.customPage = []byte(s.Page)
	return &own
}

package proxy

import (
	"bytes"
	"slices"
	"strings"
)

// route maps a path prefix to a service. The list that holds it determines the hosts it applies to.
type route struct {
	prefix  string
	service *service
}

// addRoute adds a route in the format of Service.Routes.
func (r *routingTable) addRoute(text string, s *service) {
	slash := max(strings.IndexByte(text, '/'), 0)
	host, x := text[:slash], route{text[slash:], s}
	if host == "" {
		r.routes = append(r.routes, x)
		return
	}
	if r.hosts == nil {
		r.hosts = map[string][]route{}
	}
	host = strings.TrimPrefix(host, "*") // the remaining leading dot cannot collide with a real host name
	r.hosts[host] = append(r.hosts[host], x)
}

// sortRoutes must be called after all routes have been added.
func (r *routingTable) sortRoutes() {
	longestFirst := func(a, b route) int { return len(b.prefix) - len(a.prefix) }
	slices.SortStableFunc(r.routes, longestFirst)
	for _, routes := range r.hosts {
		slices.SortStableFunc(routes, longestFirst)
	}
}

// match returns the service for a request. Routes for the exact host come first, then wildcard
// hosts from longest to shortest, then routes for all hosts. Within each group the longest prefix
// wins.
func (r *routingTable) match(host, path string) *service {
	if r.hosts != nil {
		if s, _ := r.matchHost(host, path); s != nil {
			return s
		}
	}
	return matchPrefix(r.routes, path)
}

// matchHost searches the routes that have a host. known reports whether any of them covers host.
func (r *routingTable) matchHost(host, path string) (s *service, known bool) {
	var buf [maxHostLen]byte
	for name := appendNormalizedHost(buf[:0], host); len(name) > 0; {
		if routes, ok := r.hosts[string(name)]; ok {
			known = true
			if s := matchPrefix(routes, path); s != nil {
				return s, true
			}
		}
		dot := bytes.IndexByte(name[1:], '.')
		if dot < 0 {
			break
		}
		name = name[1+dot:]
	}
	return nil, known
}

// noRouteError returns the response to a request that matches no service.
func (r *routingTable) noRouteError(host string) error {
	if r.table.Unavailable { // other nodes may have a route
		return errNodeUnavailable
	}
	if r.isPreviewHost(host) {
		return errNoPreviewRoute
	}
	if r.hosts != nil && len(r.routes) == 0 {
		if _, known := r.matchHost(host, ""); !known {
			return errNoHost
		}
	}
	return errNoService
}

// matchPrefix returns the service with the longest prefix of path that ends at a segment boundary.
func matchPrefix(routes []route, path string) *service {
	for i := range routes {
		x := &routes[i]
		if strings.HasPrefix(path, x.prefix) &&
			(strings.HasSuffix(x.prefix, "/") || len(path) == len(x.prefix) || path[len(x.prefix)] == '/') {
			return x.service
		}
	}
	return nil
}

// maxHostLen is the maximum length of a DNS name in bytes.
const maxHostLen = 253

// appendNormalizedHost appends host in lower case, without its port and trailing dot. It returns
// nil if host is too long for a DNS name.
func appendNormalizedHost(b []byte, host string) []byte {
	if i := strings.IndexByte(host, ':'); i >= 0 {
		host = host[:i] // also truncates IPv6 addresses, which no service uses as a host
	}
	host = strings.TrimSuffix(host, ".")
	if len(host) > maxHostLen {
		return nil
	}
	for i := range len(host) {
		c := host[i]
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		b = append(b, c)
	}
	return b
}

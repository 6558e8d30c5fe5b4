package proxy

import (
	"bytes"
	"slices"
	"strings"
)

// route is a path prefix and whose it is, under the hosts of the list that it stands in.
type route struct {
	prefix  string
	service *service
}

// addRoute takes in a route as Service.Routes has it.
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
	host = strings.TrimPrefix(host, "*") // no name begins with the dot that is left
	r.hosts[host] = append(r.hosts[host], x)
}

// sortRoutes is called when all routes have been added.
func (r *routingTable) sortRoutes() {
	longestFirst := func(a, b route) int { return len(b.prefix) - len(a.prefix) }
	slices.SortStableFunc(r.routes, longestFirst)
	for _, routes := range r.hosts {
		slices.SortStableFunc(routes, longestFirst)
	}
}

// match finds the service for a request: of the routes that fit, one of its very host goes
// before one of the hosts below a name, the longest first, and that before one for every
// host; then the longest prefix wins.
func (r *routingTable) match(host, path string) *service {
	if r.hosts != nil {
		if s, _ := r.matchHost(host, path); s != nil {
			return s
		}
	}
	return matchPrefix(r.routes, path)
}

// matchHost finds it among the routes that have a host, and says whether the host is one of theirs.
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

// noRouteError says what a request is told for which there is no service.
func (r *routingTable) noRouteError(host string) error {
	if r.table.Away { // other nodes may know of one
		return errNodeUnavailable
	}
	if r.hosts != nil && len(r.routes) == 0 {
		if _, known := r.matchHost(host, ""); !known {
			return errNoHost
		}
	}
	return errNoService
}

// matchPrefix finds the service of a path: the longest prefix that ends at a segment.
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

// maxHostLen is the most that a name in DNS can have, in bytes.
const maxHostLen = 253

// appendNormalizedHost appends what Host names, in lower case, without the port and the dot at its end;
// nothing where that can be no name.
func appendNormalizedHost(b []byte, host string) []byte {
	if i := strings.IndexByte(host, ':'); i >= 0 {
		host = host[:i] // an IPv6 address too, which no service has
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

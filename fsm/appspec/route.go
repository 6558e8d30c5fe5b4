package appspec

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/lazyregexp"
)

// Route matches requests by host and path prefix.
type Route struct {
	Host string // empty matches any host that no other route has
	Path string
}

func (r Route) String() string { return r.Host + r.Path }

// NormalRoute returns a route in the form used for comparison. The host is as in NormalHost. The
// path prefix is decoded, and has no empty or dot segments and no trailing slash, so /shop, /shop/,
// //shop and /%73hop are equal.
func NormalRoute(host, prefix string) Route {
	return Route{NormalHost(host), path.Clean("/" + unescapePath(prefix))}
}

// unescapePath decodes %XX. A string with an invalid escape is returned unchanged.
func unescapePath(s string) string {
	out := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] != '%' {
			out = append(out, s[i])
			continue
		}
		if i+2 >= len(s) {
			return s
		}
		b, err := strconv.ParseUint(s[i+1:i+3], 16, 8)
		if err != nil {
			return s
		}
		out = append(out, byte(b))
		i += 2
	}
	return string(out)
}

// Names returns the hosts of a spec. A spec without hosts serves any host, which is written as "".
func (s Spec) Names() []string {
	if len(s.Hosts) == 0 {
		return []string{""}
	}
	return s.Hosts
}

// NormalRoutes returns the normalized routes of a spec: every path prefix for every host. No prefix means
// all paths.
func (s Spec) NormalRoutes() []Route {
	prefixes := s.Routes
	if len(prefixes) == 0 && s.Public() {
		prefixes = []string{"/"}
	}
	out := make([]Route, 0, len(prefixes))
	for _, host := range s.Names() {
		for _, p := range prefixes {
			out = append(out, NormalRoute(host, p))
		}
	}
	return out
}

const (
	// MaxHosts limits the hosts of a service to the number of names that public CAs allow in a
	// certificate.
	MaxHosts = 100
	// MaxHostRoutes limits hosts times path prefixes for a service, because every node keeps all
	// combinations in memory.
	MaxHostRoutes = 1000
)

// NormalHost returns a host in the form used for comparison: lower case, without a trailing dot.
// Non-ASCII letters are left alone, because they are converted when a spec is read.
func NormalHost(host string) string {
	return strings.TrimSuffix(strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, host), ".")
}

var (
	hostPatternRE = lazyregexp.New(`^(\*\.)?([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?\.)*[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$`)
	numericRE     = lazyregexp.New(`(^|\.)[0-9]+$`)
	addressRE     = lazyregexp.New(`^(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])(\.(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])){3}$`)
)

// EndsInNumber reports whether the last label of a host is a number, as in an IPv4 address.
func EndsInNumber(host string) bool { return numericRE.MatchString(host) }

// ValidHost reports whether host is a DNS name, a wildcard name or an IPv4 address. Browsers treat
// any host that ends in a number as an IPv4 address.
func ValidHost(host string) bool {
	h := NormalHost(host)
	return len(h) <= 253 && hostPatternRE.MatchString(h) && (!EndsInNumber(h) || addressRE.MatchString(h))
}

// expectedHost describes what to write instead of an invalid host.
func expectedHost(host string) string {
	name, path := host, ""
	if _, after, ok := strings.Cut(name, "://"); ok {
		name = after
	}
	if i := strings.IndexAny(name, "/?#"); i >= 0 {
		name, path = name[:i], strings.Trim(name[i:], "/")
	}

	name, port, _ := strings.Cut(name, ":")
	switch {
	case host == "*" || host == "*.":
		return "a name such as *.example.com; omit hosts to serve any host"
	case strings.Count(host, ":") > 1 && !strings.Contains(host, "://"):
		return "a name or an IPv4 address; omit hosts to serve an IPv6 address"
	case !ValidHost(name):
		return "a name such as shop.example.com, or *.example.com for all its subdomains"
	case path != "":
		return fmt.Sprintf("only the name %s; put paths under routes", name)
	case port != "":
		return fmt.Sprintf("only the name %s; it applies to every port", name)
	}

	return fmt.Sprintf("only the name %s", name)
}

// checkHosts validates the hosts of a spec.
func (s Spec) checkHosts(check func(ok bool, key string, value any, want string)) {
	if n := len(s.Hosts); n > MaxHosts {
		check(false, "hosts", n, fmt.Sprintf("at most %d entries; *.example.com matches all subdomains of example.com", MaxHosts))
		return
	}

	if n := len(s.Hosts) * len(s.Routes); len(s.Hosts) > 0 && n > MaxHostRoutes {
		check(false, "hosts", n, fmt.Sprintf("at most %d combinations of hosts and routes; use fewer, or split the service", MaxHostRoutes))
	}

	first := map[string]int{}
	for i, h := range s.Hosts {
		key, value := fmt.Sprintf("hosts[%d]", i), fmt.Sprintf("%q", h)
		if !ValidHost(h) {
			check(false, key, value, expectedHost(h))
			continue
		}

		if before, duplicate := first[NormalHost(h)]; duplicate {
			check(false, key, "", fmt.Sprintf("%s duplicates hosts[%d]: list it once", value, before))
			continue
		}
		first[NormalHost(h)] = i
	}
}

// UnreachableRedirect returns how to fix the redirect of from, or "" if requests can reach it.
func (s Spec) UnreachableRedirect(from string) (want string) {
	isPath, source := strings.HasPrefix(from, "/"), redirectSource(from)
	switch {
	case !s.Public():
		return "only a public HTTP service redirects: remove it, or remove private or protocol: tcp"
	case strings.HasPrefix(from, "*"):
		return "use a host without *, listed in hosts"
	case strings.ContainsAny(from, "?#"):
		return "use a path without ? or #"
	case isPath && !slices.ContainsFunc(s.NormalRoutes(), func(r Route) bool { return pathWithin(source, r.Path) || pathWithin(r.Path, source) }):
		return "use a path below one of the service's routes, or add " + source + " to routes"
	}

	for _, other := range sortedKeys(s.Redirect) {
		isDuplicate := other < from && redirectSource(other) == source
		hiddenByRoot := !isPath && redirectSource(other) == "/"
		if isDuplicate || hiddenByRoot {
			return "redirect." + other + " takes the same requests: remove one of them"
		}
	}

	return ""
}

// redirectSource returns the host or path of a redirect as the proxy compares it.
func redirectSource(from string) string {
	if strings.HasPrefix(from, "/") {
		return NormalRoute("", from).Path
	}
	return NormalHost(from)
}

// pathWithin reports whether a normalized path equals prefix or is below it.
func pathWithin(path, prefix string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(prefix, "/")+"/")
}

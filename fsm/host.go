package fsm

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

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
	hostPatternRE = regexp.MustCompile(`^(\*\.)?([a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?\.)*[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?$`)
	numericRE     = regexp.MustCompile(`(^|\.)[0-9]+$`)
	addressRE     = regexp.MustCompile(`^(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])(\.(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])){3}$`)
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

// hostChangeSuffix returns the suffix of an event that lists a service's new hosts, or "" if they
// are unchanged. The text is part of the replicated state.
func hostChangeSuffix(before, after Spec) string {
	switch {
	case slices.Equal(before.Hosts, after.Hosts):
		return ""
	case len(after.Hosts) == 0:
		return "; answers to every name"
	}
	return "; answers to " + strings.Join(after.Hosts, ", ")
}

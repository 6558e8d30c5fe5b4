package fsm

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

const (
	// MaxHosts of one service: as many names as public authorities put into one certificate.
	MaxHosts = 100
	// MaxNamed is how many routes a service with hosts may have, each host with each path
	// prefix: every node has them all at hand.
	MaxNamed = 1000
)

// NormalHost is a host as two of them are compared: in lower case, without the dot at its
// end. It leaves other letters than ASCII alone: whoever reads specs has converted them.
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

// ValidHost says whether a service may have that host: a name, *. and a name, or an IPv4
// address, which is what ends with a number to every browser.
func ValidHost(host string) bool {
	h := NormalHost(host)
	return len(h) <= 253 && hostPatternRE.MatchString(h) && (!numericRE.MatchString(h) || addressRE.MatchString(h))
}

// expectedHost says what would be right in place of a host that is not valid.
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
		return "leave hosts out: a service without them answers to every name; *.example.com is every name below example.com"
	case strings.Count(host, ":") > 1 && !strings.Contains(host, "://"):
		return "an IPv6 address can be no host; a service without hosts answers to it"
	case !ValidHost(name):
		return "a name such as shop.example.com, or *.example.com for every name below it"
	case path != "":
		return fmt.Sprintf("the name alone, %s; paths stand below routes", name)
	case port != "":
		return fmt.Sprintf("the name alone, %s; it holds on every port", name)
	}
	return fmt.Sprintf("the name alone, %s", name)
}

// checkHosts finds what is wrong with the hosts of a spec.
func (s Spec) checkHosts(check func(ok bool, key string, value any, want string)) {
	if n := len(s.Hosts); n > MaxHosts {
		check(false, "hosts", fmt.Sprintf("a list of %d", n), fmt.Sprintf("at most %d; *.example.com stands for every name below example.com", MaxHosts))
		return
	}
	if n := len(s.Hosts) * len(s.Routes); len(s.Hosts) > 0 && n > MaxNamed {
		check(false, "hosts", fmt.Sprintf("%d names with %d routes each", len(s.Hosts), len(s.Routes)), fmt.Sprintf("at most %d of both together: name fewer, or make services of them", MaxNamed))
	}
	first := map[string]int{}
	for i, h := range s.Hosts {
		key, value := fmt.Sprintf("hosts[%d]", i), fmt.Sprintf("%q", h)
		if !ValidHost(h) {
			check(false, key, value, expectedHost(h))
			continue
		}
		if before, duplicate := first[NormalHost(h)]; duplicate {
			check(false, key, value, fmt.Sprintf("it is hosts[%d] again: name it once", before))
			continue
		}
		first[NormalHost(h)] = i
	}
}

// hostChangeSuffix ends an event with the names that a service answers to from now on, where they are
// others than before.
func hostChangeSuffix(was, is Spec) string {
	switch {
	case slices.Equal(was.Hosts, is.Hosts):
		return ""
	case len(is.Hosts) == 0:
		return "; answers to every name"
	}
	return "; answers to " + strings.Join(is.Hosts, ", ")
}

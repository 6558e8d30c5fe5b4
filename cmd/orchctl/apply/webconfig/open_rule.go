package webconfig

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// OpenRule is a rule that is meant to admit some addresses, and admits every visitor.
type OpenRule struct {
	Server string // nginx or Apache
	File   string
	Line   int
	Range  string     // as the file has it
	Proxy  netip.Addr // an address of the proxy in that range
	// Fix has the lines that restore the visitor's address. Where completes the sentence "add these lines".
	Fix   []string
	Where string
}

// server is the language of nginx or of Apache.
type server interface {
	name() string
	parse(file, text string) []directive
	// listeners returns the addresses of a virtual host. ok is false for another directive.
	listeners(d directive) (addresses []string, ok bool)
	// isIgnored reports whether the rules in a block admit no HTTP request.
	isIgnored(d directive) bool
	// readScope adds the settings in a block to those that it inherits.
	readScope(block []directive, outer scope, c Container) scope
	// fix returns the lines that make the server trust these proxies, and their place.
	fix(rule addressRule, proxies []netip.Prefix) (lines []string, where string)
}

// addressRule admits or denies a range. The first rule that matches a client decides.
type addressRule struct {
	directive
	text   string
	prefix netip.Prefix
	admits bool
}

// scope has the settings that are in effect in a block.
type scope struct {
	rules []addressRule
	// deniesOthers is set if a client that matches no rule is denied, and skipsLogin if it needs a password instead.
	deniesOthers, skipsLogin bool

	// The server takes the client's address from header, if the request comes from a trusted address.
	header  string
	trusted []netip.Prefix
	// restoredAt is the last directive that has set either.
	restoredAt directive
}

// forwardingHeaders are those that the proxy sets. It removes others, such as CF-Connecting-IP.
var forwardingHeaders = []string{"x-forwarded-for", "x-real-ip"}

func (s scope) restores(proxy netip.Addr) bool {
	return slices.Contains(forwardingHeaders, strings.ToLower(s.header)) &&
		slices.ContainsFunc(s.trusted, func(p netip.Prefix) bool { return p.Contains(proxy) })
}

// restricts reports whether some addresses are admitted, and others are not.
func (s scope) restricts() bool {
	admits := slices.ContainsFunc(s.rules, func(r addressRule) bool { return r.admits })
	return admits && (s.deniesOthers || s.skipsLogin)
}

// FindOpenRule returns the first rule that admits an address of the proxy, unless the server restores the visitor's.
// It calls readNodes only if the configuration restricts addresses.
func (c *Config) FindOpenRule(readNodes func() ([]netip.Addr, error)) (rule OpenRule, found bool, err error) {
	servers := []server{nginx{}}
	if !restoresAddressInImage(c.container.Image) {
		servers = append(servers, apache{readsHtaccess: c.runsApache()})
	}

	for _, s := range servers {
		restricted := c.restrictedScopes(s)
		if len(restricted) == 0 {
			continue
		}

		nodes, err := readNodes()
		if err != nil {
			return OpenRule{}, false, err
		}

		proxies := proxyAddresses(nodes)
		for _, sc := range restricted {
			if rule, found := sc.findOpenRule(s, proxies); found {
				return rule, true, nil
			}
		}
	}

	return OpenRule{}, false, nil
}

func (s scope) findOpenRule(srv server, proxies []netip.Addr) (OpenRule, bool) {
	for _, proxy := range proxies {
		i := slices.IndexFunc(s.rules, func(r addressRule) bool { return r.prefix.Contains(proxy) })
		if i < 0 || !s.rules[i].admits || s.restores(proxy) {
			continue
		}

		rule := s.rules[i]
		fix, where := srv.fix(rule, coveringRanges(proxies))
		if at := s.restoredAt; at.file != "" { // lines elsewhere would hide those settings, or be hidden by them
			where = fmt.Sprintf("beside %s:%d, and remove the settings there that they repeat or contradict",
				at.file, at.line)
		}
		return OpenRule{Server: srv.name(), File: rule.file, Line: rule.line, Range: rule.text, Proxy: proxy,
			Fix: fix, Where: where}, true
	}
	return OpenRule{}, false
}

// restrictedScopes returns the scopes that the proxy's requests can reach, and that admit only some addresses.
func (c *Config) restrictedScopes(s server) []scope {
	var global, hosts []directive
	roots := c.load(s)
	for _, root := range roots {
		for _, d := range root {
			addresses, isHost := s.listeners(d)
			if !isHost {
				global = append(global, d)
			} else if slices.ContainsFunc(addresses, c.container.receivesRequestsAt) {
				hosts = append(hosts, d)
			}
		}
	}

	if len(hosts) == 0 {
		hosts = []directive{{}} // the image has the virtual host
	}

	w := scopeWalk{server: s, container: c.container}
	outer := s.readScope(global, scope{}, c.container)
	for _, host := range hosts {
		inHost := w.visit(host.block, outer)
		w.visitBlocks(global, inHost) // Apache applies its sections to every virtual host
	}
	return w.restricted
}

// scopeWalk collects the scopes that restrict addresses.
type scopeWalk struct {
	server     server
	container  Container
	restricted []scope
}

func (w *scopeWalk) visit(block []directive, outer scope) scope {
	s := w.server.readScope(block, outer, w.container)
	if s.restricts() {
		w.restricted = append(w.restricted, s)
	}
	w.visitBlocks(block, s)
	return s
}

func (w *scopeWalk) visitBlocks(directives []directive, outer scope) {
	outer.rules = nil // they have been collected
	for _, d := range directives {
		if len(d.block) > 0 && !w.server.isIgnored(d) {
			w.visit(d.block, outer)
		}
	}
}

// receivesRequestsAt reports whether the proxy's requests can arrive at a listener such as 80, *:80 or 127.0.0.1.
func (c Container) receivesRequestsAt(listener string) bool {
	listener = c.substitute(listener)
	host, port := "", listener
	if i := strings.LastIndexByte(listener, ':'); i > strings.LastIndexByte(listener, ']') {
		host, port = listener[:i], listener[i+1:]
	}

	host = strings.Trim(cmp.Or(host, listener), "[]")
	if host == "unix" || host == "localhost" || parseRange(host).Addr().IsLoopback() {
		return false
	}

	number, err := strconv.Atoi(port)
	return err != nil || number == c.Port
}

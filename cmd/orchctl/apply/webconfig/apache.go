package webconfig

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

type apache struct {
	readsHtaccess bool
}

func (apache) name() string { return "Apache" }

// restoringImageRE matches the official images that enable mod_remoteip for the private ranges.
var restoringImageRE = regexp.MustCompile(`^(docker\.io/)?(library/)?(wordpress|nextcloud)($|[:@])`)

func restoresAddressInImage(image string) bool { return restoringImageRE.MatchString(image) }

var apacheNameRE = regexp.MustCompile(`\b(apache2?|httpd)\b`)

// runsApache reports whether a container is known to run Apache. Source code has .htaccess files whatever serves it.
func (c *Config) runsApache() bool {
	for file := range c.files {
		if apacheNameRE.MatchString(serverDirectoryRE.FindString(file)) {
			return true
		}
	}
	image := c.container.Image[strings.LastIndexByte(c.container.Image, '/')+1:]
	return apacheNameRE.MatchString(image) || slices.ContainsFunc(c.container.Command, apacheNameRE.MatchString)
}

// apacheParser reads the lines of one file.
type apacheParser struct {
	file  string
	lines []string
	read  int
}

func (a apache) parse(file, text string) []directive {
	p := apacheParser{file: file, lines: strings.Split(text, "\n")}
	if !isHtaccess(file) {
		return p.readSection(0)
	}
	if !a.readsHtaccess {
		return nil
	}
	return []directive{{name: "directory", block: p.readSection(0)}}
}

// next returns the next line with its continuations.
func (p *apacheParser) next() string {
	var parts []string
	for continues := true; continues && p.read < len(p.lines); p.read++ {
		var part string
		part, continues = strings.CutSuffix(strings.TrimSpace(p.lines[p.read]), `\`)
		parts = append(parts, part)
	}
	return strings.Join(parts, " ")
}

func (p *apacheParser) readSection(depth int) (section []directive) {
	for p.read < len(p.lines) && depth <= maxDepth {
		line := p.read + 1
		text := p.next()
		if strings.HasPrefix(text, "</") {
			break
		}

		words := strings.Fields(strings.ReplaceAll(strings.Trim(text, "<>"), `"`, ""))
		if len(words) == 0 || text[0] == '#' {
			continue
		}

		d := directive{name: strings.ToLower(words[0]), args: words[1:], file: p.file, line: line}
		if text[0] == '<' {
			d.block = p.readSection(depth + 1)
		}
		if d.name == "requireall" { // there, it does not override the other rules
			d.block = slices.DeleteFunc(d.block, func(r directive) bool { return r.is("require", "all", "granted") })
		}

		isForApache22 := d.name == "ifmodule" && slices.Contains(withoutAuthzCore, d.arg(0))
		if !isForApache22 {
			section = append(section, d)
		}
	}
	return section
}

var withoutAuthzCore = []string{"!mod_authz_core.c", "!authz_core_module"}

func (apache) listeners(d directive) (addresses []string, ok bool) {
	return d.args, d.name == "virtualhost"
}

func (apache) isIgnored(d directive) bool { return d.name == "requirenone" || d.name == "macro" }

func (apache) readScope(block []directive, outer scope, c Container) scope {
	s := outer
	var trusted []netip.Prefix
	for _, d := range block {
		switch d.name {
		case "remoteipheader":
			s.header, s.restoredAt = c.substitute(d.arg(0)), d
		case "remoteipinternalproxy", "remoteiptrustedproxy":
			for _, rule := range apacheRules(d, d.args, c) {
				trusted = append(trusted, rule.prefix)
			}
			s.trusted, s.restoredAt = trusted, d
		case "remoteipinternalproxylist", "remoteiptrustedproxylist": // the list is not read
			trusted = append(trusted, everyAddress...)
			s.trusted = trusted
		}
	}
	if s.trusted == nil { // as mod_remoteip does without a list
		s.trusted = everyAddress
	}

	s.rules, s.deniesOthers = slices.Concat(requireRules(block, c), allowRules(block, c)), true
	return s
}

var everyAddress = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0"), netip.MustParsePrefix("::/0")}

// is reports whether a directive begins with these words.
func (d directive) is(name string, args ...string) bool {
	return d.name == name && len(d.args) >= len(args) && slices.EqualFunc(d.args[:len(args)], args, strings.EqualFold)
}

func hasDirective(block []directive, name string, args ...string) bool {
	return slices.ContainsFunc(block, func(d directive) bool { return d.is(name, args...) })
}

// requireRules returns the rules of Apache 2.4.
func requireRules(block []directive, c Container) (rules []addressRule) {
	if hasDirective(block, "require", "all", "granted") {
		return nil
	}
	for _, d := range block {
		if d.is("require", "ip") {
			rules = append(rules, apacheRules(d, d.args[1:], c)...)
		}
	}
	return rules
}

// allowRules returns the rules of mod_access_compat, which admits everybody by default.
func allowRules(block []directive, c Container) (rules []addressRule) {
	deniesByOrder := slices.ContainsFunc(block, func(d directive) bool {
		return d.name == "order" && strings.HasPrefix(strings.ToLower(d.arg(0)), "allow")
	})
	deniesOthers := deniesByOrder || hasDirective(block, "deny", "from", "all")
	if !deniesOthers || hasDirective(block, "allow", "from", "all") {
		return nil
	}

	for _, d := range block {
		if d.is("allow", "from") {
			rules = append(rules, apacheRules(d, d.args[1:], c)...)
		}
	}
	return rules
}

func apacheRules(d directive, ranges []string, c Container) (rules []addressRule) {
	for _, text := range ranges {
		for value := range strings.FieldsSeq(c.substitute(text)) {
			rules = append(rules, addressRule{directive: d, text: text, prefix: parseApacheRange(value), admits: true})
		}
	}
	return rules
}

// parseApacheRange also accepts a partial address such as 172.17, and a netmask such as 10.0.0.0/255.0.0.0.
func parseApacheRange(text string) netip.Prefix {
	if prefix := parseRange(text); prefix.IsValid() {
		return prefix
	}

	if address, maskText, hasMask := strings.Cut(text, "/"); hasMask {
		bits, size := net.IPMask(net.ParseIP(maskText).To4()).Size()
		if size == 0 {
			return netip.Prefix{}
		}
		return netip.PrefixFrom(parseRange(address).Addr(), bits)
	}

	text = strings.TrimSuffix(text, ".")
	bytes := min(strings.Count(text, ".")+1, net.IPv4len)
	return netip.PrefixFrom(parseRange(text+strings.Repeat(".0", net.IPv4len-bytes)).Addr(), 8*bytes)
}

// httpdLayoutRE matches the files of servers that have their modules in "modules", unlike Debian's.
var httpdLayoutRE = regexp.MustCompile(`^/(usr/local|opt|etc/httpd|etc/apache2/(conf\.d|httpd\.conf))\b`)

func (apache) fix(rule addressRule, proxies []netip.Prefix) (lines []string, where string) {
	modules := "/usr/lib/apache2/modules"
	if httpdLayoutRE.MatchString(rule.file) {
		modules = "modules"
	}

	lines = []string{"LoadModule remoteip_module " + modules + "/mod_remoteip.so", "RemoteIPHeader X-Forwarded-For"}
	for _, p := range proxies {
		lines = append(lines, "RemoteIPInternalProxy "+p.String())
	}

	if isHtaccess(rule.file) {
		return lines, "to a mounted file of the server's own configuration, because .htaccess cannot have them"
	}
	return lines, "at the end of that file"
}

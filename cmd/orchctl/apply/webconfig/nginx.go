package webconfig

import (
	"cmp"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

type nginx struct{}

func (nginx) name() string { return "nginx" }

// nginxTokenRE matches a comment, a quoted string, a delimiter, or a word. A word may have a # or a ${variable}.
var nginxTokenRE = regexp.MustCompile(
	`(?s)#[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[;{}]|(?:\$\{\w+\}|\\.|[^\s;{}])+`)

// nginxParser reads the tokens of one file.
type nginxParser struct {
	file string
	rest string
	line int
}

func (nginx) parse(file, text string) []directive {
	if isHtaccess(file) {
		return nil
	}
	p := nginxParser{file: file, rest: text, line: 1}
	return p.readBlock(0)
}

// next returns "" at the end of the file.
func (p *nginxParser) next() string {
	span := nginxTokenRE.FindStringIndex(p.rest)
	if span == nil {
		return ""
	}
	token := p.rest[span[0]:span[1]]
	p.line += strings.Count(p.rest[:span[1]], "\n")
	p.rest = p.rest[span[1]:]
	return token
}

func (p *nginxParser) readBlock(depth int) (block []directive) {
	var d directive
	for depth <= maxDepth {
		token := p.next()
		switch {
		case token == "" || token == "}":
			return block
		case token[0] == '#':
			continue
		case token == ";" || token == "{":
			if token == "{" {
				d.block = p.readBlock(depth + 1)
			}
			block = append(block, d)
			d = directive{}
		case d.name == "":
			d = directive{name: token, file: p.file, line: p.line}
		default:
			d.args = append(d.args, strings.Trim(token, `"'`))
		}
	}
	return block
}

func (nginx) listeners(d directive) (addresses []string, ok bool) {
	if d.name != "server" {
		return nil, false
	}
	for _, inner := range d.block {
		if inner.name == "listen" {
			addresses = append(addresses, inner.arg(0))
		}
	}
	if len(addresses) == 0 {
		return []string{"80"}, true
	}
	return addresses, true
}

// isIgnored is also true for a location with return, which responds before any address is checked.
func (nginx) isIgnored(d directive) bool {
	skipsRules := slices.ContainsFunc(d.block, func(inner directive) bool { return inner.name == "return" })
	return skipsRules || (d.name != "location" && d.name != "limit_except")
}

func (nginx) readScope(block []directive, outer scope, c Container) scope {
	s := outer
	s.header = cmp.Or(s.header, "X-Real-IP")

	var rules []addressRule
	var trusted []netip.Prefix
	for _, d := range block {
		value := c.substitute(d.arg(0))
		switch d.name {
		case "allow", "deny":
			rule := addressRule{directive: d, text: d.arg(0), prefix: parseRange(value), admits: d.name == "allow"}
			rules = append(rules, rule)
		case "satisfy":
			s.skipsLogin = value == "any"
		case "set_real_ip_from":
			trusted = append(trusted, parseRange(value))
			s.trusted, s.restoredAt = trusted, d
		case "real_ip_header":
			s.header, s.restoredAt = value, d
		case "real_ip_recursive":
			s.restoredAt = d
		}
	}

	if len(rules) > 0 {
		s.rules, s.deniesOthers = untilCatchAll(rules)
	}
	return s
}

// untilCatchAll returns the rules before the first that matches everybody, or nil if that one admits.
func untilCatchAll(rules []addressRule) (effective []addressRule, deniesOthers bool) {
	i := slices.IndexFunc(rules, func(r addressRule) bool { return r.text == "all" || r.text == "0.0.0.0/0" })
	if i < 0 {
		return rules, false
	}
	if rules[i].admits {
		return nil, false
	}
	return rules[:i], true
}

// The recursion skips a load balancer on a private address. X-Real-IP would be the visitor's own claim behind one
// that does not set it.
func (nginx) fix(_ addressRule, proxies []netip.Prefix) (lines []string, where string) {
	for _, p := range proxies {
		lines = append(lines, "set_real_ip_from "+p.String()+";")
	}
	return append(lines, "real_ip_header X-Forwarded-For;", "real_ip_recursive on;"), "to the http or server block"
}

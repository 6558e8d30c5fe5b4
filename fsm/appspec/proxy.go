package appspec

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/fsm/lazyregexp"
)

const (
	maxAllowEntries   = 256
	maxBasicAuthUsers = 100
	maxRateRequests   = 1_000_000
	maxRatePeriod     = 24 * time.Hour
	// highestMaxInFlight is also the highest value of orchd's --max-in-flight.
	highestMaxInFlight = 1_000_000

	minBcryptCost = 4
	// maxBcryptCost is Caddy's default. Each step doubles the CPU time that a wrong password takes.
	maxBcryptCost = 14

	tcpConflict = "has no effect on a TCP service: remove it, or set 'protocol: http' if the service speaks plain HTTP"

	noOutsideClients = "has no effect without routes or published ports, because it never restricts other " +
		"containers: remove it"
)

var (
	basicAuthUserRE = lazyregexp.New(`^[^:\p{Cc}]{1,64}$`)
	bcryptHashRE    = lazyregexp.New(`^\$2[aby]\$([0-9]{2})\$[./A-Za-z0-9]{53}$`)
	otherHashRE     = lazyregexp.New(`^(\$(apr1|1|2x?|5|6|y|argon2id?)\$|\{S?SHA\})`)
	// sealedValueRE matches what 'orchctl get' prints. The node that receives it checks the seal.
	sealedValueRE = lazyregexp.New(`^sealed:([0-9a-f]{2})+$`)
)

// RateLimit limits the requests of each client on each node.
type RateLimit struct {
	Requests int      `json:"requests" yaml:"requests"`
	Per      Duration `json:"per,omitempty" yaml:"per,omitempty"`
}

// Period returns Per, or its default.
func (r RateLimit) Period() time.Duration { return cmp.Or(time.Duration(r.Per), time.Second) }

// AlwaysReusesConnections reports whether the spec has 'keep_alive: true'.
func (s Spec) AlwaysReusesConnections() bool { return s.KeepAlive != nil && *s.KeepAlive }

// NeverReusesConnections reports whether the spec has 'keep_alive: false'.
func (s Spec) NeverReusesConnections() bool { return s.KeepAlive != nil && !*s.KeepAlive }

// BuffersBodies returns Buffer, or its default.
func (s Spec) BuffersBodies() bool { return s.Buffer == nil || *s.Buffer }

// checkProxyOptions validates compress, sticky, the access rules, keep_alive, buffer and max_in_flight.
func (s Spec) checkProxyOptions(check func(ok bool, key string, value any, want string)) {
	if problem := s.externalHTTPProblem(); problem != "" {
		check(!s.Compress, "compress", "", problem)
		check(!s.Sticky, "sticky", "", problem)
		check(s.BasicAuth == nil, "basic_auth", "", problem)
		check(s.RateLimit == nil, "rate_limit", "", problem)
	}

	if s.NeverReusesConnections() {
		check(!s.RunOnce, "keep_alive", "", runOnceConflict)
		check(s.Protocol != TCP, "keep_alive", "", tcpConflict)
		check(s.Protocol != HTTP2, "keep_alive", "",
			"cannot be false with 'protocol: http2', whose requests share a connection: remove one of them")
	}

	if s.Buffer != nil {
		check(!s.RunOnce, "buffer", "", runOnceConflict)
		check(s.Protocol != TCP, "buffer", "", tcpConflict)
	}

	if s.MaxInFlight != 0 {
		s.checkMaxInFlight(check)
	}

	s.checkDeny(check)
	if s.Allow != nil {
		s.checkAllow(check)
	}
	if s.BasicAuth != nil {
		s.checkBasicAuth(check)
	}
	if r := s.RateLimit; r != nil {
		check(r.Requests >= 1 && r.Requests <= maxRateRequests, "rate_limit.requests", r.Requests, fmt.Sprintf("1 to %d", maxRateRequests))
		check(r.Period() >= time.Millisecond && r.Period() <= maxRatePeriod, "rate_limit.per", FormatDuration(r.Period()), "1ms to 24h")
	}
}

// checkMaxInFlight accepts a private service, because the limit also applies to calls by name.
func (s Spec) checkMaxInFlight(check func(ok bool, key string, value any, want string)) {
	const key = "max_in_flight"
	if s.RunOnce {
		check(false, key, "", runOnceConflict)
		return
	}

	check(s.Protocol != TCP, key, "",
		tcpConflict+" (in a Compose file, under x-orch; without it, an internal service is often taken for TCP)")
	check(s.MaxInFlight >= 1 && s.MaxInFlight <= highestMaxInFlight, key, s.MaxInFlight,
		fmt.Sprintf("1 to %d requests from each node to one container; omit it for no limit", highestMaxInFlight))
}

// externalHTTPProblem says why the service gets no HTTP requests from outside, or returns "". A
// private service gets them on a published port that leads to its container port.
func (s Spec) externalHTTPProblem() string {
	switch {
	case s.RunOnce:
		return runOnceConflict
	case s.Protocol == TCP:
		return tcpConflict
	case s.Private && !slices.ContainsFunc(s.Ports, func(p PublishedPort) bool { return p.Container == s.ContainerPort }):
		return "has no effect on a private service, because it applies only to requests from outside: remove it, or make the service public"
	}
	return ""
}

// checkAllow leaves the entries to specfile.Validate, because fsm imports no network package.
func (s Spec) checkAllow(check func(ok bool, key string, value any, want string)) {
	check(s.Public() || len(s.AllPorts()) > 0, "allow", "", noOutsideClients)
	check(len(s.Allow) > 0, "allow", "", "is empty: list addresses or prefixes such as 10.0.0.0/8, or remove the key to allow everyone")
	check(len(s.Allow) <= maxAllowEntries, "allow", len(s.Allow), fmt.Sprintf("at most %d entries", maxAllowEntries))
}

// checkBasicAuth never repeats a value, which may be a password, nor an invalid user name, which may
// be a whole line of htpasswd.
func (s Spec) checkBasicAuth(check func(ok bool, key string, value any, want string)) {
	check(len(s.BasicAuth) > 0, "basic_auth", "", "is empty: add 'USER: HASH', or remove the key to ask for no password")
	check(len(s.BasicAuth) <= maxBasicAuthUsers, "basic_auth", len(s.BasicAuth), fmt.Sprintf("at most %d users", maxBasicAuthUsers))
	for _, user := range sortedKeys(s.BasicAuth) {
		if !basicAuthUserRE.MatchString(user) {
			check(false, "basic_auth", "", "invalid user name: use 1 to 64 characters without a colon, and write 'USER: HASH' with a space")
			continue
		}
		problem := passwordHashProblem(s.BasicAuth[user])
		check(problem == "", "basic_auth."+user, "", problem+"; run 'htpasswd -nB -C 10 USER' and use the text after the colon")
	}
}

// passwordHashProblem says what is wrong with a value of basic_auth, or returns "".
func passwordHashProblem(value string) string {
	const dollarHint = "write each $ as $$ in a Compose file, and use single quotes in .env or a shell"
	_, afterColon, _ := strings.Cut(value, ":")
	switch m := bcryptHashRE.FindStringSubmatch(value); {
	case sealedValueRE.MatchString(value):
		return ""
	case m != nil:
		if cost, _ := strconv.Atoi(m[1]); cost < minBcryptCost || cost > maxBcryptCost {
			return fmt.Sprintf("expected a bcrypt cost of %d to %d, got %d", minBcryptCost, maxBcryptCost, cost)
		}
		return ""
	case bcryptHashRE.MatchString(strings.TrimSpace(value)):
		return "the hash has spaces or a line break around it"
	case bcryptHashRE.MatchString(afterColon):
		return "the hash starts with a user name"
	case strings.HasPrefix(value, "$$2"):
		return "the hash has $$ in place of $, which is right only in a Compose file"
	case otherHashRE.MatchString(value):
		return "expected a bcrypt hash ($2a, $2b or $2y), got another kind, such as apr1 or SHA"
	case strings.HasPrefix(value, "$2"):
		return "the bcrypt hash is damaged, probably because a part was read as a variable: " + dollarHint
	case value == "":
		return "the hash is empty, perhaps because it was read as a variable: " + dollarHint
	}

	return "expected a bcrypt hash, got a plain password or a hash that lost its $ signs to variable expansion"
}

const (
	maxDenyEntries    = 256 // of each list
	minDeniedAgentLen = 3
	maxDeniedAgentLen = 256
)

// browserAgents have the words that most visitors send. They never change, so that a valid spec stays valid.
var browserAgents = []string{
	"Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) " +
		"Chrome/140.0.0.0 Safari/537.36 Edg/140.0.0.0",
	"Mozilla/5.0 (iPhone; CPU iPhone OS 18_6 like Mac OS X) AppleWebKit/605.1.15 (KHTML, like Gecko) " +
		"Version/18.6 Mobile/15E148 Safari/604.1",
	"Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Mobile Safari/537.36",
	"Mozilla/5.0 (Macintosh; Intel Mac OS X 10.15; rv:140.0) Gecko/20100101 Firefox/140.0",
}

// DenyRules name the clients that a service refuses.
type DenyRules struct {
	// Addresses has addresses and prefixes.
	Addresses []string `json:"addresses,omitempty" yaml:"addresses,omitempty"`
	// Agents has parts of a User-Agent header, which match in any case.
	Agents []string `json:"agents,omitempty" yaml:"agents,omitempty"`
}

// checkDeny leaves the syntax of addresses to specfile.Validate, as checkAllow does.
func (s Spec) checkDeny(check func(ok bool, key string, value any, want string)) {
	limit := fmt.Sprintf("at most %d entries", maxDenyEntries)

	if addresses := s.Deny.Addresses; len(addresses) > 0 {
		check(s.Public() || len(s.AllPorts()) > 0, "deny.addresses", "", noOutsideClients)
		check(len(addresses) <= maxDenyEntries, "deny.addresses", len(addresses), limit)
	}

	if agents := s.Deny.Agents; len(agents) > 0 {
		problem := s.externalHTTPProblem()
		check(problem == "", "deny.agents", "", problem)
		check(len(agents) <= maxDenyEntries, "deny.agents", len(agents), limit)
	}

	for i, agent := range s.Deny.Agents {
		if want := wantedOfDeniedAgent(agent); want != "" {
			check(false, fmt.Sprintf("deny.agents[%d]", i), "",
				fmt.Sprintf("%s %s", strconv.QuoteToASCII(fmt.Sprintf("%.80s", agent)), want))
		}
	}
}

// wantedOfDeniedAgent says what is wrong with an entry of deny.agents, or returns "".
func wantedOfDeniedAgent(agent string) string {
	const advice = ": use the client's own name from 'orchctl clients', such as ExampleBot"

	lower := strings.ToLower(strings.TrimSpace(agent))
	isUnusual := func(r rune) bool { return r < ' ' || r > '~' }
	hasIt := func(browser string) bool { return strings.Contains(strings.ToLower(browser), lower) }

	switch {
	case strings.ContainsFunc(agent, isUnusual):
		return "has a character that is not printable ASCII, such as a curly quote or a line break: leave that part out"
	case len(lower) < minDeniedAgentLen:
		return fmt.Sprintf("has under %d characters, so it would refuse visitors", minDeniedAgentLen) + advice
	case len(agent) > maxDeniedAgentLen:
		return fmt.Sprintf("has over %d characters", maxDeniedAgentLen) + advice
	case strings.ContainsAny(agent, `*|^\`):
		return `looks like a pattern, but is matched as plain text: write an entry for each name, without * | ^ and \`
	case lower == "(none)":
		return "is no agent: clients without one can only be denied by their address"
	case slices.ContainsFunc(browserAgents, hasIt):
		return "is part of a common browser's user agent, so it would refuse visitors" + advice
	case strings.Count(agent, "(") != strings.Count(agent, ")"):
		return "has an unmatched parenthesis, as when YAML splits a whole agent at its comma" + advice
	case strings.Contains(agent, ",") && !strings.Contains(agent, "("):
		return "looks like a list: write an entry for each name"
	case strings.Trim(agent, "0123456789./") == "":
		return "has no name in it: an address belongs in deny.addresses"
	}
	return ""
}

const (
	// MaxPage limits a service's error page, in bytes, because it is stored in the log.
	MaxPage = 16 << 10
	// maxResponseRules limits the headers of a service, and separately its redirects.
	maxResponseRules = 64
)

// redirectTargetRE matches a redirect target: a path, or a URL whose host is the first group.
var redirectTargetRE = lazyregexp.New(`^(?:https?://([A-Za-z0-9._-]+)(?::[0-9]{1,5})?(?:/[!-~]*)?|/|/[!-.0-~][!-~]*)$`)

var headerRE = lazyregexp.New("^[A-Za-z0-9!#$%&'*+.^_`|~-]{1,100}$")

// reservedHeaders cannot be set on all responses, because they control framing or have multiple
// values.
var reservedHeaders = []string{"connection", "content-encoding", "content-length", "content-range", "date", "keep-alive", "set-cookie",
	"te", "trailer", "transfer-encoding", "upgrade"}

// checkResponseRules validates the headers, redirects, error page and proxy options of a spec.
func (s Spec) checkResponseRules(check func(ok bool, key string, value any, want string)) {
	check(len(s.Headers) <= maxResponseRules, "headers", len(s.Headers), fmt.Sprintf("at most %d entries", maxResponseRules))
	for _, k := range sortedKeys(s.Headers) {
		reserved := slices.Contains(reservedHeaders, strings.ToLower(k)) || strings.HasPrefix(strings.ToLower(k), "x-orch-")
		check(headerRE.MatchString(k) && !reserved, "headers."+k, "", "invalid or reserved header name: use a header such as X-Frame-Options")
		check(len(s.Headers[k]) <= 4096 && strings.IndexFunc(s.Headers[k], func(r rune) bool { return r < ' ' || r > '~' }) < 0, "headers."+k, fmt.Sprintf("%q", s.Headers[k]), "one line of ASCII; an empty value removes the header")
	}

	check(len(s.Redirect) <= maxResponseRules, "redirect", len(s.Redirect), fmt.Sprintf("at most %d entries", maxResponseRules))
	for _, from := range sortedKeys(s.Redirect) {
		key, to := "redirect."+from, s.Redirect[from]
		parts := redirectTargetRE.FindStringSubmatch(to)
		valid := parts != nil && !strings.ContainsAny(to, "?#")
		host := ""
		if valid {
			host = parts[1]
		}
		check(valid, key, fmt.Sprintf("%q", to), "a URL such as https://shop.example.com, or a path such as /new")

		if !strings.HasPrefix(from, "/") {
			listed := slices.ContainsFunc(s.Hosts, func(h string) bool { return NormalHost(h) == NormalHost(from) })
			check(listed, key, fmt.Sprintf("%q", from), "a path such as /old, or one of the service's hosts")
			leavesHost := host != "" && NormalHost(host) != NormalHost(from)
			check(!valid || leavesHost, key, fmt.Sprintf("%q", to),
				"a URL with a different host; this one would cause a redirect loop")
			continue
		}

		old := strings.TrimSuffix(path.Clean(from), "/")
		leavesPath := to != old && !strings.HasPrefix(to, old+"/")
		check(!valid || host != "" || leavesPath, key, fmt.Sprintf("%q", to),
			"a different path; this one would cause a redirect loop")
	}

	check(s.Page == "" || strings.Contains(s.Page, "<"), "page", "plain text", "HTML")
	check(len(s.Page) <= MaxPage, "page", len(s.Page), fmt.Sprintf("at most %d bytes; link to external images and styles instead", MaxPage))
	s.checkProxyOptions(check)
}

package fsm

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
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
	basicAuthUserRE = regexp.MustCompile(`^[^:\p{Cc}]{1,64}$`)
	bcryptHashRE    = regexp.MustCompile(`^\$2[aby]\$([0-9]{2})\$[./A-Za-z0-9]{53}$`)
	otherHashRE     = regexp.MustCompile(`^(\$(apr1|1|2x?|5|6|y|argon2id?)\$|\{S?SHA\})`)
	// sealedValueRE matches what 'orchctl get' prints. The node that receives it checks the seal.
	sealedValueRE = regexp.MustCompile(`^sealed:([0-9a-f]{2})+$`)
)

// RateLimit limits the requests of each client on each node.
type RateLimit struct {
	Requests int      `json:"requests" yaml:"requests"`
	Per      Duration `json:"per,omitempty" yaml:"per,omitempty"`
}

// Period returns Per, or its default.
func (r RateLimit) Period() time.Duration { return cmp.Or(time.Duration(r.Per), time.Second) }

// ReusesConnections returns KeepAlive, or its default.
func (s Spec) ReusesConnections() bool { return s.KeepAlive == nil || *s.KeepAlive }

// checkProxyOptions validates compress, sticky, the access rules, keep_alive and max_in_flight.
func (s Spec) checkProxyOptions(check func(ok bool, key string, value any, want string)) {
	if problem := s.externalHTTPProblem(); problem != "" {
		check(!s.Compress, "compress", "", problem)
		check(!s.Sticky, "sticky", "", problem)
		check(s.BasicAuth == nil, "basic_auth", "", problem)
		check(s.RateLimit == nil, "rate_limit", "", problem)
	}

	if !s.ReusesConnections() {
		check(!s.RunOnce, "keep_alive", "", runOnceConflict)
		check(s.Protocol != TCP, "keep_alive", "", tcpConflict)
		check(s.Protocol != HTTP2, "keep_alive", "",
			"cannot be false with 'protocol: http2', whose requests share a connection: remove one of them")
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

package fsm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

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

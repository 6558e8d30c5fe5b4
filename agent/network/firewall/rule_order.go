package firewall

import (
	"context"
	"slices"
	"strings"
)

// A bypass is a jump to another program's chain that accepts packets before our chains see them, as Tailscale
// has at the top of INPUT and FORWARD. We move only our own jumps, and only past a bypass. Packets that we do not
// block continue to it. A conditional rule that accepts by itself is an administrator's exception, and so is
// everything in DOCKER-USER.

// chainPrefix begins the names of the chains of all nodes on a host, which must not compete for the first place.
const chainPrefix = "ORCHD-"

// ruleTarget returns what a listed rule jumps or goes to, if that has no options.
func ruleTarget(rule string) string {
	words := strings.Fields(rule)
	if n := len(words); n >= 2 && (words[n-2] == "-j" || words[n-2] == "-g") {
		return words[n-1]
	}
	return ""
}

// mayAccept reports whether a rule, or a chain that it leads to, can accept a new connection from outside the host.
func (t filterTable) mayAccept(rule string, visited map[string]bool) bool {
	target := ruleTarget(rule)
	isHarmless := strings.HasPrefix(rule, "-i lo ") || strings.Contains(rule, "state RELATED,ESTABLISHED ")
	if isHarmless || visited[target] || strings.HasPrefix(target, chainPrefix) {
		return false
	}
	if target == "ACCEPT" {
		return true
	}
	visited[target] = true
	return slices.ContainsFunc(t[target], func(next string) bool { return t.mayAccept(next, visited) })
}

// rulesBefore returns the rules of parent that precede its jump to a chain, if it has one.
func (t filterTable) rulesBefore(parent, chain string) []string {
	return t[parent][:max(0, slices.Index(t[parent], "-j "+chain))]
}

// isFirst reports whether only jumps to our own chains precede the jump to a chain.
func (t filterTable) isFirst(parent, chain string) bool {
	return !slices.ContainsFunc(t.rulesBefore(parent, chain), func(rule string) bool {
		return !strings.HasPrefix(ruleTarget(rule), chainPrefix)
	})
}

// firstBypass returns the rule number of the first bypass before the jump to a chain, or 0.
func (t filterTable) firstBypass(parent, chain string) int {
	if parent == chainDocker {
		return 0
	}
	return 1 + slices.IndexFunc(t.rulesBefore(parent, chain), func(rule string) bool {
		return ruleTarget(rule) != "ACCEPT" && t.mayAccept(rule, map[string]bool{})
	})
}

// jumpPosition keeps a bypassed jump behind as many exceptions as possible.
func (t filterTable) jumpPosition(parent, chain string) int {
	if !t.reaches(parent, chain) {
		return 1
	}
	return max(1, t.firstBypass(parent, chain))
}

// warnOfPassedExceptions names the exceptions that our rules pass when they move ahead of a bypass of chain.
func (f *Firewall) warnOfPassedExceptions(t filterTable, parent, chain string) {
	bypass := t.firstBypass(parent, chain)
	if bypass == 0 {
		return
	}
	for _, rule := range t.rulesBefore(parent, chain)[bypass:] {
		opensPorts := ruleTarget(rule) == "ACCEPT" && t.mayAccept(rule, map[string]bool{})
		if opensPorts && !t.isDockerNetworkRule(parent, rule) {
			f.log.Warn("an ACCEPT rule no longer opens container ports; if it should, move it to the top of its chain",
				"chain", parent, "rule", rule, "behind", t[parent][bypass-1])
		}
	}
}

// isDockerNetworkRule recognizes Docker's own ACCEPT rules, which precede DOCKER-USER while it creates a network.
func (t filterTable) isDockerNetworkRule(parent, rule string) bool {
	bridge := strings.Fields(rule)[1]
	from, to := "-i "+bridge, "-o "+bridge
	hasDockerForm := rule == from+" "+to+" -j ACCEPT" || rule == from+" ! "+to+" -j ACCEPT"
	return hasDockerForm && slices.Contains(t[parent], to+" -j DOCKER")
}

// newEarlyChain returns the chain that precedes a bypass of DOCKER-USER in FORWARD.
func (f *Firewall) newEarlyChain(family string) *ownedChain {
	return &ownedChain{
		table: "filter", parent: chainForward, name: f.chain + "-PRE", ipv6: family == "ip6", protects: chainDocker,
	}
}

func (f *Firewall) ensureEarlyChain(ctx context.Context, t filterTable, rules []string) error {
	if wantedJumps(t)[chainDocker] && t.firstBypass(chainForward, chainDocker) > 0 {
		if t.reaches(chainForward, f.early.name) {
			f.warnOfPassedExceptions(t, chainForward, f.early.name)
		} else {
			f.warnOfPassedExceptions(t, chainForward, chainDocker)
		}
		return f.early.ensure(ctx, earlyRules(rules))
	}
	if _, exists := t[f.early.name]; exists {
		return f.early.remove(ctx)
	}
	return nil
}

// earlyRules send the packets that rules would block to DOCKER-USER, which has the administrator's exceptions
// and then our chain. No other packet changes its path.
func earlyRules(rules []string) (out []string) {
	for _, rule := range rules {
		match, target, _ := strings.Cut(rule, "-j ")
		if target == "ACCEPT" || target == "RETURN" {
			out = append(out, match+"-j RETURN")
		} else {
			out = append(out, match+"-j "+chainDocker)
		}
	}
	return out
}

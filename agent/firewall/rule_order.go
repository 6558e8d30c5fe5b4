package firewall

import (
	"context"
	"slices"
	"strings"
)

// Other programs insert rules that accept packets before our chains see them. Tailscale accepts everything from
// its interface, at the top of INPUT and FORWARD. We move only our own jumps, and only past such a rule. Packets
// that we do not block continue to it.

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

// acceptsBefore returns the rules of one chain that may accept a packet before its jump to another.
func (t filterTable) acceptsBefore(from, to string) (rules []string) {
	for _, rule := range t[from][:max(0, slices.Index(t[from], "-j "+to))] {
		if t.mayAccept(rule, map[string]bool{}) {
			rules = append(rules, rule)
		}
	}
	return rules
}

// isException reports whether a rule is taken for an administrator's exception: it is in DOCKER-USER, or it
// accepts certain sources or ports by itself.
func isException(parent, rule string) bool {
	isSpecific := strings.HasPrefix(rule, "-s ") || strings.Contains(rule, " --dport")
	return parent == chainDocker || (isSpecific && ruleTarget(rule) == "ACCEPT")
}

// firstBypass returns the number of the first rule that bypasses our chain and is no exception, or 0.
func (f *Firewall) firstBypass(t filterTable, parent string) int {
	for _, rule := range t.acceptsBefore(parent, f.chain) {
		if !isException(parent, rule) {
			return slices.Index(t[parent], rule) + 1
		}
	}
	return 0
}

// newEarlyChain returns the chain that comes first in FORWARD while another rule there bypasses DOCKER-USER.
func (f *Firewall) newEarlyChain(family string) *ownedChain {
	return &ownedChain{table: "filter", parent: chainForward, name: f.chain + "-PRE", ipv6: family == "ip6"}
}

func (f *Firewall) ensureEarlyChain(ctx context.Context, t filterTable, rules []string) error {
	if wantedJumps(t)[chainDocker] && len(t.acceptsBefore(chainForward, chainDocker)) > 0 {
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

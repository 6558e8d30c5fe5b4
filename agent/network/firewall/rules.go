package firewall

import (
	"fmt"
	"net/netip"
	"slices"
)

// The parent chains that jump to ours. Docker sends forwarded packets through DOCKER-USER before
// its own rules, and never modifies that chain.
const (
	chainInput   = "INPUT"
	chainForward = "FORWARD"
	chainDocker  = "DOCKER-USER"
)

// rules returns the rules of our chain. The chain is meant to block, so allowed packets RETURN to
// the host's other rules. The addresses that containers must not reach come first, with an
// exception for DNS, which some clouds serve at their metadata address. The only ACCEPT is for the
// service discovery range, because a host firewall is rarely meant to block the host's own
// containers.
//
// A forwarded packet already has the container's address and port, so the rules match on the
// connection's original destination. They match only the original direction, because a container's
// reply belongs to the same connection. A connection to a container's own address bypasses the
// published port and is dropped.
func (f *Firewall) rules(peers, containers []netip.Addr, foreign []uint16) []string {
	var out []string
	bridges := allBridges(f.cfg.Bridge)
	for _, a := range sameFamily(f.cfg.BlockedAddrs, f.cfg.Address) {
		out = append(out, fmt.Sprintf("-i %s -d %s -p tcp ! --dport 53 -j DROP", bridges, a))
	}

	if f.cfg.ServiceRange.IsValid() && f.cfg.Address.Is4() {
		out = append(out, fmt.Sprintf("-i %s -d %s -j ACCEPT", bridges, f.cfg.ServiceRange),
			fmt.Sprintf("-d %s ! -i lo -j DROP", f.cfg.ServiceRange))
	}
	out = append(out, f.secondAddressRules(foreign)...)
	for _, p := range peers {
		out = append(out, fmt.Sprintf("-s %s -j RETURN", p))
	}

	out = append(out, fmt.Sprintf("-i %s -j RETURN", bridges))
	for _, port := range slices.Concat(f.cfg.PublicPorts, foreign) {
		if f.cfg.Ports.contains(port) {
			out = append(out,
				fmt.Sprintf("-p tcp -m conntrack --ctorigdst %s --ctorigdstport %d --ctdir ORIGINAL -j RETURN", f.cfg.Address, port))
		}
	}

	for _, port := range f.cfg.Published() {
		if f.cfg.Ports.contains(port) { // matches the current destination, and so no packet that Docker forwards to a container
			out = append(out, fmt.Sprintf("-d %s -p tcp --dport %d -j RETURN", f.cfg.Address, port))
		}
	}

	// A packet with a local source address can only come from this host, because the kernel drops
	// such packets from the network.
	const drop = " --ctdir ORIGINAL -m addrtype ! --src-type LOCAL -j DROP"
	for _, c := range containers {
		out = append(out, fmt.Sprintf("-d %s -p tcp -m conntrack --ctorigdst %s", c, c)+drop)
	}

	return append(out,
		fmt.Sprintf("-p tcp -m conntrack --ctorigdst %s --ctorigdstport %d:%d", f.cfg.Address, f.cfg.Ports.First, f.cfg.Ports.Last)+drop)
}

// sameFamily returns the valid addresses of addrs that have the same family as address, sorted and
// without duplicates.
func sameFamily(addrs []netip.Addr, address netip.Addr) []netip.Addr {
	var out []netip.Addr
	for _, p := range addrs {
		if p = p.Unmap().WithZone(""); p.IsValid() && !p.IsUnspecified() && p.Is4() == address.Is4() {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// wantedJumps reports for each parent chain whether it should jump to ours. Traffic that is not
// forwarded (to Docker's userland proxy or another process) passes through INPUT. If nothing jumps
// to DOCKER-USER, FORWARD is used instead.
func wantedJumps(t filterTable) map[string]bool {
	viaDocker := t.reaches(chainForward, chainDocker)
	return map[string]bool{chainInput: true, chainDocker: viaDocker, chainForward: !viaDocker}
}

// applyScript returns an iptables-restore script that sets our chain and its jumps in one
// transaction. A correct jump keeps its position.
func (f *Firewall) applyScript(t filterTable, rules []string) string {
	s := "*filter\n:" + f.chain + " - [0:0]\n"
	for _, r := range rules {
		s += "-A " + f.chain + " " + r + "\n"
	}
	for _, parent := range parentChains(t) {
		if wanted := wantedJumps(t)[parent]; wanted != f.hasJump(t, parent) {
			s += f.deleteJumps(t, parent)
			if wanted {
				s += fmt.Sprintf("-I %s %d -j %s\n", parent, t.jumpPosition(parent, f.chain), f.chain)
			}
		}
	}
	return s + "COMMIT\n"
}

// removeScript returns a script that undoes applyScript, or "" if our chain does not exist.
func (f *Firewall) removeScript(t filterTable) string {
	if _, ok := t[f.chain]; !ok {
		return ""
	}
	s := "*filter\n"
	for _, parent := range parentChains(t) {
		s += f.deleteJumps(t, parent)
	}
	return s + "-F " + f.chain + "\n-X " + f.chain + "\nCOMMIT\n"
}

func (f *Firewall) deleteJumps(t filterTable, parent string) (s string) {
	for range t.countJumps(parent, f.chain) {
		s += "-D " + parent + " -j " + f.chain + "\n"
	}
	return s
}

// hasJump reports whether parent has exactly one effective jump to our chain. If no jump is wanted
// there, it reports whether there is any.
func (f *Firewall) hasJump(t filterTable, parent string) bool {
	if !wantedJumps(t)[parent] {
		return t.countJumps(parent, f.chain) > 0
	}
	return t.reaches(parent, f.chain) && t.countJumps(parent, f.chain) == 1 && t.firstBypass(parent, f.chain) == 0
}

// isUpToDate reports whether the table still matches the last applied script, and that script had
// the given rules.
func (f *Firewall) isUpToDate(t filterTable, rules []string) bool {
	if !slices.Equal(f.applied.rules, rules) || !slices.Equal(f.applied.listed, t[f.chain]) {
		return false
	}
	for parent, wanted := range wantedJumps(t) {
		if f.hasJump(t, parent) != wanted {
			return false
		}
	}
	return true
}

// parentChains returns the parent chains that exist. The built-in chains always exist, even if the
// table has never been used.
func parentChains(t filterTable) []string {
	if _, ok := t[chainDocker]; ok {
		return []string{chainInput, chainForward, chainDocker}
	}
	return []string{chainInput, chainForward}
}

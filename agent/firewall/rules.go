package firewall

import (
	"fmt"
	"net/netip"
	"slices"
)

// Chains of others from which ours is reached. Docker sends what is forwarded through
// DOCKER-USER before any rule of its own, and leaves what is in it alone.
const (
	chainInput   = "INPUT"
	chainForward = "FORWARD"
	chainDocker  = "DOCKER-USER"
)

// rules are those of our chain. RETURN leaves the packet to whoever comes next: this
// chain shuts. What containers must not reach stands first; but for DNS, which
// some clouds have at the address of their metadata. The addresses inside are the one thing that
// it opens: who shuts the ports of a machine rarely means its own containers.
//
// A forwarded packet has the container's address and port by now, so the rules ask
// the connection for those it was sent to. Only its first direction is looked at: an
// answer of a container comes from where the request went. One that was sent to a
// container's own address was never published.
func (f *Firewall) rules(peers, containers []netip.Addr) []string {
	var out []string
	for _, a := range sameFamily(f.cfg.Shut, f.cfg.Address) {
		out = append(out, fmt.Sprintf("-i %s -d %s -p tcp ! --dport 53 -j DROP", f.cfg.Bridge, a))
	}
	if f.cfg.Inside.IsValid() && f.cfg.Address.Is4() {
		out = append(out, fmt.Sprintf("-i %s -d %s -j ACCEPT", f.cfg.Bridge, f.cfg.Inside), fmt.Sprintf("-d %s ! -i lo -j DROP", f.cfg.Inside))
	}
	for _, p := range peers {
		out = append(out, fmt.Sprintf("-s %s -j RETURN", p))
	}
	out = append(out, fmt.Sprintf("-i %s -j RETURN", f.cfg.Bridge))
	for _, port := range f.cfg.Open {
		if f.cfg.Ports.contains(port) {
			out = append(out, fmt.Sprintf("-p tcp -m conntrack --ctorigdst %s --ctorigdstport %d --ctdir ORIGINAL -j RETURN", f.cfg.Address, port))
		}
	}
	// What comes from an address of this machine can only have come from it: the
	// kernel takes no such packet from a wire.
	const drop = " --ctdir ORIGINAL -m addrtype ! --src-type LOCAL -j DROP"
	for _, c := range containers {
		out = append(out, fmt.Sprintf("-d %s -p tcp -m conntrack --ctorigdst %s", c, c)+drop)
	}
	return append(out, fmt.Sprintf("-p tcp -m conntrack --ctorigdst %s --ctorigdstport %d:%d", f.cfg.Address, f.cfg.Ports.First, f.cfg.Ports.Last)+drop)
}

// sameFamily are the addresses that packets to or beside address can have: of its family,
// sorted, each once.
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

// wantedJumps says of each chain of others whether it should jump to ours. What is not
// forwarded (Docker's userland proxy, a process) comes through INPUT. Where nothing
// leads to DOCKER-USER, FORWARD stands in.
func wantedJumps(t filterTable) map[string]bool {
	user := t.reaches(chainForward, chainDocker)
	return map[string]bool{chainInput: true, chainDocker: user, chainForward: !user}
}

// applyScript has iptables-restore put our chain and its jumps right, as one transaction.
// A jump that is right stays where it is.
func (f *Firewall) applyScript(t filterTable, rules []string) string {
	s := "*filter\n:" + f.chain + " - [0:0]\n"
	for _, r := range rules {
		s += "-A " + f.chain + " " + r + "\n"
	}
	for _, h := range parentChains(t) {
		if wanted := wantedJumps(t)[h]; wanted != f.hasJump(t, h) {
			s += f.deleteJumps(t, h)
			if wanted {
				s += "-I " + h + " 1 -j " + f.chain + "\n"
			}
		}
	}
	return s + "COMMIT\n"
}

// removeScript undoes all that script ever does; it is empty where nothing is ours.
func (f *Firewall) removeScript(t filterTable) string {
	if _, ok := t[f.chain]; !ok {
		return ""
	}
	s := "*filter\n"
	for _, h := range parentChains(t) {
		s += f.deleteJumps(t, h)
	}
	return s + "-F " + f.chain + "\n-X " + f.chain + "\nCOMMIT\n"
}

func (f *Firewall) deleteJumps(t filterTable, parent string) (s string) {
	for range t.countJumps(parent, f.chain) {
		s += "-D " + parent + " -j " + f.chain + "\n"
	}
	return s
}

// hasJump is true for a jump that is in force; where it is not wanted, for any.
func (f *Firewall) hasJump(t filterTable, parent string) bool {
	if !wantedJumps(t)[parent] {
		return t.countJumps(parent, f.chain) > 0
	}
	return t.reaches(parent, f.chain) && t.countJumps(parent, f.chain) == 1
}

// isUpToDate says whether all is as the last script made it.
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

// parentChains are the chains of others that are there: the kernel's always are, also
// in a table that nobody has used yet.
func parentChains(t filterTable) []string {
	if _, ok := t[chainDocker]; ok {
		return []string{chainInput, chainForward, chainDocker}
	}
	return []string{chainInput, chainForward}
}

package firewall

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// ProjectBridge returns the name for the interface of an isolated project's network, whose subnet is
// a /24. It begins with the default bridge's name, so every rule for that one covers it too.
func ProjectBridge(subnet netip.Prefix) string {
	a := subnet.Addr().As4()
	return fmt.Sprintf("%s-%x", defaultBridge, a[:3])
}

// allBridges matches a default bridge and those of the projects.
func allBridges(bridge string) string { return bridge + "+" }

// projectBridges matches only those of the projects.
func projectBridges(bridge string) string { return bridge + "-+" }

// Isolation says what containers may reach while some project is isolated. The containers of an
// isolated project reach only what its Caller lists, so a network without one reaches nothing.
type Isolation struct {
	Callers []Caller
	// DefaultSubnets are those of the default bridge.
	DefaultSubnets []netip.Prefix
	// Nodes are the addresses on which containers are published, and PublicPorts the ports of that range
	// that are public.
	Nodes       []netip.Addr
	PublicPorts []uint16
	// Services are the service addresses of all isolated projects, and Ports the host ports of their
	// containers.
	Services []netip.Addr
	Ports    []uint16
	// ClosedPorts are those of Ports that not even a Caller with All reaches.
	ClosedPorts []uint16
}

// Caller is a bridge of an isolated project, or one container on the default bridge.
type Caller struct {
	Bridge string // empty for the default bridge
	Subnet netip.Prefix
	// All lets it reach every service and host port. Others get no host port of their own project
	// either, because another project may have that port before the rules have changed.
	All      bool
	Services []netip.Addr
	// Internal is set for a closed bridge whose containers still reach each other and this host.
	Internal bool
}

// match selects a caller's packets. An interface cannot be forged, as a source address can.
func (c Caller) match() string {
	if c.Bridge != "" {
		return "-i " + c.Bridge
	}
	return "-s " + c.Subnet.String()
}

// serviceRules are the mangle rules for SYNs to service addresses. A SYN from an isolated project
// is refused even while nothing reads the queue. The default bridge has containers of many
// projects, which only Prepare can tell apart. If the queue works, their SYNs therefore never bypass it.
func (r *Redirect) serviceRules(iso *Isolation, queue string, queueWorks bool) []string {
	if iso == nil {
		return nil
	}

	out := []string{fmt.Sprintf("-i %s -p tcp -j MARK --set-mark %#x", projectBridges(r.cfg.Bridge), refusedMark)}
	for _, c := range iso.Callers {
		switch {
		case c.Bridge == "":
		case c.All:
			out = append(out, c.match()+" -j MARK --set-mark 0")
		default:
			for _, a := range c.Services {
				out = append(out, fmt.Sprintf("%s -d %s -j MARK --set-mark 0", c.match(), a))
			}
		}
	}

	out = append(out, fmt.Sprintf("-p tcp -m mark --mark %#x %s", refusedMark, queue))
	if queueWorks {
		queue = strings.TrimSuffix(queue, queueBypass)
	}

	for _, a := range iso.Services {
		out = append(out, fmt.Sprintf("-i %s -d %s -p tcp %s", r.cfg.Bridge, a, queue))
	}

	return out
}

// directChains refuse connections that would bypass the proxy. The mangle chain decides, because it
// sees every destination before it is translated. The nat chain sends what it has marked to
// refusedPort. Docker's nftables backend has a nat chain of the same priority, which may translate a
// host port first, so the filter chain rejects those connections.
type directChains struct{ mangle, nat, filter ownedChain }

// ensureDirect changes the nat chain only once the mangle chain is in place, because after an upgrade
// the nat chain still has the rules with which earlier releases decided.
func (r *Redirect) ensureDirect(ctx context.Context, iso *Isolation) error {
	if err := r.direct.mangle.ensure(ctx, r.directRules(iso)); err != nil {
		return err
	}
	marked := fmt.Sprintf("-i %s -p tcp -m mark --mark %#x", allBridges(r.cfg.Bridge), refusedMark)
	translate := fmt.Sprintf("%s -j DNAT --to-destination %s:%d", marked, r.cfg.Listener.Addr(), refusedPort)
	// With br_netfilter, a TCP reset would not be translated back, so the caller would ignore it.
	reject := marked + " -m conntrack --ctstate DNAT -j REJECT --reject-with icmp-port-unreachable"
	return errors.Join(r.direct.nat.ensure(ctx, []string{translate}), r.direct.filter.ensure(ctx, []string{reject}))
}

func (c *directChains) remove(ctx context.Context) error {
	return errors.Join(c.mangle.remove(ctx), c.nat.remove(ctx), c.filter.remove(ctx))
}

// directRules are the mangle rules that mark new connections to a container's bridge address or host
// port. Docker drops packets between networks too, but silently; since Docker 28, before these rules.
func (r *Redirect) directRules(iso *Isolation) []string {
	refuse := fmt.Sprintf("-j MARK --set-mark %#x", refusedMark)
	keepMark := fmt.Sprintf("-m mark --mark %#x -j ACCEPT", refusedMark) // skips the table's other rules
	refuseForwarded := "-p tcp -m addrtype ! --dst-type LOCAL " + refuse // a gateway is this host
	projects := projectBridges(r.cfg.Bridge)
	out := []string{fmt.Sprintf("-d %s -j RETURN", r.cfg.ServiceRange), fmt.Sprintf("! -i %s -j RETURN", allBridges(r.cfg.Bridge))}
	out = append(out, "-m conntrack ! --ctstate NEW -j RETURN")
	for _, subnet := range iso.DefaultSubnets {
		out = append(out, fmt.Sprintf("-i %s -d %s %s", projects, subnet, refuseForwarded))
	}

	for _, c := range iso.Callers {
		if c.Bridge != "" {
			out = append(out, fmt.Sprintf("! -i %s -d %s %s", c.Bridge, c.Subnet, refuseForwarded))
		}
	}

	for _, node := range sameFamily(iso.Nodes, r.cfg.ServiceRange.Addr()) {
		out = append(out, portRules(fmt.Sprintf("-d %s ", node), iso.ClosedPorts, refuse)...)
	}
	out = append(out, keepMark)
	out = append(out, portRules("", iso.PublicPorts, "-j RETURN")...)
	for _, c := range iso.Callers {
		if c.All {
			out = append(out, c.match()+" -j RETURN")
		}
	}

	for _, node := range sameFamily(iso.Nodes, r.cfg.ServiceRange.Addr()) {
		out = append(out, fmt.Sprintf("-i %s -d %s -p tcp --dport %d:%d %s", projects, node, defaultPorts.First, defaultPorts.Last, refuse))
		out = append(out, portRules(fmt.Sprintf("-d %s ", node), iso.Ports, refuse)...)
	}

	return append(out, keepMark)
}

// maxPortsPerRule is the limit of the multiport match.
const maxPortsPerRule = 15

func portRules(match string, ports []uint16, target string) (out []string) {
	for chunk := range slices.Chunk(ports, maxPortsPerRule) {
		list := make([]string, len(chunk))
		for i, port := range chunk {
			list[i] = strconv.Itoa(int(port))
		}
		out = append(out, fmt.Sprintf("%s-p tcp -m multiport --dports %s %s", match, strings.Join(list, ","), target))
	}
	return out
}

// secondAddressRules refuse the container ports on a further address that is translated to the
// node's, as on AWS. The callers' nodes do not know that address.
func (f *Firewall) secondAddressRules(foreign []uint16) (out []string) {
	if f.cfg.Isolates == nil || !f.cfg.Isolates() {
		return nil
	}
	match := fmt.Sprintf("-d %s ", f.cfg.Address)
	translated := fmt.Sprintf("-m conntrack ! --ctorigdst %s --ctdir ORIGINAL", f.cfg.Address)
	public := slices.Concat(f.cfg.PublicPorts, f.cfg.Published(), foreign)
	public = slices.DeleteFunc(public, func(port uint16) bool { return !f.cfg.Ports.contains(port) })
	return append(portRules(match, public, translated+" -j RETURN"),
		fmt.Sprintf("%s-p tcp --dport %d:%d %s -j REJECT --reject-with tcp-reset", match, f.cfg.Ports.First, f.cfg.Ports.Last, translated))
}

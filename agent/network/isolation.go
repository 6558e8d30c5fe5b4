package network

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"orch/agent/network/firewall"
	"orch/fsm"
)

// isolation returns what the firewall enforces of fsm.State.MayCall, or nil if no project is isolated.
func (n *Network) isolation() *firewall.Isolation {
	v := n.views.View()
	if !v.HasIsolatedProject() {
		return nil
	}
	iso := isolationOf(v, n.cfg.NodeID, n.projects.known.Load().bySubnet, n.Discovery.Address)
	own, _ := netip.ParseAddr(n.cfg.Addr) // behind NAT, the state has another address
	iso.Nodes, iso.DefaultSubnets = append(n.Firewall.peerAddrs(), own), bridgeSubnets("docker0")
	iso.PublicPorts = append(n.cfg.daemonPorts(), iso.PublicPorts...)
	return iso
}

func isolationOf(
	v *fsm.State, self string, bridges map[netip.Prefix]projectBridge, address func(number int) netip.Addr,
) *firewall.Isolation {
	addressesOf := func(sv *fsm.Service) (addrs []netip.Addr) {
		for _, number := range append([]int{sv.AddressNumber}, sv.ReplicaAddresses...) {
			if a := address(number); a.IsValid() {
				addrs = append(addrs, a)
			}
		}
		return addrs
	}

	iso := &firewall.Isolation{}
	for i := range v.Services {
		if sv := &v.Services[i]; v.IsIsolated(sv.Spec.Project) {
			iso.Services = append(iso.Services, addressesOf(sv)...)
		}
	}

	callsAll := func(project string) bool { p, _ := v.Project(project); return project == "" || p.Settings.CallAll }
	for _, subnet := range slices.SortedFunc(maps.Keys(bridges), netip.Prefix.Compare) {
		bridge := bridges[subnet]
		onBridge := bridge.callerIn(v)
		from := firewall.Caller{Bridge: bridge.Bridge, Subnet: subnet, All: callsAll(onBridge.Project)}
		// The state may be outdated.
		mayBeRehearsal := !v.IsIsolated(onBridge.Project) || v.IsRehearsal(onBridge.Project)
		from.Internal = onBridge.Networks.AllInternal() && !mayBeRehearsal
		for _, sv := range v.CallableServices(onBridge) {
			from.Services = append(from.Services, addressesOf(sv)...)
		}
		iso.Callers = append(iso.Callers, from)
	}

	published := v.PortOwners()
	for _, row := range v.Containers {
		sv, _ := v.Service(row.Service)
		isolated := v.IsIsolated(sv.Spec.Project)
		for _, port := range []int{row.Port, row.NextPort} {
			delete(published, port) // until that container has moved, the port leads to it
			if isolated && port != 0 {
				iso.Ports = append(iso.Ports, uint16(port))
			}
			if port != 0 && v.IsRehearsal(sv.Spec.Project) {
				iso.ClosedPorts = append(iso.ClosedPorts, uint16(port))
			}
		}

		if row.Node != self || isolated {
			continue
		}

		if a, err := netip.ParseAddrPort(row.LocalAddr); err == nil && a.Addr().Is4() && callsAll(sv.Spec.Project) {
			iso.Callers = append(iso.Callers, firewall.Caller{Subnet: netip.PrefixFrom(a.Addr(), 32), All: true})
		}
	}

	for _, port := range slices.Sorted(maps.Keys(published)) {
		iso.PublicPorts = append(iso.PublicPorts, uint16(port))
	}

	return iso
}

// bridgeSubnets runs after every change of the state. It avoids net.InterfaceByName, which reads the
// interfaces of all containers and networks.
func bridgeSubnets(name string) (subnets []netip.Prefix) {
	bridge, err := netlink.LinkByName(name)
	if err != nil {
		return nil
	}
	addrs, _ := netlink.AddrList(bridge, netlink.FAMILY_V4) // empty if the interface was just removed
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.IPNet.String()); err == nil {
			subnets = append(subnets, p.Masked())
		}
	}
	return subnets
}

// IsolationNotes says what stays open between projects if this node cannot set firewall rules by
// design.
func (n *Network) IsolationNotes() []string {
	reason := n.withoutRules()
	if reason == "" || !n.views.View().HasIsolatedProject() {
		return nil
	}
	return []string{n.cfg.NodeID + " " + reason + ", so " + openHostPorts}
}

// withoutRules says why this node sets no firewall rules for projects, or returns "".
func (n *Network) withoutRules() string {
	switch {
	case n.cfg.Engine == nil:
		return "runs plain processes"
	case n.Redirect == nil:
		return "has no service addresses, which need root"
	case n.cfg.FirewallOff:
		return "runs with --firewall off"
	}
	return ""
}

const openHostPorts = "its containers can reach those of isolated projects through the host ports 8000-8999"

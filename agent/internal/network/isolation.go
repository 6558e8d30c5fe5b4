package network

import (
	"maps"
	"net"
	"net/netip"
	"slices"

	"orch/agent/engine"
	"orch/agent/firewall"
	"orch/fsm"
)

// isolation returns what the firewall enforces of fsm.State.MayCall, or nil if no project is isolated.
func (n *Network) isolation() *firewall.Isolation {
	v := n.views.View()
	if !v.HasIsolatedProject() {
		return nil
	}
	iso := isolationOf(v, n.cfg.NodeID, n.projects.known.Load().byProject, n.Discovery.Address)
	iso.Nodes, iso.DefaultSubnets = n.Firewall.peerAddrs(), bridgeSubnets("docker0")
	iso.Open = append(n.cfg.daemonPorts(), iso.Open...)
	return iso
}

func isolationOf(v *fsm.State, self string, networks map[string]engine.Network, address func(number int) netip.Addr) *firewall.Isolation {
	iso := &firewall.Isolation{}
	allowed := map[string]firewall.Callees{} // by calling project, without what all open projects may call
	rowPorts := map[int]bool{}
	for i := range v.Services {
		sv := &v.Services[i]
		var callees firewall.Callees
		for _, number := range append([]int{sv.Inside}, sv.ReplicaAddresses...) {
			if a := address(number); a.IsValid() {
				callees.Addrs = append(callees.Addrs, a)
			}
		}
		for _, row := range v.Rows(sv.Name) {
			for _, port := range []int{row.Port, row.NextPort} {
				if rowPorts[port] = true; port != 0 {
					callees.Ports = append(callees.Ports, uint16(port))
				}
			}
		}
		for _, project := range append([]string{sv.Spec.Project}, sv.Spec.SharedWith...) {
			allowed[project] = joinCallees(allowed[project], callees)
		}
		if v.IsIsolated(sv.Spec.Project) {
			iso.Isolated = joinCallees(iso.Isolated, callees)
		}
	}
	addCaller := func(project, bridge string, subnet netip.Prefix) {
		p, _ := v.Project(project)
		iso.Callers = append(iso.Callers, firewall.Caller{Bridge: bridge, Subnet: subnet, All: project == "" || p.Settings.CallAll, Allowed: allowed[project]})
	}
	for _, project := range slices.Sorted(maps.Keys(networks)) {
		addCaller(project, networks[project].Bridge, networks[project].Subnet)
	}
	for _, row := range v.Containers {
		a, err := netip.ParseAddrPort(row.LocalAddr)
		if sv, _ := v.Service(row.Service); err == nil && row.Node == self && a.Addr().Is4() && (row.OnDefaultNetwork || !v.IsIsolated(sv.Spec.Project)) {
			addCaller(sv.Spec.Project, "", netip.PrefixFrom(a.Addr(), 32))
		}
	}
	for _, port := range slices.Sorted(maps.Keys(v.PortOwners())) {
		if !rowPorts[port] { // until that container has moved, the port leads to it
			iso.Open = append(iso.Open, uint16(port))
		}
	}
	return iso
}

func joinCallees(a, b firewall.Callees) firewall.Callees {
	return firewall.Callees{Addrs: append(a.Addrs, b.Addrs...), Ports: append(a.Ports, b.Ports...)}
}

func bridgeSubnets(name string) (subnets []netip.Prefix) {
	bridge, err := net.InterfaceByName(name)
	if err != nil {
		return nil
	}
	addrs, _ := bridge.Addrs() // empty if the interface was just removed
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().Is4() {
			subnets = append(subnets, p.Masked())
		}
	}
	return subnets
}

// IsolationNotes says what stays open between projects if this node cannot set firewall rules by
// design.
func (n *Network) IsolationNotes() []string {
	var reason string
	switch {
	case !n.views.View().HasIsolatedProject():
		return nil
	case n.cfg.Engine == nil:
		reason = "runs plain processes"
	case n.Redirect == nil:
		reason = "has no service addresses, which need root"
	case n.cfg.FirewallOff:
		reason = "runs with --firewall off"
	default:
		return nil
	}
	return []string{n.cfg.NodeID + " " + reason + ", so " + openHostPorts}
}

const openHostPorts = "its containers can reach those of isolated projects through the host ports 8000-8999"

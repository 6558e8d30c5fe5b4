package network

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"orch/agent/network/discovery"
	"orch/agent/network/dns"
	"orch/fsm"
	"orch/fsm/appspec"
)

// ContainerDNS returns the DNS servers, search domains and hosts entries for a container, or
// nothing without service discovery.
func (n *Network) ContainerDNS(spec appspec.Spec) (servers, search, hosts []string) {
	if !n.Discovery.Block().IsValid() {
		return nil, nil, nil
	}
	names := nodeNames{n.Discovery, n.views.View(), n.cfg.NodeID}
	servers, search = dns.HostResolvConf(names.resolver(spec)).ForContainer(discovery.Zone)
	return servers, search, names.allHosts(spec)
}

// resolve answers a query to the DNS server at an address, and records a name that isolation refuses.
func (n *Network) resolve(server, client netip.Addr, name string) (netip.Addr, bool) {
	names := nodeNames{n.Discovery, n.views.View(), n.cfg.NodeID}
	bridge, _ := n.projects.bridgeAt(client)
	onBridge := bridge.callerIn(names.view)
	addr, found, refusedBy := names.resolveIn(onBridge, server, client, name)
	if refusedBy != "" {
		from, _ := names.clientSpec(server, client)
		n.calls.log.refuse(caller{from.Name, cmp.Or(onBridge.Project, from.Project)}, refusedBy)
	}
	return addr, found
}

// hasOwnResolver reports whether a service's containers get a DNS server of their own, which tells
// their queries from those of other projects. Its project may get aliases at any time.
func hasOwnResolver(v *fsm.State, sv fsm.Service) bool {
	return v.AtLevel() >= appspec.ComposeLevel && slices.ContainsFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Spec.Project != "" })
}

// nodeNames decides what names mean in the containers of one node.
type nodeNames struct {
	discovery *discovery.Discovery
	view      *fsm.State
	node      string
}

// resolver returns the address of the DNS server for a container.
func (nn nodeNames) resolver(spec appspec.Spec) netip.Addr {
	sv, _ := nn.view.Service(spec.Name)
	if a := nn.discovery.Address(sv.AddressNumber); a.IsValid() && hasOwnResolver(nn.view, sv) {
		return a
	}
	return nn.discovery.Resolver(spec.Name, spec.Separated.Services)
}

// allHosts returns a container's /etc/hosts. Whether it may call another project can change, so such
// names are left to DNS if either project is isolated.
func (nn nodeNames) allHosts(spec appspec.Spec) []string {
	if sv, _ := nn.view.Service(spec.Name); nn.view.IsIsolated(sv.Spec.Project) {
		spec.Project = sv.Spec.Project // an old revision may be from before an adoption
	}
	spec = nn.view.WithProjectNames(spec)
	return slices.DeleteFunc(append(nn.replicaHosts(spec), nn.hosts(spec)...), func(entry string) bool {
		name, address, _ := strings.Cut(entry, ":")
		addr, _ := netip.ParseAddr(address)
		to := serviceAt(nn.view, nn.discovery.Address, addr)
		if to == nil {
			return false
		}
		if !nn.view.MayCall(fsm.CallerOf(&spec), &to.Spec) {
			return true
		}
		if to.Spec.Project == spec.Project {
			return false
		}
		isolated := nn.view.IsIsolated(spec.Project) || nn.view.IsIsolated(to.Spec.Project)
		leftToDNS := isolated && nn.discovery.ServesDNS()
		return leftToDNS || nn.view.NameStaysInside(spec.Project, strings.TrimSuffix(name, "."+discovery.Zone))
	})
}

// hosts returns the entries for a container's /etc/hosts: the services and its project's aliases.
// Other projects' aliases are left to DNS, because they may become ambiguous.
func (nn nodeNames) hosts(spec appspec.Spec) []string {
	overrides := map[string]string{}
	for _, sv := range nn.view.Services {
		for _, alias := range sv.Spec.Aliases {
			if sv.Spec.Project == spec.Project && nn.view.AliasOwner(spec, alias) == sv.Name {
				overrides[alias] = sv.Name
			}
		}
	}
	maps.Copy(overrides, spec.Separated.Services)
	omitted := nn.omittedHosts(spec, overrides)
	return slices.DeleteFunc(nn.discovery.HostsFor(overrides), func(entry string) bool {
		name, _, _ := strings.Cut(entry, ":")
		return omitted[name]
	})
}

// omittedHosts returns the names that must not be in a container's /etc/hosts. Their forms with the
// zone stay there.
func (nn nodeNames) omittedHosts(spec appspec.Spec, overrides map[string]string) map[string]bool {
	omitted := map[string]bool{}
	if spec.HostnameIsOwnName() {
		omitted[strings.ToLower(spec.Hostname)] = true // the engine adds it, with the container's address
	}

	if own, _ := nn.view.Service(spec.Name); !hasOwnResolver(nn.view, own) || !nn.discovery.ServesDNS() {
		return omitted
	}

	if spec.HostnameIsOwnName() {
		for _, name := range spec.OwnNames() {
			omitted[name] = true // see resolve
		}
	}

	for _, sv := range nn.view.Services {
		if sv.Spec.Project != spec.Project && overrides[sv.Name] == "" && spec.ResolvesOtherProjectsByDNS() {
			omitted[sv.Name] = true
		}
	}

	return omitted
}

// resolveIn returns the address that a client of the DNS server at the given address gets for a name.
// bridge is the caller of the client's network, if that is a project's. refusedBy is the service that the name
// would lead to if the client could call it.
//
// If a container's host name is a name of its service, all those names lead to the container itself,
// so that it can bind to them.
func (nn nodeNames) resolveIn(
	bridge fsm.Caller, server, client netip.Addr, name string,
) (addr netip.Addr, found bool, refusedBy string) {
	from, ownResolver := nn.clientSpec(server, client)
	if bridge.Project == "" {
		bridge = fsm.CallerOf(&from)
	} else if from.Project != bridge.Project { // it has asked another project's server
		from, server = appspec.Spec{Project: bridge.Project}, nn.discovery.DNSAddress()
	}
	if ownResolver && from.HostnameIsOwnName() && slices.Contains(from.OwnNames(), name) && client.Is4() {
		return client, true, ""
	}

	addr, found = nn.find(nn.view.WithProjectNames(from), server, name)
	to := serviceAt(nn.view, nn.discovery.Address, addr)
	if to == nil || to.Spec.Project != from.Project {
		if nn.view.NameStaysInside(from.Project, name) {
			return netip.Addr{}, false, ""
		}
		if peer := nn.view.NetworkPeer(bridge, name); peer != "" {
			addr, found = nn.discovery.Find(peer)
			return addr, found, ""
		}
	}

	if to != nil && !mayCallFrom(nn.view, bridge, from.Name, &to.Spec) {
		return netip.Addr{}, false, to.Name
	}
	return addr, found, ""
}

// find returns the address that a name has in a container of the spec from, in whichever project.
func (nn nodeNames) find(from appspec.Spec, server netip.Addr, name string) (netip.Addr, bool) {
	if number := nn.view.ReplicaAddress(from, name); number != 0 {
		return nn.discovery.Address(number), true
	}
	if owner := nn.view.AliasOwner(from, name); owner != "" {
		return nn.discovery.Find(owner)
	}
	if separated, ok := from.Separated.Services[name]; ok && nn.view.IsIsolated(from.Project) {
		return nn.discovery.Find(separated)
	}
	return nn.discovery.FindAt(server, name)
}

// clientSpec returns the spec of the service whose container sent a query. On the node's shared
// server, it recognizes containers that were created before their service had its own by their
// addresses. Other clients get the zero spec, which has no project.
func (nn nodeNames) clientSpec(server, client netip.Addr) (spec appspec.Spec, ownResolver bool) {
	for i := range nn.view.Services {
		if sv := &nn.view.Services[i]; nn.discovery.Address(sv.AddressNumber) == server {
			return sv.Spec, true
		}
	}
	prefix := client.String() + ":"
	for _, row := range nn.view.Containers {
		if row.Node == nn.node && row.Observed == fsm.Running && strings.HasPrefix(row.LocalAddr, prefix) {
			sv, _ := nn.view.Service(row.Service)
			return sv.Spec, false
		}
	}
	return appspec.Spec{}, false
}

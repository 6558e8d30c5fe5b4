package compose

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// checkNetworks reports what the file's networks do beyond connecting its services.
func (cr *converter) checkNetworks() {
	separated, internal := false, false
	for _, n := range cr.network {
		for _, name := range slices.Sorted(maps.Keys(n.Networks)) {
			cr.checkNetwork(n, name)
		}
		internal = internal || cr.onlyInternal(n)
		separated = separated || slices.ContainsFunc(cr.network, func(o *serviceNetwork) bool { return !shareNetwork(n, o) })
	}
	const text = "networks do not isolate services here: every service of the project can reach every other"
	switch {
	case internal:
		cr.explain(text+", and hosts outside the cluster despite 'internal: true'", "networks")
	case separated:
		cr.explain(text, "networks")
	}
}

func (cr *converter) checkNetwork(n *serviceNetwork, name string) {
	network := cr.project.Networks[name]
	switch {
	case network.Driver == "macvlan" || network.Driver == "ipvlan":
		cr.refuseIfNew(n, "a container cannot have its own address on the node's network ("+network.Driver+"): remove this network, and publish the service's ports",
			n.at("networks", name)...)
	case network.Driver == "host" || network.Name == "host":
		cr.refuseIfNew(n, "a container cannot use the node's network: remove this network, and publish the service's ports", n.at("networks", name)...)
	case bool(network.External) && cr.hasProjects() && !cr.noted["external network"]:
		cr.noted["external network"] = true
		cr.explain(fmt.Sprintf("an external network connects no projects: if either is isolated, a service that this project calls needs 'x-orch: {shared_with: [%s]}', "+
			"and one of this file needs the name of the project that calls it there", cr.project.Name), "networks", name)
	}

	settings := n.Networks[name]
	if settings == nil {
		return
	}

	for _, static := range [][2]string{{"ipv4_address", settings.Ipv4Address}, {"ipv6_address", settings.Ipv6Address}} {
		key, ip := static[0], strings.ToLower(static[1])
		if user := slices.IndexFunc(cr.network, func(o *serviceNetwork) bool { return o.references.words[ip] }); user >= 0 {
			cr.refuseIfNew(n, fmt.Sprintf("%s uses the address %s, but containers have no static addresses: use the name %s there", cr.network[user].Name, ip, n.Name),
				n.at("networks", name, key)...)
		}
	}
}

// onlyInternal reports whether Compose would cut a service off from the outside.
func (cr *converter) onlyInternal(n *serviceNetwork) bool {
	for name := range n.Networks {
		if !cr.project.Networks[name].Internal {
			return false
		}
	}
	return len(n.Networks) > 0
}

func shareNetwork(a, b *serviceNetwork) bool {
	for name := range a.Networks {
		if _, shared := b.Networks[name]; shared {
			return true
		}
	}
	return len(a.Networks) == 0 || len(b.Networks) == 0 // network_mode is reported separately
}

// udpPorts are the conventional ports of StatsD and Jaeger's agent.
var udpPorts = []int{8125, 6831, 6832}

// noteUDP reports that other services seem to send UDP to n.
func (cr *converter) noteUDP(n *serviceNetwork) {
	const text = "service names carry only TCP: UDP that other containers send to this service does not arrive"
	if i := slices.IndexFunc(n.Expose, func(port string) bool { return strings.HasSuffix(port, "/udp") }); i >= 0 {
		cr.addNote(text, n.at("expose")...)
	} else if slices.ContainsFunc(n.incoming, func(a address) bool { return strings.HasSuffix(a.scheme, "udp") || slices.Contains(udpPorts, a.port) }) {
		cr.addNote(text, n.at()...)
	}
}

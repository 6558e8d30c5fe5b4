package compose

import (
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// A port that the file leaves to chance comes from this range if its own number is not free. Linux
// uses the ports above it for outgoing connections.
const (
	firstSparePort = 30000
	lastSparePort  = 32767
)

const sshPort = 22

// portClaim records which service has a port of the nodes, and the key that gave it.
type portClaim struct {
	service *serviceNetwork
	at      []string
}

// portAssigner hands out the ports of the nodes to the services of one file.
type portAssigner struct {
	*converter
	claims map[int]portClaim
}

// assignPublicPorts decides which service gets the route / and which ports the nodes listen on.
func (cr *converter) assignPublicPorts() {
	a := portAssigner{cr, map[int]portClaim{}}
	a.assignRoot()

	var optional, chance []func() // these get what is left
	for _, n := range cr.network {
		if port, given := n.extension["public_port"].(int); given {
			a.claim(port, n, n.at("x-orch", "public_port"))
		}
		if n.extension["private"] == true && len(n.mappings) > 0 && !n.declares("ports") {
			a.addNote("not published, because x-orch has private: true; to leave only port 80, set routes: [] instead", n.at("ports")...)
		}

		for _, m := range n.mappings {
			switch {
			case !n.publishes(m):
			case !m.fixed():
				chance = append(chance, func() { a.assignAny(n, m) })
			case n.isOptionalPort(m):
				optional = append(optional, func() { a.assignFixed(n, m) })
			default:
				a.assignFixed(n, m)
			}
		}
	}

	for _, assign := range slices.Concat(optional, chance) {
		assign()
	}
}

// publishes reports whether an entry of ports still applies, given x-orch.
func (n *serviceNetwork) publishes(m *portMapping) bool {
	switch {
	case n.extension["private"] == true || n.declares("ports"):
		return false
	case m == n.main && n.declares("public_port"):
		return false
	case m.oneAddress:
		return m == n.main && n.protocol == appspec.TCP // as in earlier releases; a new service is refused
	case !m.fixed() && m.target == n.port:
		servedByProxy := n.routed() || (n.root && m.first == 0)
		return m.loopback || !servedByProxy
	}
	return true
}

// isOptionalPort reports whether an entry of ports is left out, instead of refused, if its host port is taken.
// Earlier releases did not publish such entries, and the files that they accepted must still apply.
func (n *serviceNetwork) isOptionalPort(m *portMapping) bool {
	if n.routed() && m.target == n.port {
		return true // the proxy serves this container port anyway
	}
	if !n.earlier {
		return false
	}

	// A service with the earlier defaults needs only its main public port, and only if nothing else leads to it.
	isMainPublicPort := m == n.main && !m.loopback
	isReachableOtherwise := n.routed() || n.root || n.declares("public_port")
	return !isMainPublicPort || isReachableOtherwise
}

// claim gives a port to n, or reports the service of this file that has it.
func (a portAssigner) claim(port int, n *serviceNetwork, at []string) bool {
	other, taken := a.claims[port]
	if !taken {
		a.claims[port] = portClaim{n, at}
		return true
	}
	advice := "choose another host port"
	if port == httpPort {
		advice += ", or share it with x-orch: {hosts: [NAME]}"
	}
	a.addError(fmt.Sprintf("port %d is already published by %s; %s", port, a.place(other.at...), advice), at...)
	return false
}

// owner returns the service that has a port, in this file or elsewhere in the cluster, or "".
func (a portAssigner) owner(port int) string {
	if c, taken := a.claims[port]; taken {
		return c.service.Name
	}
	if slices.ContainsFunc(a.network, func(n *serviceNetwork) bool { return n.runsOn(port) }) {
		return ""
	}
	return a.cluster.PortOwners[port]
}

// runsOn reports whether the running version of a service has a port of the nodes.
func (n *serviceNetwork) runsOn(port int) bool {
	return n.running.PublicPort == port || slices.ContainsFunc(n.running.Ports, func(p appspec.PublishedPort) bool { return p.Public == port })
}

// servesOtherProtocol reports whether a port of the container is known not to serve plain HTTP.
func (n *serviceNetwork) servesOtherProtocol(port int) bool {
	return port == httpsPort || (tcpPorts[port] && port == wellKnownPort(n.Image))
}

// assignFixed publishes a port where the file says.
func (a portAssigner) assignFixed(n *serviceNetwork, m *portMapping) {
	port := m.first
	isPublicHTTP := !m.loopback && n.protocol != appspec.TCP
	reachesService := m == n.main || m.target == n.port || n.routed()
	switch {
	case port == httpPort && isPublicHTTP && reachesService:
		isGuessed := !n.earlier && !n.declares("protocol", "container_port")
		if isGuessed && n.servesOtherProtocol(m.target) {
			a.addError(fmt.Sprintf("port 80 of the nodes carries only plain HTTP, which port %d does not serve: choose another host port", m.target), m.at...)
		}
	case port == httpPort && (m.loopback || n.protocol != appspec.TCP || m != n.main):
		a.refuseIfNew(n, fmt.Sprintf("port 80 belongs to the nodes' HTTP proxy, which serves one port of a service on all addresses: choose another host port, such as 8080:%d", m.target), m.at...)
	case port == httpsPort && (n.routed() || a.cluster.HasCertificates):
		a.leaveTLSToNodes(n, m)
	case n.routed() && n.port == httpsPort && !n.declares("container_port"):
		a.leaveTLSToNodes(n, m)
	case n.isOptionalPort(m) && a.owner(port) != "":
		a.addNote(fmt.Sprintf("port %d is not published, because the service %s has it", port, a.owner(port)), m.at...)
	case a.claim(port, n, m.at):
		m.public = port // the server reports a conflict with another project, after asking about projects
	}
}

// leaveTLSToNodes handles a published port 443 where the nodes terminate TLS.
func (a portAssigner) leaveTLSToNodes(n *serviceNetwork, m *portMapping) {
	if servesHTTP := (n.routed() || n.root) && n.port != httpsPort; servesHTTP && (n.routed() || n.earlier || m.target == n.port) {
		a.explain("the nodes terminate TLS on port 443 with their own certificates ('orchctl cert') and send plain HTTP to containers", m.at...)
		return
	}
	const text = "the nodes terminate TLS on port 443 with their own certificates ('orchctl cert'): make the service " +
		"listen for plain HTTP, publish that port instead and set x-orch: {hosts: [NAME]}, or choose another host port"
	if n.earlier {
		a.explain("ignored: "+text, m.at...)
		return
	}
	a.addError(text, m.at...)
}

// assignAny publishes a port that the file leaves to chance. It keeps the port that it has.
func (a portAssigner) assignAny(n *serviceNetwork, m *portMapping) {
	var candidates []int
	if m == n.main && n.running.PublicPort != 0 && (n.earlier || m.allows(n.running.PublicPort)) {
		candidates = append(candidates, n.running.PublicPort)
	}

	for _, p := range n.running.Ports {
		if p.Container == m.target && m.allows(p.Public) {
			candidates = append(candidates, p.Public)
		}
	}

	first, last := m.first, m.last
	if m.first == 0 {
		first, last = firstSparePort, lastSparePort
	}
	if m.target != sshPort && (m.first == 0 || !a.upgraded()) {
		candidates = append(candidates, m.target)
	}

	for port := first; port <= last; port++ {
		candidates = append(candidates, port)
	}

	for _, port := range candidates {
		keptByOther := slices.ContainsFunc(a.network, func(o *serviceNetwork) bool { return o != n && o.runsOn(port) })
		if port != httpPort && port != httpsPort && !keptByOther && a.owner(port) == "" {
			m.public = port
			a.claim(port, n, m.at)
			return
		}
	}

	a.refuseIfNew(n, fmt.Sprintf("none of the ports %d to %d is free: choose another host port", first, last), m.at...)
}

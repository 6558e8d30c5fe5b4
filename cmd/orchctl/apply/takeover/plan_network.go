package takeover

import (
	"cmp"
	"errors"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

var webPorts = []int{80, 443}

// neededPorts returns the ports that the cluster will open on this server.
func (f facts) neededPorts() (ports []int) {
	if f.localNode.ID == "" {
		return nil
	}

	if f.localNode.PortsDeferred {
		ports = slices.Clone(webPorts)
	}
	for _, s := range f.Services {
		if s.Spec.PublicPort != 0 {
			ports = append(ports, s.Spec.PublicPort)
		}
		for _, port := range s.Spec.Ports {
			ports = append(ports, port.Public)
		}
	}

	return slices.Compact(slices.Sorted(slices.Values(ports)))
}

// checkHeldPorts refuses a container outside the project that has a port of the node, now or after a reboot.
func (p *Plan) checkHeldPorts(f facts, c container) {
	if f.localNode.ID == "" || c.belongsToNode() { // a node moves its own containers
		return
	}

	if c.returnsAtBoot() {
		if held := c.describePorts(slices.Concat(webPorts, f.neededPorts())); held != "" {
			p.refuse("%s is stopped, but would take %s from the node at the next boot: turn its restart policy off:\n  %s",
				c, held, c.stopCommand())
		}
		return
	}

	held := c.describePorts(f.neededPorts())
	if held == "" || !c.State.Running {
		return
	}

	advice := "give it another port, or stop it for good"
	if c.publishesWebPort() {
		advice = "stop it last, because each site behind it is then down until it has moved " +
			"(docs/move-from-compose.md#several-projects-behind-one-proxy)"
	}
	p.refuse("%s holds %s, which the move needs: %s:\n  %s", c, held, advice, c.stopCommand())
}

// describePorts names the candidates that the container publishes, or returns "".
func (c container) describePorts(candidates []int) string {
	var names []string
	for _, port := range slices.Compact(slices.Sorted(slices.Values(candidates))) {
		if c.publishes(port) {
			names = append(names, "port "+strconv.Itoa(port))
		}
	}
	return strings.Join(names, " and ")
}

// findBusyPorts returns the needed ports that are in use, although no container accounts for that.
func (f facts) findBusyPorts() (busy []int) {
	if slices.ContainsFunc(f.old, func(c container) bool { return c.HostConfig.NetworkMode == "host" }) {
		return nil // any port may be the application's own
	}

	all := slices.Concat(f.old, f.others)
	for _, port := range f.neededPorts() {
		isPublished := slices.ContainsFunc(all, func(c container) bool { return c.State.Running && c.publishes(port) })
		nodeHasIt := !f.localNode.PortsDeferred && slices.Contains(webPorts, port)
		if !isPublished && !nodeHasIt && isInUse(cmp.Or(f.localNode.BindAddr, f.localNode.Addr), port) {
			busy = append(busy, port)
		}
	}

	return busy
}

func isInUse(ip string, port int) bool {
	l, err := net.Listen("tcp", net.JoinHostPort(ip, strconv.Itoa(port)))
	if err != nil {
		return errors.Is(err, syscall.EADDRINUSE)
	}

	l.Close()
	return false
}

func (p *Plan) checkBusyPorts(f facts) {
	for _, port := range f.busyPorts {
		p.refuse("a program on this server holds port %d, which the move needs: "+
			"find it with 'ss -ltnp sport = %[1]d', and stop and disable it", port)
	}
}

// findProxy returns facts.proxy. The container of a project that has moved must stay stopped, so it does not count.
func (f facts) findProxy() container {
	if f.localNode.ID == "" || slices.ContainsFunc(f.old, container.publishesWebPort) {
		return container{}
	}

	var last container
	for _, c := range f.others {
		if !c.publishesWebPort() || c.belongsToNode() || c.isOneOff() {
			continue
		}
		if c.State.Running {
			return c
		}
		if c.State.FinishedAt.After(last.State.FinishedAt) {
			last = c
		}
	}

	nodeAlwaysHadPorts := !f.localNode.PortsDeferred && !anyTookWebPorts()
	sharesNetwork := len(last.namesOfPeers(f.old)) > 0 // then a user may have moved the ports by hand
	if (nodeAlwaysHadPorts && !sharesNetwork) || wasTakenOver(last) {
		return container{}
	}
	return last
}

// checkRoutes warns of a site that has its host names only in the old proxy.
func (p *Plan) checkRoutes(f facts) {
	if f.proxy.ID != "" && len(f.hosts()) == 0 {
		p.Warn("no service has hosts: if %s routes a name to this project, add 'x-orch: {hosts: [NAME]}' to its service",
			f.proxy)
	}
}

// hostNameRE matches the parts of a variable's value that could be host names.
var hostNameRE = regexp.MustCompile(`[\w.-]+`)

// checkOutsideNames warns of variables that name a container of another project on a shared Docker network, such as
// a database. The new containers are not on that network.
func (p *Plan) checkOutsideNames(f facts, c container) {
	s, _ := f.serviceOf(c)
	own, outside := c.namesOfPeers(f.old), c.namesOfPeers(f.others)
	variables := s.Spec.Environment()

	for _, variable := range slices.Sorted(maps.Keys(variables)) {
		for _, name := range hostNameRE.FindAllString(variables[variable], -1) {
			if peer := outside[name]; peer.State.Running && own[name].ID == "" {
				p.Warn("service %s: %s names %s, which it cannot reach by name after the move: move that first, "+
					"or use a port that it publishes", s.Name, variable, peer)
			}
		}
	}
}

// namesOfPeers returns the candidates that share a network with the container, by their names in that network.
func (c container) namesOfPeers(candidates []container) map[string]container {
	peers := map[string]container{}
	for _, peer := range candidates {
		for network, endpoint := range peer.NetworkSettings.Networks {
			if _, shared := c.NetworkSettings.Networks[network]; !shared {
				continue
			}

			peers[peer.Name] = peer
			for _, alias := range endpoint.Aliases {
				peers[alias] = peer
			}
		}
	}
	return peers
}

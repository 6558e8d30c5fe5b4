package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
)

// serviceNetwork says how one service is reached. The services of a file compete for names and
// ports, so this is decided for all of them before any is converted.
type serviceNetwork struct {
	types.ServiceConfig
	name      string         // in the cluster
	extension map[string]any // x-orch
	running   appspec.Spec   // zero if the service is new
	earlier   bool           // see keepsEarlierDefaults

	references references // what it refers to
	incoming   []address  // how other services refer to it
	aliases    []string

	mappings []*portMapping
	main     *portMapping // nil if it publishes nothing
	port     int          // the main container port; 0 if unknown
	protocol string
	root     bool // it serves all hosts and paths on port 80
}

// networkPlan has the services of a file, in its order.
type networkPlan []*serviceNetwork

func (p networkPlan) find(nameInFile string) *serviceNetwork {
	if i := slices.IndexFunc(p, func(n *serviceNetwork) bool { return n.Name == nameInFile }); i >= 0 {
		return p[i]
	}
	return nil
}

// extensionOf returns the x-orch of a service. readExtension reports an invalid one.
func extensionOf(s types.ServiceConfig) map[string]any {
	extension, _ := s.Extensions["x-orch"].(map[string]any)
	return extension
}

// declares reports whether x-orch has one of the keys.
func (n *serviceNetwork) declares(keys ...string) bool {
	return slices.ContainsFunc(keys, func(key string) bool { _, ok := n.extension[key]; return ok })
}

func (n *serviceNetwork) routed() bool { return n.declares("hosts", "routes") && !n.declinesRoutes() }

// declinesRoutes reports whether x-orch has routes: [], which keeps a service off the nodes' proxy
// port. Unlike private, it leaves its other ports published.
func (n *serviceNetwork) declinesRoutes() bool {
	routes, isList := n.extension["routes"].([]any)
	return isList && len(routes) == 0 && !n.declares("hosts")
}

// at returns the path of one of the service's keys.
func (n *serviceNetwork) at(keys ...string) []string {
	return append([]string{"services", n.Name}, keys...)
}

// planNetworking decides the names and ports of all services.
func (cr *converter) planNetworking() {
	for _, s := range cr.project.Services {
		n := &serviceNetwork{ServiceConfig: s, name: cr.serviceName(s.Name), extension: extensionOf(s),
			earlier: cr.keepsEarlierDefaults(s.Name), references: cr.readReferences(s)}
		n.running, _ = cr.runningSpec(s.Name)
		cr.network = append(cr.network, n)
	}

	slices.SortFunc(cr.network, func(a, b *serviceNetwork) int {
		return cmp.Or(cmp.Compare(cr.lines.lineOf(a.at()...), cr.lines.lineOf(b.at()...)), cmp.Compare(a.Name, b.Name))
	})

	cr.planNames()
	cr.checkNetworks()
	cr.onlyPlainNetwork = cr.hasOnlyPlainNetwork()

	for _, n := range cr.network {
		hosts := n.hostNames()
		for _, other := range cr.network {
			if other != n {
				n.incoming = append(n.incoming, other.references.addressesOf(hosts...)...)
			}
		}

		cr.noteUDP(n)
		cr.readMappings(n)
		cr.chooseMainPort(n)
		if cr.input.Preview {
			cr.adaptToPreview(n)
		}
	}

	cr.assignPublicPorts()
	for _, n := range cr.network {
		cr.notePlainTCP(n)
	}
}

// refuseIfNew reports a setting that the cluster cannot honor. Earlier releases ignored it, so for
// a service with their defaults it is only a note.
func (cr *converter) refuseIfNew(n *serviceNetwork, text string, at ...string) {
	if n.earlier {
		cr.addNote("ignored: "+text, at...)
		return
	}
	cr.addError(text, at...)
}

// convertNetworking writes to the draft how a service is reached, and returns a short description.
func (cr *converter) convertNetworking(s types.ServiceConfig, d specDraft) string {
	n, line := cr.network.find(s.Name), cr.lines.lineOf("services", s.Name, "ports")
	if n.port != 0 {
		d.set(line, n.port, "container_port")
	}
	if n.protocol != appspec.HTTP {
		d.set(line, n.protocol, "protocol")
	}

	cr.convertNetworks(n, d)

	checkType := appspec.HealthNone
	if n.surelyListens() {
		checkType = appspec.HealthTCP
	}
	d.set(line, checkType, "health", "type")

	publicPort, ports := cr.splitPublicPorts(n)
	if len(ports) > 0 {
		d.set(line, ports, "ports")
	}

	switch {
	case publicPort != 0:
		d.set(line, publicPort, "public_port")
		ports = slices.Insert(ports, 0, appspec.PublishedPort{Public: publicPort})
	case !n.root && !n.routed() && !n.declares("public_port"):
		d.set(line, true, "private")
	}

	return n.describe(ports)
}

// splitPublicPorts returns the values of public_port and ports. The main port of a TCP service goes
// into the former where it can, which every state level supports.
func (cr *converter) splitPublicPorts(n *serviceNetwork) (publicPort int, ports []appspec.PublishedPort) {
	for _, m := range n.mappings {
		p := appspec.PublishedPort{Public: m.public, Container: m.target}
		if m.loopback {
			p.Address = appspec.LoopbackAddress
		}

		isMainTCPPort := m == n.main && !m.loopback && n.protocol == appspec.TCP
		inContainerRange := firstContainerPort <= m.public && m.public <= appspec.MaxPort
		switch {
		case m.public == 0:
		case isMainTCPPort && !inContainerRange && m.target != httpsPort:
			publicPort = m.public
		case cr.upgraded():
			ports = append(ports, p)
		case n.isOptionalPort(m):
			cr.addNoteOnce("only one port of each service is served, and none on 127.0.0.1: for the ports that the file names, "+applyAfterUpgrade, m.at...)
		default:
			cr.addError(fmt.Sprintf("the cluster can publish port %d only after 'orchctl upgrade --finish'", m.public), m.at...)
		}
	}

	return publicPort, ports
}

// describe returns one line that says how the service is reached.
func (n *serviceNetwork) describe(ports []appspec.PublishedPort) string {
	var parts []string
	var public, loopback []int
	if port, given := n.extension["public_port"].(int); given {
		public = append(public, port)
	}

	for _, p := range ports {
		if p.Address == "" {
			public = append(public, p.Public)
		} else {
			loopback = append(loopback, p.Public)
		}
	}

	switch {
	case n.routed():
		parts = append(parts, "HTTP on the hosts and routes in x-orch")
	case n.root:
		public = append(public, httpPort)
	}
	if len(public) > 0 {
		parts = append(parts, "on "+formatPorts(public)+" of every node")
	}

	if len(loopback) > 0 {
		parts = append(parts, "on "+formatPorts(loopback)+" of every node's 127.0.0.1")
	}
	if own, _ := n.extension["ports"].([]any); len(own) > 0 {
		parts = append(parts, "on the ports in x-orch")
	}
	if len(parts) == 0 {
		parts = append(parts, "private")
	}

	inside := "reachable by name"
	if n.name != n.Name {
		inside += "; its name in the cluster is " + n.name
	}

	line := strings.Join(append(parts, inside), ", ")
	if n.mayServeGRPC() {
		line += fmt.Sprintf("; container port %d is taken for HTTP/1.1: for gRPC, set x-orch: {protocol: http2}", n.port)
	}

	return line
}

// mayServeGRPC reports whether a published main port is proxied as HTTP/1.1 although nothing in the file says so.
// gRPC then fails while the container is healthy. Port 80 is hardly ever used for it.
func (n *serviceNetwork) mayServeGRPC() bool {
	isPublished := n.main != nil && (n.main.public != 0 || n.root)
	return isPublished && n.protocol == appspec.HTTP && !n.declares("protocol") && n.port != httpPort
}

// formatPorts returns a text such as "ports 80, 7000-7002".
func formatPorts(ports []int) string {
	slices.Sort(ports)
	var ranges []string
	for i := 0; i < len(ports); i++ {
		first := ports[i]
		for i+1 < len(ports) && ports[i+1] <= ports[i]+1 {
			i++
		}
		text := strconv.Itoa(first)
		if ports[i] != first {
			text += "-" + strconv.Itoa(ports[i])
		}
		ranges = append(ranges, text)
	}
	if len(ports) == 1 {
		return "port " + ranges[0]
	}
	return "ports " + strings.Join(ranges, ", ")
}

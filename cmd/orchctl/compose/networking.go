package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"gopkg.in/yaml.v3"

	"orch/fsm"
)

// endpoint describes how a service is reached.
type endpoint struct {
	port      int // container port; 0 if unknown
	protocol  string
	published string // published port as written in the file; empty if not public
	index     string // index of its entry under ports
}

// convertNetworking decides how a service is reached, writes that to the draft and returns a short
// description. Settings in x-orch take precedence.
func (cr *converter) convertNetworking(s types.ServiceConfig, extension *yaml.Node, d specDraft) string {
	to := cr.publishedEndpoint(s)
	if n := mappingValue(extension, "container_port"); n != nil {
		to.port, _ = strconv.Atoi(n.Value)
	}
	if to.port == 0 {
		to.port, to.protocol = cr.inferContainerPort(s)
	}
	switch {
	case mappingValue(extension, "protocol") != nil:
		to.protocol = strings.ToLower(mappingValue(extension, "protocol").Value)
	case to.published == "80" || to.published == "443" || mappingValue(extension, "hosts") != nil || mappingValue(extension, "routes") != nil:
		to.protocol = fsm.HTTP
	case to.protocol == "" && to.port != 0:
		to.protocol = guessProtocol(to.port)
	}
	line := cr.lines.lineOf("services", s.Name, "ports")
	if to.port != 0 {
		d.set(line, to.port, "container_port")
	}
	if to.protocol != "" && to.protocol != fsm.HTTP {
		d.set(line, to.protocol, "protocol")
	}
	if mappingValue(d.root, "health") == nil || mappingValue(mappingValue(d.root, "health"), "type") == nil {
		checkType := fsm.HealthTCP
		if to.port == 0 {
			checkType = fsm.HealthNone
		}
		d.set(line, checkType, "health", "type")
	}
	return cr.exposeService(s, to, extension, d, line)
}

// exposeService makes the service public or private and returns a description of the result.
func (cr *converter) exposeService(s types.ServiceConfig, to endpoint, extension *yaml.Node, d specDraft, line int) string {
	declared := func(key string) bool { return mappingValue(extension, key) != nil }
	routed := declared("hosts") || declared("routes")
	switch {
	case routed && to.protocol != fsm.TCP:
		return "HTTP on the hosts and routes in x-orch, and " + describeInternalAddress(s.Name, to)
	case declared("private") && mappingValue(extension, "private").Value != "false":
		return "private (set in x-orch), " + describeInternalAddress(s.Name, to)
	case to.protocol == fsm.TCP && (to.published != "" || declared("public_port")):
		if !declared("public_port") {
			port, _ := strconv.Atoi(to.published)
			d.set(cr.lines.lineOf("services", s.Name, "ports", to.index), cmp.Or(port, to.port), "public_port")
			return fmt.Sprintf("TCP on port %d of every node, and %s", cmp.Or(port, to.port), describeInternalAddress(s.Name, to))
		}
		return "TCP on the public port in x-orch, and " + describeInternalAddress(s.Name, to)
	case to.published == "" && !declared("private"):
		d.set(line, true, "private")
		return "private, " + describeInternalAddress(s.Name, to)
	case cr.public != "":
		cr.addError(fmt.Sprintf("%s already serves all hosts and paths on port 80 of every node. Choose how %s is reached by adding one of these lines:\n"+
			"      x-orch: {hosts: [%s.example.com]}\n      x-orch: {routes: [/%s], strip_prefix: true}\n      x-orch: {protocol: tcp, public_port: %d}", cr.public, s.Name, s.Name, s.Name, suggestPublicPort(to)), "services", s.Name, "ports")
		return ""
	}
	cr.public = s.Name
	if to.published != "80" && to.published != "" {
		cr.addNote(fmt.Sprintf("served on port 80 of every node (443 with a certificate), not on %s; for a dedicated port, set x-orch: {protocol: tcp, public_port: …}", to.published),
			"services", s.Name, "ports", to.index)
	}
	return "HTTP on port 80 of every node, and " + describeInternalAddress(s.Name, to)
}

// suggestPublicPort returns the published port, shifted out of the range reserved for containers:
// 9081 for 8081.
func suggestPublicPort(to endpoint) int {
	port, _ := strconv.Atoi(to.published)
	if port = cmp.Or(port, to.port); port >= 8000 && port <= fsm.MaxPort {
		port += 1000
	}
	return port
}

// describeInternalAddress describes how other containers reach a service.
func describeInternalAddress(name string, to endpoint) string {
	switch {
	case to.port == 0:
		return "with no port; if other services connect to it, set x-orch: {container_port: …}"
	case to.protocol == fsm.TCP:
		return fmt.Sprintf("reachable inside the cluster at %s:%d", name, to.port)
	case to.port == 80:
		return "reachable inside the cluster at http://" + name
	}
	return fmt.Sprintf("reachable inside the cluster at http://%s and http://%s:%d", name, name, to.port)
}

// publishedEndpoint returns the service's single public port: the one published as 80, or else the
// first.
func (cr *converter) publishedEndpoint(s types.ServiceConfig) (to endpoint) {
	var ports []endpoint
	for i, p := range s.Ports {
		at := []string{"services", s.Name, "ports", strconv.Itoa(i)}
		switch {
		case p.Protocol != "" && p.Protocol != "tcp":
			cr.addNote(strings.ToUpper(p.Protocol)+" ports are not supported", at...)
		case p.Target == 443 && len(s.Ports) > 1:
			cr.addNote("the nodes terminate TLS with their own certificates ('orchctl cert') and send plain HTTP to containers", at...)
		case p.Target == 443:
			cr.addError("the nodes terminate TLS with their own certificates ('orchctl cert'): make the service listen for plain HTTP, and publish that port",
				at...)
		case strings.HasPrefix(p.HostIP, "127.") || p.HostIP == "::1":
			cr.addNote("a loopback port is not made public; set x-orch: {routes: [/]} to expose it", at...)
			ports = append(ports, endpoint{port: int(p.Target), index: strconv.Itoa(i)})
		default:
			ports = append(ports, endpoint{port: int(p.Target), published: cmp.Or(p.Published, strconv.Itoa(int(p.Target))), index: strconv.Itoa(i)})
		}
	}
	if len(ports) == 0 {
		return endpoint{}
	}
	first := max(0, slices.IndexFunc(ports, func(p endpoint) bool { return p.published == "80" }))
	for i, p := range ports {
		if i != first && p.port != ports[first].port {
			cr.addNote(fmt.Sprintf("port %d is ignored: a service has one port, here %d; set x-orch: {container_port: %d} to use this one instead", p.port, ports[first].port, p.port),
				"services", s.Name, "ports", p.index)
		}
	}
	return ports[first]
}

// inferContainerPort finds the port of a service that publishes none: from expose, from the address
// that other services use for it, or from its image.
func (cr *converter) inferContainerPort(s types.ServiceConfig) (port int, protocol string) {
	for _, text := range s.Expose {
		number, _, _ := strings.Cut(text, "/")
		if port, _ = strconv.Atoi(number); port != 0 {
			return port, ""
		}
	}
	addressRE := regexp.MustCompile(`(?:([A-Za-z][A-Za-z0-9+.-]*)://(?:[^/\s@"']*@)?|[^\w.-]|^)` + regexp.QuoteMeta(s.Name) + `:(\d{2,5})\b`)
	for _, text := range cr.referenceTexts(s.Name) {
		if m := addressRE.FindStringSubmatch(text); m != nil {
			port, _ = strconv.Atoi(m[2])
			switch m[1] {
			case "http", "ws":
				protocol = fsm.HTTP
			case "":
			default:
				protocol = fsm.TCP
			}
			return port, protocol
		}
	}
	return wellKnownPort(s.Image), ""
}

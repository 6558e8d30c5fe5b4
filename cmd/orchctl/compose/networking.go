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

// endpoint is how a service is found.
type endpoint struct {
	port      int // in its containers; 0 is not known
	protocol  string
	published string // outside, as the file has it; empty is not public
	index     string // number of its entry under ports
}

// convertNetworking decides how a service is found, writes that into its spec and says it in a few words.
// What x-orch says stands above all.
func (r *converter) convertNetworking(s types.ServiceConfig, own *yaml.Node, d specDraft) string {
	to := r.publishedEndpoint(s)
	if n := mappingValue(own, "container_port"); n != nil {
		to.port, _ = strconv.Atoi(n.Value)
	}
	if to.port == 0 {
		to.port, to.protocol = r.inferContainerPort(s)
	}
	switch {
	case mappingValue(own, "protocol") != nil:
		to.protocol = strings.ToLower(mappingValue(own, "protocol").Value)
	case to.published == "80" || to.published == "443" || mappingValue(own, "hosts") != nil || mappingValue(own, "routes") != nil:
		to.protocol = fsm.HTTP
	case to.protocol == "" && to.port != 0:
		to.protocol = guessProtocol(to.port)
	}
	line := r.lines.lineOf("services", s.Name, "ports")
	if to.port != 0 {
		d.set(line, to.port, "container_port")
	}
	if to.protocol != "" && to.protocol != fsm.HTTP {
		d.set(line, to.protocol, "protocol")
	}
	if mappingValue(d.root, "health") == nil || mappingValue(mappingValue(d.root, "health"), "type") == nil {
		how := fsm.AskTCP
		if to.port == 0 {
			how = fsm.AskNothing
		}
		d.set(line, how, "health", "type")
	}
	return r.exposeService(s, to, own, d, line)
}

// exposeService opens the service to the outside, or does not.
func (r *converter) exposeService(s types.ServiceConfig, to endpoint, own *yaml.Node, d specDraft, line int) string {
	declared := func(key string) bool { return mappingValue(own, key) != nil }
	routed := declared("hosts") || declared("routes")
	switch {
	case routed && to.protocol != fsm.TCP:
		return "web, for the hosts and routes of its x-orch, and " + describeInternalAddress(s.Name, to)
	case declared("private") && mappingValue(own, "private").Value != "false":
		return "private as its x-orch says, " + describeInternalAddress(s.Name, to)
	case to.protocol == fsm.TCP && (to.published != "" || declared("public_port")):
		if !declared("public_port") {
			port, _ := strconv.Atoi(to.published)
			d.set(r.lines.lineOf("services", s.Name, "ports", to.index), cmp.Or(port, to.port), "public_port")
			return fmt.Sprintf("TCP on port %d of every node, and %s", cmp.Or(port, to.port), describeInternalAddress(s.Name, to))
		}
		return "TCP on a port of every node, as x-orch says, and " + describeInternalAddress(s.Name, to)
	case to.published == "" && !declared("private"):
		d.set(line, true, "private")
		return "not public, " + describeInternalAddress(s.Name, to)
	case r.public != "":
		r.addError(fmt.Sprintf("%s has port 80 of every node already, and answers to every name and path there. Say how %s is reached, with one of these lines:\n"+
			"      x-orch: {hosts: [%s.example.com]}\n      x-orch: {routes: [/%s], strip_prefix: true}\n      x-orch: {protocol: tcp, public_port: %d}", r.public, s.Name, s.Name, s.Name, suggestPublicPort(to)), "services", s.Name, "ports")
		return ""
	}
	r.public = s.Name
	if to.published != "80" && to.published != "" {
		r.addNote(fmt.Sprintf("it answers on port 80 of every node (443 with a certificate), not on %s; for a port of its own give it x-orch: {protocol: tcp, public_port: …}", to.published), "services", s.Name, "ports", to.index)
	}
	return "web, on port 80 of every node, and " + describeInternalAddress(s.Name, to)
}

// suggestPublicPort is the published port, or one that is free where containers have that: 9081 for 8081.
func suggestPublicPort(to endpoint) int {
	port, _ := strconv.Atoi(to.published)
	if port = cmp.Or(port, to.port); port >= 8000 && port <= fsm.MaxPort {
		port += 1000
	}
	return port
}

// describeInternalAddress says how other containers find it.
func describeInternalAddress(name string, to endpoint) string {
	switch {
	case to.port == 0:
		return "with no port; if others ask it for something, x-orch: {container_port: …} says where"
	case to.protocol == fsm.TCP:
		return fmt.Sprintf("inside as %s:%d", name, to.port)
	case to.port == 80:
		return "inside as http://" + name
	}
	return fmt.Sprintf("inside as http://%s and http://%s:%d", name, name, to.port)
}

// publishedEndpoint is the port that the outside gets: the one that stands for port 80, or else the
// first. A service has one.
func (r *converter) publishedEndpoint(s types.ServiceConfig) (to endpoint) {
	var ports []endpoint
	for i, p := range s.Ports {
		at := []string{"services", s.Name, "ports", strconv.Itoa(i)}
		switch {
		case p.Protocol != "" && p.Protocol != "tcp":
			r.addNote(strings.ToUpper(p.Protocol)+" is not passed on", at...)
		case p.Target == 443 && len(s.Ports) > 1:
			r.addNote("the nodes speak HTTPS with certificates of their own ('orchctl cert'), and plain HTTP to containers", at...)
		case p.Target == 443:
			r.addError("the nodes speak HTTPS with certificates of their own ('orchctl cert'): have it listen for plain HTTP, and name that port", at...)
		case strings.HasPrefix(p.HostIP, "127.") || p.HostIP == "::1":
			r.addNote("a port for one machine alone, so it is not public; x-orch: {routes: [/]} makes it so", at...)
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
			r.addNote(fmt.Sprintf("port %d is not reached: a service has one, here %d; x-orch: {container_port: %d} takes this", p.port, ports[first].port, p.port), "services", s.Name, "ports", p.index)
		}
	}
	return ports[first]
}

// inferContainerPort is where a service without ports listens: as expose says, as others name it, or as
// its image does by custom.
func (r *converter) inferContainerPort(s types.ServiceConfig) (port int, protocol string) {
	for _, text := range s.Expose {
		number, _, _ := strings.Cut(text, "/")
		if port, _ = strconv.Atoi(number); port != 0 {
			return port, ""
		}
	}
	names := regexp.MustCompile(`(?:([A-Za-z][A-Za-z0-9+.-]*)://(?:[^/\s@"']*@)?|[^\w.-]|^)` + regexp.QuoteMeta(s.Name) + `:(\d{2,5})\b`)
	for _, text := range r.referenceTexts(s.Name) {
		if m := names.FindStringSubmatch(text); m != nil {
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

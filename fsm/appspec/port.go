package appspec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// The values of Spec.Protocol; empty is HTTP.
const (
	HTTP  = "http"
	HTTP2 = "http2" // cleartext (h2c), as used by gRPC servers
	TCP   = "tcp"
)

// Public reports whether the service can have routes for external requests.
func (s Spec) Public() bool { return !s.Private && s.Protocol != TCP }

// checkProtocol validates the protocol, public port and health check of a spec.
func (s Spec) checkProtocol(check func(ok bool, key string, value any, want string)) {
	check(slices.Contains([]string{"", HTTP, HTTP2, TCP}, s.Protocol), "protocol", fmt.Sprintf("%q", s.Protocol),
		`"http", "http2" (gRPC) or "tcp"`)
	check(s.Public() || len(s.Hosts) == 0, "hosts", "", s.notPublicMessage())
	check(s.Public() || len(s.Routes) == 0, "routes", "", s.notPublicMessage())
	check(s.PublicPort == 0 || s.Protocol == TCP, "public_port", "", "requires protocol: tcp; other services are reached by hosts, routes and ports")
	check(s.PublicPort == 0 || !s.Private, "public_port", "", "cannot be set for a private service: remove one of the two keys")
	check(s.PublicPort >= 0 && s.PublicPort <= 65535, "public_port", s.PublicPort, "a port from 1 to 65535")
	check(slices.Contains([]string{"", HealthHTTP, HealthGRPC, HealthTCP, HealthCommand, HealthImage, HealthNone}, s.Health.Type), "health.type",
		fmt.Sprintf("%q", s.Health.Type), `"http", "grpc", "tcp", "command", "image" or "none"`)
	usesCommand := s.HealthType() == HealthCommand
	check(usesCommand == (len(s.Health.Command) > 0), "health.command", fmt.Sprintf("%q", s.Health.Command),
		`a command if health.type is command, and none otherwise`)
	for i, arg := range s.Health.Command {
		check(!strings.Contains(arg, "\x00") && (i > 0 || arg != ""), fmt.Sprintf("health.command[%d]", i), fmt.Sprintf("%q", arg),
			"a program and its arguments as list items")
	}
}

func (s Spec) notPublicMessage() string {
	if s.RunOnce {
		return runOnceConflict
	}
	if s.Private {
		return "cannot be set for a private service, which has no external address: remove one of the two keys"
	}
	return "cannot be set for a TCP service, which is reached by its name inside the cluster and by public_port from outside"
}

// LoopbackAddress in PublishedPort.Address accepts connections only from the node itself.
const LoopbackAddress = "127.0.0.1"

// maxPublishedPorts limits the listeners that one service needs on every node.
const maxPublishedPorts = 128

// The range of the ports that containers get. It is fixed, so that a firewall rule can name it.
const (
	MinPort = 8000
	MaxPort = 8999
)

// PublishedPort is a TCP port on which every node accepts connections for a service.
type PublishedPort struct {
	Public    int `json:"public" yaml:"public"`
	Container int `json:"container" yaml:"container"`
	// Address is LoopbackAddress, or empty for the addresses on which the node's proxy listens.
	Address string `json:"address,omitempty" yaml:"address,omitempty"`
}

// DeclaresPort reports whether a port of the containers is container_port, or is published.
func (s Spec) DeclaresPort(port int) bool {
	return port == s.ContainerPort || slices.ContainsFunc(s.Ports, func(p PublishedPort) bool { return p.Container == port })
}

// IsDebugPort reports whether a port is that of a debugger for Java, Node.js, Go, PHP or Ruby, which listen on request.
func IsDebugPort(port int) bool {
	return slices.Contains([]int{5005, 5858, 9229, 9230, 2345, 40000, 9003, 12345}, port)
}

// In a new network namespace, Linux chooses from this range for a program that asks for any port.
const (
	FirstEphemeralPort = 32768
	LastEphemeralPort  = 60999
)

// GRPCPort is the conventional port of gRPC servers.
const GRPCPort = 50051

// IsStablePort reports whether every container of a spec can be expected to listen on a port, if one does.
func (s Spec) IsStablePort(port int) bool {
	if IsDebugPort(port) {
		return port == s.ContainerPort
	}

	isEphemeral := FirstEphemeralPort <= port && port <= LastEphemeralPort
	return !isEphemeral || port == GRPCPort || s.DeclaresPort(port)
}

// AllPorts returns the ports that the spec asks for, whether or not another service has them.
func (s Spec) AllPorts() (ports []PublishedPort) {
	if s.PublicPort != 0 {
		ports = append(ports, PublishedPort{Public: s.PublicPort, Container: s.ContainerPort})
	}
	return append(ports, s.Ports...)
}

// Publishes reports whether the spec asks for a public port.
func (s *Spec) Publishes(port int) bool {
	return s.PublicPort == port || slices.ContainsFunc(s.Ports, func(p PublishedPort) bool { return p.Public == port })
}

// PublishesContainerPort reports whether the service publishes a port of the range that containers
// get theirs from.
func (s Spec) PublishesContainerPort() bool {
	return slices.ContainsFunc(s.AllPorts(), func(p PublishedPort) bool { return p.Public >= MinPort && p.Public <= MaxPort })
}

func (s Spec) checkPorts(check func(ok bool, key string, value any, want string)) {
	check(len(s.Ports) <= maxPublishedPorts, "ports", len(s.Ports), fmt.Sprintf("at most %d entries", maxPublishedPorts))
	seen := map[int]bool{s.PublicPort: s.PublicPort != 0}
	for i, p := range s.Ports {
		key := fmt.Sprintf("ports[%d]", i)
		check(p.Public >= 1 && p.Public <= 65535, key+".public", p.Public, "1 to 65535")
		check(!seen[p.Public], key+".public", p.Public, "a port that the service does not already publish")
		check(p.Container >= 1 && p.Container <= 65535, key+".container", p.Container, "1 to 65535")
		check(p.Address == "" || p.Address == LoopbackAddress, key+".address", strconv.Quote(p.Address),
			`"127.0.0.1"; omit it to listen on the addresses of every node`)
		seen[p.Public] = true
	}
}

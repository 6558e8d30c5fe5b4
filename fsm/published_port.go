package fsm

import (
	"fmt"
	"slices"
	"strconv"
)

// LoopbackAddress in PublishedPort.Address accepts connections only from the node itself.
const LoopbackAddress = "127.0.0.1"

// maxPublishedPorts limits the listeners that one service needs on every node.
const maxPublishedPorts = 128

// PublishedPort is a TCP port on which every node accepts connections for a service.
type PublishedPort struct {
	Public    int `json:"public" yaml:"public"`
	Container int `json:"container" yaml:"container"`
	// Address is LoopbackAddress, or empty for the addresses on which the node's proxy listens.
	Address string `json:"address,omitempty" yaml:"address,omitempty"`
}

// PublishedPorts returns the ports on which the nodes listen for the service: its public_port and
// its ports, except those that an older service has.
func (s *State) PublishedPorts(sv Service) []PublishedPort {
	return slices.DeleteFunc(sv.Spec.publishedPorts(), func(p PublishedPort) bool { return s.PortOwner(p.Public) != sv.Name })
}

func (s Spec) publishedPorts() (ports []PublishedPort) {
	if s.PublicPort != 0 {
		ports = append(ports, PublishedPort{Public: s.PublicPort, Container: s.ContainerPort})
	}
	return append(ports, s.Ports...)
}

func (s Spec) publishes(port int) bool {
	return s.PublicPort == port || slices.ContainsFunc(s.Ports, func(p PublishedPort) bool { return p.Public == port })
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

package proxy

import (
	"maps"
	"slices"
	"sync"
)

// ServicePort is a port of a service's containers. Port is 0 for the declared one.
type ServicePort struct {
	Service string
	Port    int
}

// portCalls counts the open connections to service addresses and published ports. A port keeps its entry until
// CalledPorts has returned it, so that short connections are seen too.
type portCalls struct {
	mu   sync.Mutex
	open map[ServicePort]int
}

func (c *portCalls) add(to destination, connections int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.open == nil {
		c.open = map[ServicePort]int{}
	}
	c.open[ServicePort{to.service, to.port}] += connections
}

// CalledPorts returns the ports that have had a connection since its last call, other than through a route.
func (p *Proxy) CalledPorts() []ServicePort {
	c := &p.portCalls
	c.mu.Lock()
	defer c.mu.Unlock()

	ports := slices.Collect(maps.Keys(c.open))
	maps.DeleteFunc(c.open, func(_ ServicePort, open int) bool { return open == 0 })
	return ports
}

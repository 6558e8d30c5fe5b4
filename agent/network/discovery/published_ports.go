package discovery

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// PublishedPort is a port that serves a service to clients outside the cluster.
type PublishedPort struct {
	Service   string
	Host      string // address to listen on; empty means Config.Public
	Port      int
	Container int // port of the container; 0 means the declared one
	// Blocked, if not nil, is why the port must not be opened. It is reported as its fault.
	Blocked error
}

// PortFault describes a published port that is not open.
type PortFault struct {
	Service string
	Port    int
	Err     error
	Since   time.Time
}

// PortFaults returns the published ports that cannot be opened, in ascending order.
func (d *Discovery) PortFaults() []PortFault {
	if d == nil {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.SortedFunc(maps.Values(d.portFaults), func(a, b PortFault) int { return cmp.Compare(a.Port, b.Port) })
}

func (d *Discovery) publishedPorts(services []Service) (out []PublishedPort) {
	if d.cfg.Published != nil {
		out = d.cfg.Published()
	}
	for _, s := range services {
		if s.Public != 0 {
			out = append(out, PublishedPort{Service: s.Name, Port: s.Public})
		}
	}
	return out
}

// setPortFaults replaces the faults of the published ports.
func (d *Discovery) setPortFaults(faults map[int]PortFault) {
	d.mu.Lock()
	changed := len(faults) != len(d.portFaults)
	for port, f := range faults {
		previous, known := d.portFaults[port]
		f.Since = previous.Since
		if !known || previous.Service != f.Service {
			changed, f.Since = true, time.Now()
			d.cfg.Logger.Warn("failed to open a published port; will retry", "port", port, "service", f.Service, "reason", f.Err)
		}
		faults[port] = f
	}
	d.portFaults = faults
	d.mu.Unlock()
	if changed && d.cfg.PortFaultsChanged != nil {
		d.cfg.PortFaultsChanged()
	}
}

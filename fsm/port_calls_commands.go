package fsm

import (
	"fmt"
	"math"
	"slices"
)

// ReportCall records that a node has, or has just had, a connection for a port of a service's containers.
type ReportCall struct {
	Node    string `json:"node" level:"23"`
	Service string `json:"service"`
	Port    int    `json:"port"`
}

// Kind implements Command.
func (ReportCall) Kind() Kind { return KindReportCall }

// apply leaves Changed alone, like request counts. The next check of a new container reads the result.
func (c ReportCall) apply(d *draft) (any, error) {
	if c.Port < 1 || c.Port > math.MaxUint16 {
		return nil, fmt.Errorf("%w: invalid port %d", ErrOutOfRange, c.Port)
	}

	s, err := d.editService(c.Service)
	if err != nil || !s.NeedsCallReport(c.Port, d.Stamp) {
		return nil, err
	}

	others := filter(s.RecentlyCalledPorts(d.Stamp), func(p CalledPort) bool { return p.Port != c.Port })
	s.CalledPorts = append(others, CalledPort{Port: c.Port, At: d.Stamp})
	slices.SortFunc(s.CalledPorts, func(a, b CalledPort) int { return a.Port - b.Port })
	return nil, nil
}

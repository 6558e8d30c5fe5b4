package fsm

import (
	"fmt"
	"slices"
)

// MemoryLevel is the level from which nodes report their memory.
const MemoryLevel = 12

// maxNodeMemoryMiB is 1 PiB, which keeps sums of memory far from an overflow.
const maxNodeMemoryMiB = 1 << 30

// ReportMemory records how much memory the machine of a node has.
type ReportMemory struct {
	Node      string `json:"node" level:"12"`
	MemoryMiB int64  `json:"memory_mib"`
}

// Kind implements Command.
func (ReportMemory) Kind() Kind { return KindReportMemory }

// apply leaves the node's index alone, so that a command about its status does not become stale.
func (m ReportMemory) apply(d *draft) (any, error) {
	i, ok := findNode(d.Nodes, m.Node)
	switch {
	case !ok:
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, truncate(m.Node))
	case m.MemoryMiB < 1 || m.MemoryMiB > maxNodeMemoryMiB:
		return nil, fmt.Errorf("%w: memory_mib is %d, expected 1 to %d", ErrOutOfRange, m.MemoryMiB, maxNodeMemoryMiB)
	case d.Nodes[i].MemoryMiB != m.MemoryMiB:
		d.Nodes, d.Changed = slices.Clone(d.Nodes), d.index
		d.Nodes[i].MemoryMiB = m.MemoryMiB
	}
	return nil, nil
}

// ExplicitMemoryMiB returns the memory limit, or 0 if there is none or it is a default. A default
// says nothing about what the program needs, and a few of them exceed the memory of a small machine.
// Stored specs have their defaults filled in, so defaults are recognized by value: 256 MiB, or for a
// Compose file before ComposeLevel 1 GiB together with 1,024 processes.
func (r Resources) ExplicitMemoryMiB() int64 {
	isDefault := r.MemoryMiB == 256
	isComposeDefault := r.MemoryMiB == 1024 && r.Pids == 1024
	if r.MemoryMiB == Unlimited || isDefault || isComposeDefault {
		return 0
	}
	return r.MemoryMiB
}

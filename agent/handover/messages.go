package handover

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"orch/proxy"
)

// message is exchanged between the two processes of a node. They may be of different releases, so
// the JSON keys and their meanings never change. The old process sends the greeting; every other
// message has one purpose.
type message struct {
	SocketNames []string     `json:"names,omitempty"`   // greeting: names of the attached public sockets
	SystemdEnv  []string     `json:"manager,omitempty"` // greeting: the variables set by systemd
	TakeOverPID int          `json:"take,omitempty"`    // the new process takes over
	Released    bool         `json:"yours,omitempty"`   // the old process has released all but the public ports
	Table       *proxy.Table `json:"table,omitempty"`   // the routing table for the old process
	Serving     bool         `json:"serves,omitempty"`  // the new process accepts connections
	InFlight    *inFlight    `json:"held,omitempty"`    // what the old process is still serving
}

// inFlight is what the old process is still serving. Drains wait for it as for the node's own
// requests.
type inFlight struct {
	Index  uint64            `json:"index"` // of its routing table
	Loads  []proxy.RowLoad   `json:"loads,omitempty"`
	Served map[string]uint64 `json:"served,omitempty"` // unreported requests, by service
}

func (f inFlight) equal(o inFlight) bool {
	return f.Index == o.Index && slices.Equal(f.Loads, o.Loads) && maps.Equal(f.Served, o.Served)
}

func compareLoads(a, b proxy.RowLoad) int {
	return cmp.Or(strings.Compare(a.Service, b.Service), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Generation, b.Generation))
}

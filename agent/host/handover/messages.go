package handover

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"orch/proxy"
)

// message is exchanged between the two processes of a node. They may be of different releases, so
// the JSON keys and their meanings never change, and a new key must be safe to ignore. The old process
// sends the greeting; every other message has one purpose.
type message struct {
	SocketNames []string     `json:"names,omitempty"`   // greeting: names of the attached public sockets
	SystemdEnv  []string     `json:"manager,omitempty"` // greeting: the variables set by systemd
	TakeOverPID int          `json:"take,omitempty"`    // the new process takes over
	Released    bool         `json:"yours,omitempty"`   // the old process has released all but the public ports
	Table       *proxy.Table `json:"table,omitempty"`   // the routing table for the old process
	Serving     bool         `json:"serves,omitempty"`  // the new process accepts connections
	InFlight    *inFlight    `json:"held,omitempty"`    // what the old process is still serving

	Handovers int    `json:"handovers,omitempty"` // how many have completed since the recipient was the newest process
	EndCalls  []Call `json:"end_calls,omitempty"` // the calls that are no longer allowed

	Revoked []string `json:"revoked,omitempty"` // the keys of the nodes that were removed
}

// Call stands for the open connections from one service to another, by name.
type Call struct {
	Caller  string `json:"caller,omitempty"`
	Project string `json:"project,omitempty"` // of the caller
	Callee  string `json:"callee"`
	Open    int    `json:"open"`
}

// inFlight is what the old process is still serving. Drains wait for it as for the node's own
// requests.
type inFlight struct {
	Index  uint64            `json:"index"` // of its routing table
	Loads  []proxy.RowLoad   `json:"loads,omitempty"`
	Served map[string]uint64 `json:"served,omitempty"` // unreported requests, by service
	Calls  []Call            `json:"calls,omitempty"`
}

func (f inFlight) equal(o inFlight) bool {
	sameConnections := slices.Equal(f.Loads, o.Loads) && slices.Equal(f.Calls, o.Calls)
	return f.Index == o.Index && sameConnections && maps.Equal(f.Served, o.Served)
}

func compareLoads(a, b proxy.RowLoad) int {
	return cmp.Or(strings.Compare(a.Service, b.Service), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Generation, b.Generation))
}

func compareCalls(a, b Call) int {
	return cmp.Or(cmp.Compare(a.Caller, b.Caller), cmp.Compare(a.Project, b.Project), cmp.Compare(a.Callee, b.Callee),
		cmp.Compare(a.Open, b.Open))
}

package failover

import (
	"slices"
	"time"
)

// Node describes a cluster node, based on the cluster state and on what the node reports.
type Node struct {
	ID        string
	ProbeAddr string // host:port at which to probe whether it accepts requests
	// Addrs holds the addresses to publish for the node. It is empty while they are unknown.
	Addrs []string
	// Leaving is true if the node is leaving or drained.
	Leaving bool
	// Dead is true if the cluster considers the node dead. A dead node is not published again until
	// that changes.
	Dead bool
}

// nodeState is the result of probing a node.
type nodeState string

const (
	stateServing      nodeState = "serving"
	stateLeaving      nodeState = "leaving"      // finishes its current requests but wants no new clients
	stateUnresponsive nodeState = "unresponsive" // accepts connections, but its daemon is restarting or hung
	stateUnreachable  nodeState = "unreachable"  // does not accept connections
)

// observation is a node's current state together with its history during this leadership term.
type observation struct {
	Node
	state     nodeState
	duration  time.Duration // how long it has been in this state
	published bool          // clients are currently directed to it
	holdDown  time.Duration // how long it must be serving before it is published
}

// Grace periods before a failing node is withdrawn.
const (
	// unreachableGrace is longer than a packet retransmission, and longer than the Raft lease for
	// which a partitioned leader keeps acting.
	unreachableGrace = 2 * time.Second
	// unresponsiveGrace is longer than an upgrade. The service manager keeps the port open during
	// one, and clients that connect in the meantime are served afterwards.
	unresponsiveGrace = 15 * time.Second
)

// shouldPublish reports whether clients should be directed to the node. A state must last for a
// while before it has an effect. cutsConns means that withdrawing a node breaks its connections.
func (o observation) shouldPublish(cutsConns bool) bool {
	switch o.state {
	case stateServing:
		isStable := !o.Dead && o.duration >= o.holdDown
		return o.published || isStable
	case stateLeaving:
		return o.published && cutsConns
	case stateUnresponsive:
		return o.published && o.duration < unresponsiveGrace
	}
	return o.published && !o.Dead && o.duration < unreachableGrace // a node that the cluster considers dead gets no grace period
}

// undecided reports whether decisions must wait because the node's addresses are not known yet.
func (o observation) undecided() bool {
	switch {
	case len(o.Addrs) > 0 || o.state == stateLeaving:
		return false
	case o.state == stateUnreachable:
		return !o.Dead && o.duration < unreachableGrace
	}
	return o.duration < unresponsiveGrace
}

// selectNodes returns the IDs of the nodes to publish. If none of those is serving, it returns all
// serving nodes instead. It returns nil, which means no change, while a node is undecided or if no
// node is serving: a stale address is better than none.
func selectNodes(observations []observation, cutsConns bool) []string {
	var selected, serving []string
	anyServing := false
	for _, o := range observations {
		if o.undecided() {
			return nil
		}

		if o.state == stateServing {
			serving = append(serving, o.ID)
		}
		if o.shouldPublish(cutsConns) {
			selected = append(selected, o.ID)
			anyServing = anyServing || o.state == stateServing
		}
	}

	if !anyServing {
		selected = serving
	}
	slices.Sort(selected)
	return selected
}

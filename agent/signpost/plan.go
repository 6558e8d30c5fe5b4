package signpost

import (
	"slices"
	"time"
)

// Node is one of the cluster, as its table and the node itself say.
type Node struct {
	ID     string
	Public string // host:port at which it is asked whether it takes requests
	// To is what clients are given for it; empty while that is not known.
	To []string
	// Goes: it was told to leave, or is drained.
	Goes bool
	// Dead by the table: it is not let in before that is over.
	Dead bool
}

// nodeState is what is so of a node at the moment.
type nodeState string

const (
	stateServing      nodeState = "takes requests"
	stateLeaving      nodeState = "goes"               // it serves what it has, and wants nobody new
	stateUnresponsive nodeState = "does not answer"    // a connection opens: its daemon begins anew, or hangs
	stateUnreachable  nodeState = "can not be reached" // no connection opens
)

// observation is a node with all that is remembered of it since this node leads.
type observation struct {
	Node
	Is    nodeState
	For   time.Duration // how long it has been so
	In    bool          // clients are led to it
	Pause time.Duration // how long it has to take requests before it is let in
}

// Limits of patience.
const (
	// unreachableGrace is longer than a lost packet takes to be sent again, and than a leader goes on
	// that is cut off from the others (the lease of Raft).
	unreachableGrace = 2 * time.Second
	// unresponsiveGrace is longer than an upgrade takes: the service manager keeps the port open, and
	// who connects meanwhile is served after it.
	unresponsiveGrace = 15 * time.Second
)

// shouldPublish says whether clients are led to a node. How it is has to last for a while; cuts says
// that its connections end as soon as nobody is led to it.
func (s observation) shouldPublish(cutsConns bool) bool {
	switch s.Is {
	case stateServing:
		return s.In || !s.Dead && s.For >= s.Pause
	case stateLeaving:
		return s.In && cutsConns
	case stateUnresponsive:
		return s.In && s.For < unresponsiveGrace
	}
	return s.In && !s.Dead && s.For < unreachableGrace // the cluster is a witness too
}

// undecided says that nothing can be decided yet, for it is not known what clients have of a node.
func (s observation) undecided() bool {
	switch {
	case len(s.To) > 0 || s.Is == stateLeaving:
		return false
	case s.Is == stateUnreachable:
		return !s.Dead && s.For < unreachableGrace
	}
	return s.For < unresponsiveGrace
}

// selectNodes returns the nodes that clients are to be led to. Where none of them takes requests it
// is whoever does, and nil, which means that all stays as it is, where nobody does: a name
// with a wrong address is better than one that has none.
func selectNodes(all []observation, cutsConns bool) []string {
	var selected, serving []string
	anyServing := false
	for _, s := range all {
		if s.undecided() {
			return nil
		}
		if s.Is == stateServing {
			serving = append(serving, s.ID)
		}
		if s.shouldPublish(cutsConns) {
			selected = append(selected, s.ID)
			anyServing = anyServing || s.Is == stateServing
		}
	}
	if !anyServing {
		selected = serving
	}
	slices.Sort(selected)
	return selected
}

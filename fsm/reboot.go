package fsm

import "fmt"

// RebootPhase is the step that a rolling reboot has reached on its current node.
type RebootPhase string

// Each node passes through the first four phases, in this order.
const (
	RebootDraining   RebootPhase = "draining"   // the containers that can move do so
	RebootStopping   RebootPhase = "stopping"   // the other rows are paused
	RebootBooting    RebootPhase = "booting"    // the node reboots its machine
	RebootRecovering RebootPhase = "recovering" // it is back, and its containers start
	RebootFinished   RebootPhase = "finished"
	RebootStopped    RebootPhase = "stopped" // it failed or was canceled
)

// RebootCanceled begins the reason of a reboot that a user has stopped.
const RebootCanceled = "it was canceled"

// RebootRequest is what a user asks of a rolling reboot.
type RebootRequest struct {
	// ID tells a repeated request from a new one.
	ID    string   `json:"id"`
	Nodes []string `json:"nodes"` // in order
	// DeadlineMS limits each phase on each node.
	DeadlineMS int64 `json:"deadline_ms"`
	// TrafficDelayMS is the least time in RebootDraining, in which DNS and load balancers drop the node.
	TrafficDelayMS int64 `json:"traffic_delay_ms,omitempty"`
}

// RollingReboot is the latest reboot of machines, one at a time. The leader drives it, so that it
// ends even if the user's own machine is among them.
type RollingReboot struct {
	RebootRequest
	// Accepted are the keys of the problems that existed at its start, and do not hold it up.
	Accepted []string    `json:"accepted,omitempty"`
	Done     int         `json:"done"` // how many of Nodes have rebooted and recovered
	Phase    RebootPhase `json:"phase"`
	Since    int64       `json:"since"` // timestamp of the start of the phase, ms
	// BootID is the boot that must end. A node that has another one does not reboot again.
	BootID string `json:"boot_id,omitempty"`
	// Reason is what it waits for, or why it has stopped.
	Reason string `json:"reason,omitempty"`
	// Canceled makes it stop once the current node is back.
	Canceled bool   `json:"canceled,omitempty"`
	Index    uint64 `json:"index"`
}

// Active reports whether it has begun and not ended.
func (r RollingReboot) Active() bool {
	return r.Phase != "" && r.Phase != RebootFinished && r.Phase != RebootStopped
}

// Node returns the node whose turn it is or was, or "" if all are done.
func (r RollingReboot) Node() string {
	if r.Done >= len(r.Nodes) {
		return ""
	}
	return r.Nodes[r.Done]
}

// Deadline returns the time (ms) at which it stops unless the phase has ended.
func (r RollingReboot) Deadline() int64 {
	if r.Phase == RebootDraining {
		return r.Since + r.TrafficDelayMS + r.DeadlineMS
	}
	return r.Since + r.DeadlineMS
}

// pauses reports whether the paused rows of a node must not resume yet.
func (r RollingReboot) pauses(node string) bool {
	return (r.Phase == RebootStopping || r.Phase == RebootBooting) && r.Node() == node
}

// takesOut reports whether a node is being drained, stopped or booted. It is the value of Node.Rebooting.
func (r RollingReboot) takesOut(node string) bool {
	return r.pauses(node) || (r.Phase == RebootDraining && r.Node() == node)
}

// isPastLastNode reports whether a reboot is still active although it has no node left.
func (r RollingReboot) isPastLastNode() bool { return r.Active() && r.Node() == "" }

// checkReboot checks that no node stays out of use without a reboot that will end.
func checkReboot(s *State) error {
	r := s.Reboot
	if r.Done < 0 || r.isPastLastNode() {
		return fmt.Errorf("the reboot is at node %d of %d", r.Done, len(r.Nodes))
	}
	for _, n := range s.Nodes {
		if n.Rebooting && !s.Reboot.takesOut(n.ID) {
			return fmt.Errorf("node %s is marked as rebooting out of turn", n.ID)
		}
	}
	return nil
}

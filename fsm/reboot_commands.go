package fsm

import (
	"fmt"
	"maps"
	"slices"
)

// BeginReboot starts a rolling reboot.
type BeginReboot struct {
	Request  RebootRequest `json:"request" level:"18"`
	Accepted []string      `json:"accepted,omitempty"`
	By       string        `json:"by,omitempty"`
}

// AdvanceReboot takes the next step, or only records what the reboot is waiting for.
type AdvanceReboot struct {
	// Seen is State.Changed. Any change since then may have made the next phase unsafe.
	Seen    uint64 `json:"seen" level:"18"`
	Waiting string `json:"waiting,omitempty"`
	BootID  string `json:"boot_id,omitempty"` // of the current node
	// Resolved are accepted problems that have ended. If one returns, it is new.
	Resolved []string `json:"resolved,omitempty"`
}

// StopReboot ends a rolling reboot early, and returns the current node to normal operation.
type StopReboot struct {
	ID     string    `json:"id,omitempty"` // empty for whichever is in progress
	Reason string    `json:"reason" level:"18"`
	Code   CauseCode `json:"code,omitempty" level:"19"`
	// AwaitBoot lets a machine that is already rebooting come back first, so that its volumes are
	// not restored elsewhere.
	AwaitBoot bool   `json:"await_boot,omitempty"`
	Node      string `json:"node,omitempty"` // set by a node that could not reboot
	By        string `json:"by,omitempty"`
}

// Kind implements Command.
func (BeginReboot) Kind() Kind   { return KindBeginReboot }
func (AdvanceReboot) Kind() Kind { return KindAdvanceReboot }
func (StopReboot) Kind() Kind    { return KindStopReboot }

func (c BeginReboot) author() string { return c.By }
func (c StopReboot) author() string  { return c.By }

func (c BeginReboot) apply(d *draft) (any, error) {
	switch {
	case c.Request.ID == "" || len(c.Request.Nodes) == 0 || c.Request.DeadlineMS < 1:
		return nil, fmt.Errorf("%w: a reboot needs an ID, nodes and a deadline", ErrOutOfRange)
	case c.Request.ID == d.Reboot.ID:
		return nil, nil
	case d.Reboot.Active():
		return nil, fmt.Errorf("%w: a reboot is in progress, now at node %s: wait for it, or run 'orchctl node reboot --cancel'",
			ErrExists, d.Reboot.Node())
	}
	d.Reboot = RollingReboot{RebootRequest: c.Request, Accepted: c.Accepted}
	d.enterRebootPhase(RebootDraining, "", "")
	return nil, nil
}

func (c AdvanceReboot) apply(d *draft) (any, error) {
	r := &d.Reboot
	switch {
	case !r.Active() || d.Changed > c.Seen:
		return nil, fmt.Errorf("%w: the state has changed since index %d", ErrStale, c.Seen)
	case c.Waiting != "":
		r.Reason = truncate(c.Waiting)
		r.Index = d.index
		d.Changed = d.index
	case r.Phase == RebootDraining:
		r.BootID = truncate(c.BootID)
		d.enterRebootPhase(RebootStopping, "", "")
		d.pauseForReboot()
	case r.Phase == RebootStopping:
		if !d.pauseForReboot() {
			d.enterRebootPhase(RebootBooting, "", "")
		}
	case r.Canceled:
		d.enterRebootPhase(RebootStopped, CauseRequested, RebootCanceled+"; the node has rebooted")
	case r.Phase == RebootBooting:
		d.enterRebootPhase(RebootRecovering, "", "")
	case r.Done+1 < len(r.Nodes):
		r.Done++
		d.enterRebootPhase(RebootDraining, "", "")
	default:
		r.Done++
		d.enterRebootPhase(RebootFinished, "", "")
	}

	d.Reboot.Accepted = filter(d.Reboot.Accepted, func(key string) bool { return !slices.Contains(c.Resolved, key) })
	return nil, nil
}

// pauseForReboot pauses the workers of the node, or else the rows on which no other running row depends. It reports
// whether there were any.
func (d *draft) pauseForReboot() bool {
	rows, needed := filter(d.RowsOn(d.Reboot.Node()), func(row Container) bool { return row.Desired == Running }), map[string]string{}
	for _, row := range rows {
		sv, _ := d.Service(row.Service)
		maps.Copy(needed, sv.Spec.DependsOn)
	}
	if workers := filter(rows, d.isWorkerRow); len(workers) > 0 {
		rows = workers
	} else if first := filter(rows, func(row Container) bool { return needed[row.Service] == "" }); len(first) > 0 {
		rows = first
	}

	for _, row := range rows {
		d.pause(row, fmt.Sprintf("node %s reboots", row.Node))
	}
	return len(rows) > 0
}

func (c StopReboot) apply(d *draft) (any, error) {
	r := &d.Reboot
	otherReboot := c.ID != "" && c.ID != r.ID
	otherNode := c.Node != "" && c.Node != r.Node()
	switch {
	case otherReboot || otherNode:
		return nil, fmt.Errorf("%w: that reboot has ended", ErrStale)
	case !r.Active():
	case !c.AwaitBoot || r.Phase != RebootBooting:
		d.enterRebootPhase(RebootStopped, c.Code, c.Reason)
	case !r.Canceled:
		r.Canceled, r.Index = true, d.index
		d.addEvent("reboot-canceled", "", 0, r.Node(), "")
	}
	return nil, nil
}

func (d *draft) enterRebootPhase(phase RebootPhase, code CauseCode, reason string) {
	r := &d.Reboot
	r.Phase = phase
	r.Since = d.Stamp
	r.Reason = truncate(reason)
	r.Index = d.index
	d.Nodes = slices.Clone(d.Nodes)
	for i, n := range d.Nodes {
		d.Nodes[i].Rebooting = r.takesOut(n.ID)
	}
	d.addCausedEvent(Event{Kind: "reboot-" + string(phase), Node: r.Node()}, code, reason)
	d.resumeAll()
}

package fsm

import "fmt"

// SetReadiness records the results of a row's readiness check and rollout check.
type SetReadiness struct {
	Row     Row  `json:"row" level:"14"`
	Ready   bool `json:"ready,omitempty"`
	Checked bool `json:"checked,omitempty"`
	// Reason says why the row is not ready.
	Reason string `json:"reason,omitempty"`
}

// Kind implements Command.
func (SetReadiness) Kind() Kind { return KindSetReadiness }

func (s SetReadiness) apply(d *draft) (any, error) {
	r, err := d.editRow(s.Row)
	if err != nil {
		return nil, err
	}
	if (s.Ready || s.Checked) && r.Observed != Running {
		return nil, fmt.Errorf("%w: %s/%d is %s, not running", ErrStale, r.Service, r.Number, r.Observed)
	}

	switch {
	case s.Ready && !r.Ready:
		d.addEvent("ready", r.Service, r.Number, r.Node, "it passes its readiness check")
	case !s.Ready && r.Ready:
		d.addEvent("unready", r.Service, r.Number, r.Node, s.Reason)
	}

	if !s.Checked {
		d.noteCheckEnded(r)
	}

	r.Ready = s.Ready
	r.Checked = s.Checked
	r.UnreadyReason = d.truncateReason(s.Reason)
	return nil, nil
}

// noteCheckEnded is called before Checked is cleared.
func (d *draft) noteCheckEnded(r *Container) {
	if r.Checked {
		r.CheckedUntil = d.Stamp
	}
}

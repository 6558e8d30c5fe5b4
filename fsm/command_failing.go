package fsm

import "fmt"

// ReportFailing marks a row that fails the requests of Node while other rows serve them, or removes that mark.
// A mark belongs to the first node that reports it, so nodes that disagree do not undo each other's reports.
type ReportFailing struct {
	Row     Row    `json:"row" level:"21"`
	Node    string `json:"node"`
	Failing bool   `json:"failing,omitempty"`
}

// Kind implements Command.
func (ReportFailing) Kind() Kind { return KindReportFailing }

func (f ReportFailing) apply(d *draft) (any, error) {
	r, err := d.editRow(f.Row)
	if err != nil {
		return nil, err
	}
	if f.Failing {
		return nil, d.markFailing(r, f.Node)
	}
	if !r.IsFailing() || r.FailingOn != f.Node {
		return nil, fmt.Errorf("%w: node %s has not reported %s/%d as failing", ErrStale, f.Node, r.Service, r.Number)
	}

	r.FailingOn = ""
	d.addRowEvent(eventFailingEnded, r, CauseOther, "node "+f.Node+" no longer reports that it fails requests")
	return nil, nil
}

func (d *draft) markFailing(r *Container, node string) error {
	if !d.MayMarkFailing(*r, node) {
		return fmt.Errorf("%w: %s/%d is out of rotation or already marked as failing, or node %s is down",
			ErrStale, r.Service, r.Number, node)
	}

	r.FailingOn = node
	d.addRowEvent(EventFailing, r, CauseOther, r.FailingReason())
	return nil
}

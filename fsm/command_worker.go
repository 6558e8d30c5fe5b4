package fsm

import (
	"fmt"
	"slices"
)

// ReportListening is what a node has seen of the sockets of one of its containers. Created is that row's.
type ReportListening struct {
	Node      string    `json:"node" level:"22"`
	Service   string    `json:"service"`
	Number    int       `json:"number"`
	Created   uint64    `json:"created"`
	Listening Listening `json:"listening"`
}

// PauseWorker pauses a row ahead of the freeze of its volume, so that the other users keep serving while it finishes
// its work. It resumes with them, or when the operation is aborted.
type PauseWorker struct {
	Row    Row    `json:"row" level:"22"`
	Reason string `json:"reason,omitempty"`
}

func (ReportListening) Kind() Kind { return KindReportListening }
func (PauseWorker) Kind() Kind     { return KindPauseWorker }

func (c ReportListening) apply(d *draft) (any, error) {
	if c.Listening != ListeningNever && c.Listening != ListeningSeen {
		return nil, fmt.Errorf("%w: invalid listening state %q", ErrOutOfRange, truncate(string(c.Listening)))
	}

	row, ok := d.Container(c.Service, c.Number)
	if !ok || row.Created != c.Created || row.Node != c.Node {
		return nil, fmt.Errorf("%w: %s/%d has changed", ErrStale, truncate(c.Service), c.Number)
	}

	s, err := d.editService(c.Service)
	if err != nil || s.Listening == c.Listening || s.Listening == ListeningSeen {
		return nil, err
	}

	s.Listening = c.Listening
	d.Changed = d.index
	return nil, nil
}

func (c PauseWorker) apply(d *draft) (any, error) {
	r, err := d.editRow(c.Row)
	if err != nil {
		return nil, err
	}
	if r.Desired != Running && r.NextNode == "" {
		return nil, fmt.Errorf("%w: %s/%d is already being stopped", ErrStale, r.Service, r.Number)
	}
	if !slices.ContainsFunc(d.RowVolumes(*r), d.awaitsFreeze) {
		return nil, fmt.Errorf("%w: no volume of %s/%d is about to be frozen", ErrStale, r.Service, r.Number)
	}
	if err := d.checkReplicaStop(r.Service, r.Number); err != nil {
		return nil, err
	}

	r.PausedEarly = true
	d.pause(*r, c.Reason)
	return nil, nil
}

// allowWorker adds SpecMarks.AllowsWorker to a service that an apply leaves unchanged.
func (d *draft) allowWorker(name string) {
	s, err := d.editService(name)
	if err != nil || s.Newest().Marks.AllowsWorker {
		return
	}

	s.Revisions = slices.Clone(s.Revisions)
	s.Revisions[len(s.Revisions)-1].Marks.AllowsWorker = true
	d.updateSize(s)
	d.Changed = d.index
}

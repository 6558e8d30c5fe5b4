package fsm

import "fmt"

// RequestExport asks for an export now, even if nothing has changed.
type RequestExport struct {
	By string `json:"by" level:"18"`
}

// ReportExport is the result of an attempt to store the state with that Index. An export that lacks an
// image or a bundle has both an ID and an Error.
type ReportExport struct {
	Node       string `json:"node" level:"18"`
	Repository string `json:"repository"` // the BackupRepository.ID that the node used
	Index      uint64 `json:"index"`
	ID         string `json:"id,omitempty"`
	At         int64  `json:"at,omitempty"`
	Digest     string `json:"digest,omitempty"`
	Error      string `json:"error,omitempty"`
}

// Kind implements Command.
func (RequestExport) Kind() Kind { return KindRequestExport }
func (ReportExport) Kind() Kind  { return KindReportExport }

func (c RequestExport) author() string { return c.By }

func (c RequestExport) apply(d *draft) (any, error) {
	if !d.StoresExports() {
		return nil, fmt.Errorf("%w: the cluster stores no export: see 'orchctl backup status'", ErrOutOfRange)
	}
	d.Export.Requested, d.Changed = d.index, d.index
	return nil, nil
}

func (c ReportExport) apply(d *draft) (any, error) {
	if d.BackupRepository == nil || d.BackupRepository.ID != c.Repository {
		return nil, fmt.Errorf("%w: the backup repository was replaced", ErrStale)
	}

	e := &d.Export
	if c.Index <= e.Index { // a repetition, or the report of an earlier leader
		return nil, nil
	}

	e.Index, d.Changed = c.Index, d.index
	if c.ID != "" {
		e.ID = truncate(c.ID)
		e.At = c.At
		e.Digest = truncate(c.Digest)
	}

	if c.Error == "" {
		e.Failure = BackupFailure{}
		return nil, nil
	}

	if e.Failure.Count == 0 {
		d.addCausedEvent(Event{Kind: "backup-failed", Node: c.Node}, CauseOther, "the export: "+c.Error)
	}
	e.Failure = BackupFailure{At: d.Stamp, Count: e.Failure.Count + 1, Reason: truncate(c.Error)}
	return nil, nil
}

package fsm

import (
	"fmt"
	"slices"
)

// RecordReach records, for the build of a row, how far a request has got. Later containers must do as well.
type RecordReach struct {
	Row   Row   `json:"row" level:"21"`
	Reach Reach `json:"reach"`
}

// Kind implements Command.
func (RecordReach) Kind() Kind { return KindRecordReach }

func (c RecordReach) apply(d *draft) (any, error) {
	if c.Reach != ReachPort && c.Reach != ReachHTTP {
		return nil, fmt.Errorf("%w: invalid reach %d", ErrOutOfRange, c.Reach)
	}

	row, ok := d.Container(c.Row.Service, c.Row.Number)
	if !ok || row.Generation != c.Row.Generation || row.Index > c.Row.Seen {
		return nil, fmt.Errorf("%w: %s/%d has changed", ErrStale, c.Row.Service, c.Row.Number)
	}
	s, err := d.editService(row.Service)
	if err != nil {
		return nil, err
	}

	s.Revisions = slices.Clone(s.Revisions)
	for i := range s.Revisions {
		if r := &s.Revisions[i]; r.Build == row.Build && r.Reach < c.Reach {
			r.Reach = c.Reach
			d.Changed = d.index
		}
	}
	return nil, nil
}

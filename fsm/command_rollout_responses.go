package fsm

import (
	"fmt"
	"slices"
)

// ReportResponses replaces a node's ResponseReport. It carries totals, so a report that is lost,
// repeated or overtaken does no harm.
type ReportResponses struct {
	Node     string     `json:"node" level:"15"`
	Service  string     `json:"service"`
	Revision uint64     `json:"revision"`
	Total    Comparison `json:"total"`
	// FirstResponse is set if the node knows more about it than the state does.
	FirstResponse FirstResponse `json:"first_response,omitempty" level:"22"`
}

// Kind implements Command.
func (ReportResponses) Kind() Kind { return KindReportResponses }

// apply leaves Changed alone for totals, like other request counts. The leader's next pass reads the result.
func (r ReportResponses) apply(d *draft) (any, error) {
	s, err := d.editService(r.Service)
	if err != nil {
		return nil, err
	}
	if _, ok := d.Node(r.Node); !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, truncate(r.Node))
	}

	switch newest := s.Newest(); {
	case !r.Total.inRange():
		return nil, fmt.Errorf("%w: impossible response counts %+v", ErrOutOfRange, r.Total)
	case !r.FirstResponse.valid():
		return nil, fmt.Errorf("%w: invalid first response %q", ErrOutOfRange, truncate(string(r.FirstResponse)))
	case newest.Number != r.Revision || newest.Outcome != Rolling:
		return nil, fmt.Errorf("%w: revision %d of %s is not being rolled out", ErrStale, r.Revision, r.Service)
	}

	d.noteFirstResponse(s, r.FirstResponse)

	previous := s.ReportedBy(r.Node)
	if r.Total.New.Requests <= previous.New.Requests {
		return nil, nil
	}

	s.Revisions, s.ResponseReports = slices.Clone(s.Revisions), slices.Clone(s.ResponseReports)
	i, found := s.findReport(r.Node)
	if !found {
		s.ResponseReports = slices.Insert(s.ResponseReports, i, ResponseReport{Node: r.Node})
	}
	s.ResponseReports[i].Total = r.Total

	sum := &s.Revisions[len(s.Revisions)-1].Responses
	*sum = sum.addMultiple(previous, -1).Add(r.Total)
	return nil, nil
}

package fsm

// EventFailing is the kind of event for a row that a node marks with ReportFailing.
const EventFailing = "failing"

const eventFailingEnded = "failing-ended"

// IsFailing reports whether a row is marked by ReportFailing, and is not being stopped yet.
func (c Container) IsFailing() bool { return c.FailingOn != "" && c.Desired == Running }

// FailingReason describes the mark of a failing row. Events store it, so its wording must not change.
func (c Container) FailingReason() string {
	return "passes its health check, but fails the requests from node " + c.FailingOn
}

// MayMarkFailing reports whether a node's ReportFailing would mark a row.
func (s *State) MayMarkFailing(c Container, node string) bool {
	n, known := s.Node(node)
	isLive := known && !n.Status.gone()
	return s.AtLevel() >= ResilienceLevel && isLive && s.InRotation(c) && !c.IsFailing()
}

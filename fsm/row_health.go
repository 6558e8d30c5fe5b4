package fsm

import "time"

// RowHealth is what the leader has recorded about the health of a row. It is derived from the row's fields,
// and never stored.
type RowHealth string

// A row is in rotation in the first two states. In the next two, that depends on Status.
const (
	RowHealthy         RowHealth = "healthy"
	RowFailingRequests RowHealth = "failing requests" // it passes its check, but fails the requests of a node
	RowFailingCheck    RowHealth = "failing check"    // it fails its check, but still answers
	RowUnresponsive    RowHealth = "unresponsive"     // its checks time out, so it is busy or hung
	RowStarting        RowHealth = "starting"         // this generation has not passed its check yet
	RowPortClosed      RowHealth = "port closed"      // it refuses a check that orch has guessed
	RowDown            RowHealth = "down"             // it has exited or crashed
	RowBackingOff      RowHealth = "backoff"          // it is down, and its restart is delayed
)

// Health returns the state of a row. Some commands leave the fields of an earlier state set, so the order matters.
func (c Container) Health() RowHealth {
	switch {
	case !c.Status && c.RetryAt > c.Since: // an older RetryAt belongs to an earlier crash
		return RowBackingOff
	case c.Observed == Stopped:
		return RowDown
	case !c.Status && c.Code.OrParsed(TextOfRow, c.Reason) == CauseClosedPort:
		return RowPortClosed
	case c.Silent != 0:
		return RowUnresponsive
	case c.isMarkedUnhealthy():
		return RowFailingCheck
	case c.Status && c.FailingOn != "":
		return RowFailingRequests
	case c.Status:
		return RowHealthy
	case c.WasHealthy:
		return RowDown
	}
	return RowStarting
}

// PassesCheck reports whether a row should run, and is RowHealthy or RowFailingRequests.
func (c Container) PassesCheck() bool { return c.IsHealthy() && c.Silent == 0 && c.Desired == Running }

// IsHealthy reports whether a row counts as a working replica. Besides a row that passes its check, that is
// one that stays in rotation after nothing but timeouts, because it may only be busy.
func (c Container) IsHealthy() bool { return c.Status && !c.isMarkedUnhealthy() }

// isMarkedUnhealthy reports whether MarkUnhealthy applies to a row. It still does if the row has become
// unresponsive since.
func (c Container) isMarkedUnhealthy() bool { return c.UnhealthySince != 0 }

// StableFor returns how long (ms) a container must be healthy before its failure count is reset.
func (sv Service) StableFor() int64 {
	return max(StableAfter, time.Duration(sv.Spec.Rollout.Steady).Milliseconds())
}

package control

import (
	"orch/agent/internal/health"
	"orch/fsm"
)

// ErrUnhealthy reports a failed health check. Peers.ProbeFrom may return or wrap it, and
// errors.Is matches it with every *Unhealthy.
//
// Deprecated: Use *Unhealthy, which carries the reason.
var ErrUnhealthy error = &Unhealthy{Reason: "unhealthy"}

// Is reports whether target is ErrUnhealthy, for errors.Is.
func (*Unhealthy) Is(target error) bool { return target == ErrUnhealthy }

// Deprecated: Use [ExecResult].
type Ended = ExecResult

// Deprecated: Use [ScaleReason].
func Wanted(sv fsm.Service, now int64) string { return ScaleReason(sv, now) }

// Deprecated: Use [MarkLeaderless].
func Stalled(list []Pending) []Pending { return MarkLeaderless(list) }

// Deprecated: Use [StatusNotes].
func ReplicaNotes(v *fsm.State) (notes []string) { return fsm.NoteMessages(replicaNotes(v)) }

// Deprecated: Use [StatusNotes].
func MemoryNotes(v *fsm.State) (notes []string) { return fsm.NoteMessages(memoryNotes(v)) }

// SuccessWindow is the longest time for which a served request excuses the timeouts of a health check.
//
// Deprecated: Report.SinceSuccess may go back any length of time.
const SuccessWindow = health.SuccessWindow

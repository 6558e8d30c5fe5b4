package control

// ErrUnhealthy reports a failed health check. Peers.ProbeFrom may return or wrap it, and
// errors.Is matches it with every *Unhealthy.
//
// Deprecated: Use *Unhealthy, which carries the reason.
var ErrUnhealthy error = &Unhealthy{Reason: "unhealthy"}

// Is reports whether target is ErrUnhealthy, for errors.Is.
func (*Unhealthy) Is(target error) bool { return target == ErrUnhealthy }

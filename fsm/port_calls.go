package fsm

import (
	"slices"
	"time"
)

const (
	// calledPortMemory is how long after its report a port counts as having callers.
	calledPortMemory = time.Hour
	// calledPortRefresh is the time between two reports of a port that stays in use.
	calledPortRefresh = 10 * time.Minute
	maxCalledPorts    = 16 // for each service
)

// CalledPort is a container port to which a node has seen a connection. That does not show that anything listens there.
type CalledPort struct {
	Port int   `json:"port"`
	At   int64 `json:"at"` // of the latest report; timestamp, ms
}

// RecentlyCalledPorts returns the ports that have had callers lately.
func (sv Service) RecentlyCalledPorts(now int64) []CalledPort {
	return filter(sv.CalledPorts, func(p CalledPort) bool { return now-p.At < calledPortMemory.Milliseconds() })
}

// NeedsCallReport reports whether a ReportCall would be recorded.
func (sv Service) NeedsCallReport(port int, now int64) bool {
	recent := sv.RecentlyCalledPorts(now)
	i := slices.IndexFunc(recent, func(p CalledPort) bool { return p.Port == port })
	if i < 0 {
		return len(recent) < maxCalledPorts
	}
	return now-recent[i].At >= calledPortRefresh.Milliseconds()
}

// HealthyWithin returns how long a new row has to become healthy.
func (sv Service) HealthyWithin(row Container) time.Duration {
	if row.Code == CauseAwaitedPort {
		return sv.Spec.CalledPortWait()
	}
	return time.Duration(sv.Spec.Rollout.HealthyWithin)
}

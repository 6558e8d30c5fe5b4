package appspec

import (
	"cmp"
	"fmt"
	"time"
)

// Rollout configures rolling updates.
type Rollout struct {
	// Parallel is how many containers are replaced at once, each with a stand-in.
	Parallel int `json:"parallel,omitempty" yaml:"parallel,omitempty"`
	// HealthyWithin is how long a new container may take to become healthy before the update is
	// rolled back.
	HealthyWithin Duration `json:"healthy_within,omitempty" yaml:"healthy_within,omitempty"`
	// Steady is how long a new container must stay healthy before the update continues; see
	// SteadyFor.
	Steady Duration `json:"steady,omitempty" yaml:"steady,omitempty" level:"3"`
	// Order is StopFirst, StartFirst, or empty to start the new container first unless the service is a worker.
	// Volumes may require StopFirst in any case.
	Order string `json:"order,omitempty" yaml:"order,omitempty" level:"11"`
	// Check is what an updated container must pass before the next one is replaced.
	Check *Probe `json:"check,omitempty" yaml:"check,omitempty" level:"14"`
	// MaxErrors is how far the new version's share of failed requests may exceed the old one's
	// before the update is rolled back. Empty means fsm.DefaultErrorLimit, and 100% no limit.
	MaxErrors Percent `json:"max_errors,omitempty" yaml:"max_errors,omitempty" level:"15"`
}

func (s Spec) defaultHealthyWithin() Duration {
	return max(Duration(30*time.Second), 2*s.Health.StartTimeout)
}

// minCalledPortWait is as long as a container of a Compose file may take to pass its health check.
const minCalledPortWait = 10 * time.Minute

// CalledPortWait returns how long a new container may take to listen on a port that has callers. The default of
// HealthyWithin follows from the health check, which says nothing about such a port.
func (s Spec) CalledPortWait() time.Duration {
	within := s.Rollout.HealthyWithin
	if within != s.defaultHealthyWithin() {
		return time.Duration(within)
	}
	return max(time.Duration(within), minCalledPortWait)
}

// AllowsAllErrors reports whether no share of failed requests fails an update, as for a maintenance page.
func (r Rollout) AllowsAllErrors() bool {
	n, _ := r.MaxErrors.Number()
	return n == 100
}

// LimitsErrors reports whether MaxErrors sets a limit.
func (r Rollout) LimitsErrors() bool { return r.MaxErrors != "" && !r.AllowsAllErrors() }

// StopFirst in Rollout.Order stops each container before its replacement starts.
const StopFirst = "stop-first"

// StartFirst in Rollout.Order treats a service as a server, even if it has never listened.
const StartFirst = "start-first"

// ProvenSteady is the default of Rollout.Steady for a start, and for a restart of a version that has been rolled out.
// A container without a health check is healthy as soon as it runs, even if it is about to exit.
const ProvenSteady = 2 * time.Second

// SteadyFor returns how long a new container must stay healthy before a rolling update continues.
func (s Spec) SteadyFor() time.Duration {
	return time.Duration(cmp.Or(s.Rollout.Steady, Duration(10*time.Second)))
}

// maxPauseDrain limits the drain of an HTTP container that has no replacement yet. A WebSocket
// would otherwise keep the service down for the whole drain; requests still have the grace period.
const maxPauseDrain = 2 * time.Second

// PauseDrain returns how long to wait for in-flight requests when no other container is serving. It
// does not wait for TCP connections, because the idle connections of a pool never close. The
// exception is a project's service without replica volumes: in a Compose file, TCP may well carry HTTP.
func (s Spec) PauseDrain() time.Duration {
	if s.Protocol == TCP && (s.Project == "" || s.HasScope(ScopeReplica)) {
		return 0
	}
	return min(time.Duration(s.Drain), maxPauseDrain)
}

func (s Spec) checkMaxErrors(check func(ok bool, key string, value any, want string)) {
	const key = "rollout.max_errors"
	if s.Rollout.MaxErrors == "" {
		return
	}
	n, ok := s.Rollout.MaxErrors.Number()
	check(ok && n <= 100, key, fmt.Sprintf("%q", s.Rollout.MaxErrors), "a percentage up to 100% with its sign, such as 5% or 0.5%")
	if s.RunOnce {
		check(false, key, "", runOnceConflict)
		return
	}
	check(s.Protocol != TCP, key, "", "cannot be set for a TCP service, whose responses the proxy does not read: use rollout.check instead")
}

// MayBeWorker reports whether nothing in a spec shows that it accepts connections. A service that runs once or has
// replica volumes has its own rules.
func (s Spec) MayBeWorker() bool {
	isPublished := s.Public() || s.PublicPort != 0 || len(s.Ports) > 0
	isCheckedByConnecting := !s.ChecksByCommand() && s.HealthType() != HealthNone
	return !isPublished && !isCheckedByConnecting && !s.RunOnce && !s.HasScope(ScopeReplica)
}

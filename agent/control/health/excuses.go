package health

import (
	"cmp"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	// SuccessWindow is the longest time for which a served request excuses the timeouts of a health check.
	SuccessWindow = 30 * time.Second
	// maxExcusedWait is how long after a step of a planned pause it explains slow checks of other services.
	// It is the default of --planned-hold, after which their calls no longer wait.
	maxExcusedWait = time.Minute
)

// isInconclusive reports whether a check says nothing about the container.
func isInconclusive(c Check, h History) bool {
	switch {
	case c.Result.Outcome == Succeeded:
		return false
	case c.Result.Outcome == NotRun, c.OverlapsPause():
		return true
	}

	// A rate limiter may count the checks. But a new or unresponsive container needs a result, and so does a replica.
	needsResult := !h.WasHealthy || c.Row.Health() == fsm.RowUnresponsive || c.View.Replicated(c.spec())
	return c.Result.Code == CauseRateLimited && !needsResult
}

// OverlapsPause reports whether a planned pause can explain a failure: that of a neighbor, or of the container
// itself, for a copy of its volumes.
func (c Check) OverlapsPause() bool {
	isPaused := !c.nodeIsDown() && c.View.PausedSince(c.Row, c.Began)
	return isPaused || WaitsForNeighbor(c.View, c.Row, c.Result, c.Ended)
}

// WaitsForNeighbor reports whether a healthy row's check may have timed out only because it calls
// another service of its project that pauses as planned, as nginx's check does for its upstream.
func WaitsForNeighbor(v *fsm.State, row fsm.Container, r Result, now int64) bool {
	if !row.Status || r.Outcome != TimedOut || r.DialFailed {
		return false
	}

	own, _ := v.Service(row.Service)
	return slices.ContainsFunc(v.Containers, func(other fsm.Container) bool {
		if milliseconds(now-max(other.Began, other.DrainDeadline)) >= maxExcusedWait {
			return false
		}
		sv, _ := v.Service(other.Service)
		isNeighbor := sv.Name != own.Name && sv.Spec.Project == own.Spec.Project
		return isNeighbor && !sv.Stopped && v.ExpectsContainer(sv)
	})
}

// PassedBuilds holds, for the two checks that a service need not have, the oldest build that this leader has seen
// pass. That build and later ones must pass too, so that a broken update is rolled back.
type PassedBuilds struct {
	defaultPath, optionalCommand oldestBuild
}

// oldestBuild is 0 until a build has passed.
type oldestBuild uint64

func (b oldestBuild) covers(build uint64) bool { return b != 0 && build >= uint64(b) }

func (b *oldestBuild) add(build uint64) {
	if !b.covers(build) {
		*b = oldestBuild(build)
	}
}

// allowMissingDefaultPath turns a 404 for the default health path into a success, unless the build must have it.
func (h *History) allowMissingDefaultPath(c Check, builds *PassedBuilds) Result {
	s := c.spec()
	if c.Result.Outcome == Succeeded {
		h.lacksDefaultPath = false
		mayHide404 := !c.IsLocal && s.HealthPort() != s.ContainerPort // another node reports it as a success
		isCertain := !mayHide404 && !c.AddressMayBeReused
		if s.HealthType() == appspec.HealthHTTP && s.UsesDefaultHealthCheck() && isCertain {
			builds.defaultPath.add(c.Row.Build)
		}
	}
	if !c.Result.LacksDefaultPath {
		return c.Result
	}

	h.lacksDefaultPath = true
	if builds.defaultPath.covers(c.Row.Build) {
		return c.Result
	}
	return Result{Outcome: Succeeded}
}

// excuse is why a failed check counts as passed.
type excuse int

const (
	noExcuse excuse = iota
	// brokenCommand: under Docker, a failing check has no effect, so many are broken without anybody noticing.
	brokenCommand
	// overloaded: the check waits behind requests, and times out like that of a hung container.
	overloaded
	// sharedRateLimit: a new container may share its limit with the others, and has shown that it is up.
	sharedRateLimit
)

func findExcuse(c Check, h History, builds PassedBuilds) excuse {
	switch {
	case c.Result.Outcome == Succeeded:
		return noExcuse
	case c.hasOptionalCommand() && (h.IsIgnored || c.commandNeverPassed(builds)):
		return brokenCommand
	case c.mayBeOverloaded(h) && c.servesDespiteTimeouts(h):
		return overloaded
	case c.Result.Code == CauseRateLimited && MayFailOpen(c.View, c.Service, c.Row):
		return sharedRateLimit
	}
	return noExcuse
}

// rememberExcuse keeps what the excuses of later checks depend on.
func (h *History) rememberExcuse(c Check, excuse excuse, builds *PassedBuilds) {
	if c.hasOptionalCommand() {
		h.IsIgnored = excuse == brokenCommand
		if c.Result.Outcome == Succeeded {
			builds.optionalCommand.add(c.Row.Build)
		}
	}

	if excuse != brokenCommand && c.mayBeOverloaded(*h) {
		h.FirstTimeout = cmp.Or(h.FirstTimeout, c.Ended)
	} else {
		h.FirstTimeout = 0
	}
}

// HasOptionalCommand reports whether health.ignore_after applies to the health check of a spec.
func HasOptionalCommand(s appspec.Spec) bool { return s.Health.IgnoreAfter != 0 && s.ChecksByCommand() }

// hasOptionalCommand is false on a dead node, where no command runs.
func (c Check) hasOptionalCommand() bool { return HasOptionalCommand(c.spec()) && !c.nodeIsDown() }

// commandNeverPassed reports whether an optional command has had its time, and is not known to have ever passed.
func (c Check) commandNeverPassed(builds PassedBuilds) bool {
	limit := time.Duration(c.spec().Health.IgnoreAfter)
	hadItsTime := c.Row.Status || milliseconds(c.Ended-c.Row.Since) >= limit // Since is reset whenever Status changes
	return hadItsTime && !c.commandMayHavePassed(builds)
}

// commandMayHavePassed reports whether an optional command is in force, whatever the container's age.
func (c Check) commandMayHavePassed(builds PassedBuilds) bool {
	row, limit := c.Row, time.Duration(c.spec().Health.IgnoreAfter)

	// It may have passed under an earlier leader: only a check that is in force marks rows as failing, or makes
	// one healthy before the limit.
	if builds.optionalCommand.covers(row.Build) || HasFailingRow(c.View, c.Service) {
		return true
	}
	if row.UnpassedCheck() != "" && c.Result.Code != fsm.CauseFallback {
		return false // the limit may have been raised since
	}

	passedEarly := row.Status && milliseconds(row.Since-max(row.Began, row.Restarts.At)) < limit
	return passedEarly && MayFailOpen(c.View, c.Service, row)
}

// mayBeOverloaded leaves out an unproven version, which must pass its checks, and a replica, whose kill fences it.
func (c Check) mayBeOverloaded(h History) bool {
	if !c.Result.isSlow() || !h.WasHealthy || c.nodeIsDown() {
		return false
	}
	return c.Service.BuildWasGood(c.Row.Build) && !c.View.Replicated(c.spec())
}

// servesDespiteTimeouts does not count requests from before the first timeout, so a hung container gains no time.
func (c Check) servesDespiteTimeouts(h History) bool {
	if c.IsStuck || h.FirstTimeout == 0 || c.LastServed <= h.FirstTimeout {
		return false
	}
	return milliseconds(c.Ended-c.LastServed) < min(SuccessWindow, c.spec().SilentFor())
}

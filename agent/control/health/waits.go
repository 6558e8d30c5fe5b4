package health

import (
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/fsm/appspec"
)

// wait is the time until a restart: a fixed part, and one that depends on the row.
type wait struct {
	fixed    time.Duration
	variable variableWait
}

// variableWait has the name that the manual uses.
type variableWait string

const (
	endless        variableWait = "never" // for a rule with NoRestart
	ofStartTimeout variableWait = "`health.start_timeout`"
	ofSilence      variableWait = "`health.silence`"
	ofLongSilence  variableWait = "`health.silence`, at least 5 min"
	ofNextBackoff  variableWait = "any backoff"
	ofSetBackoff   variableWait = "its delay"
)

var (
	never         = wait{variable: endless}
	atOnce        = wait{}
	startTimeout  = wait{variable: ofStartTimeout}
	silence       = wait{variable: ofSilence}
	silenceOrMore = wait{variable: ofLongSilence}
	backoffDelay  = wait{variable: ofSetBackoff}
)

func after(d time.Duration) wait           { return wait{fixed: d} }
func afterBackoffAnd(d time.Duration) wait { return wait{d, ofNextBackoff} }

func (w wait) of(s subject) time.Duration {
	switch w.variable {
	case ofStartTimeout:
		return w.fixed + StartTimeout(s.service, s.row)
	case ofSilence:
		return w.fixed + s.spec().SilentFor()
	case ofLongSilence:
		return w.fixed + max(s.spec().SilentFor(), sharedFailureWait)
	case ofNextBackoff:
		return w.fixed + RestartDelay(s.row.Failures, 0)
	case ofSetBackoff:
		return w.fixed + milliseconds(s.row.RetryAt-s.row.Since)
	}
	return w.fixed
}

func sinceStatusChange(s subject) int64 { return s.row.Since }
func sinceTimeouts(s subject) int64     { return s.row.Silent }

func sinceLastReplacement(s subject) int64 {
	if s.service.FailingReplacedAt == 0 { // the first one need not wait
		return -FailingReplaceInterval.Milliseconds()
	}
	return s.service.FailingReplacedAt
}

func sinceFailureOrRestart(s subject) int64 {
	return max(s.row.UnhealthySince, s.service.UnhealthyRestartAt)
}

// sinceDependenciesUp starts the wait again when a dependency returns, because the container has to notice
// that. One that returns again and again delays the restart no longer than one that stays down.
func sinceDependenciesUp(s subject) int64 {
	const maxDelay = sharedFailureWait - noStandInWait
	upSince, _ := s.dependenciesUpSince()
	failedAt := s.row.UnhealthySince
	return min(max(failedAt, upSince), failedAt+maxDelay.Milliseconds())
}

// Backoff for a container that keeps crashing. The first restart is immediate. The delay then
// doubles from 1 s to 1 min, less up to 25% of jitter so that many containers do not restart
// together.
const (
	minRestartDelay = time.Second
	maxRestartDelay = time.Minute
	restartJitter   = 0.25
)

// RestartDelay returns the delay before restarting a container after the given number of failures.
func RestartDelay(failures int, jitter float64) time.Duration {
	if failures <= 0 {
		return 0
	}
	d := backoff.Doubled(minRestartDelay, failures-1, maxRestartDelay)
	return d - time.Duration(float64(d)*restartJitter*jitter)
}

// StartTimeout returns the health.start_timeout of a row. A revision that shortens it becomes good
// without starting a container, so from then on its build keeps the longer one.
func StartTimeout(sv fsm.Service, row fsm.Container) time.Duration {
	own := sv.SpecOf(row).Health.StartTimeout
	if row.Code == fsm.CauseAwaitedPort { // it has passed its check in time, and a restart would only begin again
		own += appspec.Duration(sv.Spec.CalledPortWait())
	}

	longest, wasGood := own, false
	for _, r := range sv.Revisions {
		if r.Outcome == fsm.Good && r.Build == row.Build {
			timeout := r.Spec.Health.StartTimeout
			longest, wasGood = max(longest, timeout), wasGood || timeout <= own
		}
	}

	if !wasGood {
		return time.Duration(own)
	}
	if sv.IsWorker() { // it may only be waiting for its queue
		return max(time.Duration(longest), sharedFailureWait)
	}
	return time.Duration(longest)
}

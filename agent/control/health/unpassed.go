package health

import (
	"cmp"

	"orch/fsm"
	"orch/fsm/appspec"
)

// unpassedCommand is what a History knows about an optional command that its container has not passed.
type unpassedCommand struct {
	// reason is the latest failure, while the container counts as healthy all the same.
	reason string
	// isIgnoredLater is true while only the container's age keeps the command in force. A restart would reset the age.
	isIgnoredLater bool
	// isLeftFailed is true for a worker of a failed update that stays. Nothing else would end its restarts.
	isLeftFailed bool

	startedBy    int64 // ms; the container has started no later
	longestCheck int64 // ms
}

// UnpassedReason returns how an optional command fails whose container counts as healthy without it, or "".
func (h History) UnpassedReason() string { return h.unpassed.reason }

// UnpassedCheck returns the value that fsm.Container.UnpassedCheck should have under the given settings.
func (h History) UnpassedCheck(settings appspec.Health) fsm.CauseCode {
	u := h.unpassed
	if u.reason == "" {
		return ""
	}

	checking := int64(settings.Failures) * u.longestCheck // Docker's interval begins when a check has ended
	if h.CheckedAt-u.startedBy < settings.PendingFor().Milliseconds()+checking {
		return fsm.CauseCheckPending
	}
	return fsm.CauseCheckNeverPassed
}

// noteUnpassed keeps what a conclusive check shows about an optional command.
func (h *History) noteUnpassed(c Check, excuse excuse, builds PassedBuilds) {
	if c.nodeIsDown() {
		return // only its port has been tried
	}

	u := &h.unpassed
	u.startedBy = min(cmp.Or(u.startedBy, c.Row.Since), c.Row.Since)
	u.longestCheck = max(u.longestCheck, c.Ended-c.Began)

	u.reason = ""
	if excuse == brokenCommand || c.Result.Code == CauseMissingProgram {
		u.reason = c.Result.Reason
	}

	fails := c.Result.Outcome != Succeeded && excuse == noExcuse
	mayBeIgnored := c.hasOptionalCommand() && !c.commandMayHavePassed(builds)
	u.isIgnoredLater = fails && mayBeIgnored && c.View.AtLevel() >= fsm.SafeDefaultsLevel
	u.isLeftFailed = fails && c.hasOptionalCommand() && c.Service.IsWorker() && c.hasFailedForGood()
}

// hasNoWayBack reports whether the row's update has failed for good, and has left no container that serves.
func (c Check) hasNoWayBack() bool {
	return c.hasFailedForGood() && len(c.View.Rotation(c.Service.Name)) == 0
}

// hasFailedForGood reports whether the row's update has failed, and is not rolled back.
func (c Check) hasFailedForGood() bool {
	newest := c.Service.Newest()
	hasFailed := newest.Outcome == fsm.Failed && newest.Build == c.Row.Build
	return hasFailed && c.View.AtLevel() >= fsm.SafeDefaultsLevel
}

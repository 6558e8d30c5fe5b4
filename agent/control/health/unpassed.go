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
	// keepsStarting is true if the failure must not restart the container, whatever its start timeout.
	keepsStarting bool

	startedBy    int64 // ms; the container has started no later
	longestCheck int64 // ms
	changedAt    int64 // ms; earlier checks may have had other settings
}

// recordedUnpassed returns what an earlier leader has stored in a row.
func recordedUnpassed(row fsm.Container) (u unpassedCommand) {
	if row.UnpassedCheck() != "" {
		u.reason = row.Reason
	}
	if row.UnpassedCheck() == fsm.CauseCheckNeverPassed { // Since may be minutes after the start
		u.startedBy = max(row.Began, row.Restarts.At)
	}
	return u
}

// NoteChangedCheck keeps an unpassed command pending until a check has begun at the given time (ms) or later.
func (h *History) NoteChangedCheck(at int64) { h.unpassed.changedAt = at }

// UnpassedReason returns how an optional command fails whose container counts as healthy without it, or "".
func (h History) UnpassedReason() string { return h.unpassed.reason }

// UnpassedCheck returns the value that fsm.Container.UnpassedCheck should have under the given settings.
func (h History) UnpassedCheck(settings appspec.Health) fsm.CauseCode {
	u := h.unpassed
	if u.reason == "" {
		return ""
	}

	checking := int64(settings.Failures) * u.longestCheck // Docker's interval begins when a check has ended
	hasTimeLeft := h.CheckedAt-u.startedBy < settings.PendingFor().Milliseconds()+checking
	if hasTimeLeft || h.CheckedAt < u.changedAt {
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
	u.keepsStarting = fails && c.hasOptionalCommand() && c.wouldRestartForEver(builds)
}

// wouldRestartForEver reports whether nothing would end the restarts for a failing optional command. Each restart
// resets the age at which the command is ignored, and no rollback replaces the worker of a failed update that stays.
func (c Check) wouldRestartForEver(builds PassedBuilds) bool {
	if c.View.AtLevel() < fsm.SafeDefaultsLevel {
		return false
	}
	return !c.commandMayHavePassed(builds) || (c.Service.IsWorker() && c.hasFailedForGood())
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

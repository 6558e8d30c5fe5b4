package appspec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The values of Spec.Restart. Empty is RestartNo for a service that runs once, and RestartAlways
// for all others.
const (
	RestartAlways = "always"
	// RestartOnFailure does not restart a container that exits with code 0 by itself. The suffix :N
	// limits the retries.
	RestartOnFailure = "on-failure"
	RestartNo        = "no"
)

// MayComplete reports whether a container that exits with code 0 by itself is done.
func (s Spec) MayComplete() bool {
	return s.RunOnce || s.Restart == RestartOnFailure || s.LimitsRestarts()
}

// LimitsRestarts reports whether a service that does not run once has RestartNo or a number of retries. A container
// that fails more often stays down, and none is stopped for its health check.
func (s Spec) LimitsRestarts() bool {
	return !s.RunOnce && (s.Restart == RestartNo || strings.HasPrefix(s.Restart, RestartOnFailure+":"))
}

// Retries returns how often a failed container is started again, if the service runs once or LimitsRestarts.
func (s Spec) Retries() (n int, limited bool) {
	if s.Restart == RestartOnFailure {
		return 0, false
	}
	n, _ = strconv.Atoi(strings.TrimPrefix(s.Restart, RestartOnFailure+":"))
	return n, true
}

// withRunOnceDefaults turns off what only a server needs.
func (s Spec) withRunOnceDefaults() Spec {
	if !s.RunOnce {
		return s
	}
	s.Private = true
	setDefault(&s.Health.Type, HealthNone)
	setDefault(&s.Scale.Max, max(1, s.Scale.Min))
	setDefault(&s.Rollout.Order, StopFirst)
	return s
}

const runOnceConflict = "cannot be set for a service that runs once: remove it, or remove run_once"

// checkRunOnce validates run_once and restart.
func (s Spec) checkRunOnce(check func(ok bool, key string, value any, want string)) {
	n, limited := s.Retries()
	hasRetryCount := n > 0 && s.Restart == fmt.Sprintf("%s:%d", RestartOnFailure, n)
	if !s.RunOnce {
		isKnown := slices.Contains([]string{"", RestartAlways, RestartOnFailure, RestartNo}, s.Restart)
		check(isKnown || hasRetryCount, "restart", strconv.Quote(s.Restart),
			`"always", "no", "on-failure" or a number of retries such as "on-failure:3"`)
		return
	}

	check(!limited || s.Restart == "" || s.Restart == RestartNo || hasRetryCount,
		"restart", strconv.Quote(s.Restart), `"no", "on-failure" or a number of retries such as "on-failure:3", because of run_once`)
	check(s.HealthType() == HealthNone && len(s.Health.Command) == 0, "health", "", runOnceConflict)
	check(len(s.Ports) == 0, "ports", "", runOnceConflict)
	check(s.Rollout.Order != StartFirst, "rollout.order", "", StartFirst+" "+runOnceConflict)
	check(s.Scale.Max == s.Scale.Min, "scale.max", s.Scale.Max, "the value of scale.min; a service that runs once does not autoscale")
}

// ExpectsConnections reports whether the health check or its fallback connects to the container.
func (s Spec) ExpectsConnections() bool {
	if s.ChecksByCommand() {
		return s.Health.Fallback != "" && s.Health.Fallback != HealthNone
	}
	return s.HealthType() != HealthNone
}

// checkCommand validates a command that runs in a container of its own.
func checkCommand(check func(ok bool, key string, value any, want string), key string, command []string) {
	for i, arg := range command {
		check(!strings.Contains(arg, "\x00") && (i > 0 || arg != ""), fmt.Sprintf("%s[%d]", key, i), fmt.Sprintf("%q", arg),
			"a program and its arguments as list items")
	}
}

// InheritEntrypoint, as the only item of Spec.TaskEntrypoint, stands for the entrypoint of the service's containers.
const InheritEntrypoint = "inherit"

// HasTasks reports whether the service has a before command or a job.
func (s Spec) HasTasks() bool { return len(s.Before) > 0 || len(s.Jobs) > 0 }

// EntrypointOfTasks returns the entrypoint of the before command and the jobs, in the form of Entrypoint: it is
// empty for the image's, and [""] for none.
func (s Spec) EntrypointOfTasks() []string {
	if len(s.TaskEntrypoint) == 0 {
		return []string{""}
	}
	if slices.Equal(s.TaskEntrypoint, []string{InheritEntrypoint}) {
		return s.Entrypoint
	}
	return s.TaskEntrypoint
}

// checkBefore validates the before command of a spec, and its entrypoint.
func (s Spec) checkBefore(check func(ok bool, key string, value any, want string)) {
	if !slices.Equal(s.TaskEntrypoint, []string{""}) {
		checkCommand(check, "task_entrypoint", s.TaskEntrypoint)
	}

	checkCommand(check, "before", s.Before)
	limit := time.Duration(s.BeforeTimeout)
	check(limit == 0 || limit >= time.Second, "before_timeout", FormatDuration(limit), "at least 1s; omit it for no limit")
	check(limit == 0 || len(s.Before) > 0, "before_timeout", "", "requires a before command: add one, or remove before_timeout")
}

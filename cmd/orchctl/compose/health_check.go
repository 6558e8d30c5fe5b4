package compose

import (
	"cmp"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
)

// Docker's healthcheck defaults.
const (
	defaultHealthInterval = 30 * time.Second
	defaultHealthTimeout  = 30 * time.Second
	defaultHealthRetries  = 3
)

const (
	// minStartTimeout is the least time that a container gets to become healthy. Applications
	// install themselves or migrate their database on the first start.
	minStartTimeout        = 10 * time.Minute
	earlierMinStartTimeout = time.Minute
	// A check that has never passed is ignored when Docker would call the container unhealthy,
	// within these bounds.
	minIgnoreAfter = time.Minute
	maxIgnoreAfter = appspec.LongIgnoreAfter
	// healthSilence replaces the default of health.silence, which would be responseTimeout. In a spec
	// without marks, the leader recognizes a guessed check by this value; see marksOf in agent/control.
	healthSilence = 5 * time.Minute
)

// isDisabledCheck reports whether a healthcheck is turned off, in either of the ways that Compose has.
func isDisabledCheck(h *types.HealthCheckConfig) bool {
	return h.Disable || (len(h.Test) > 0 && h.Test[0] == "NONE")
}

// convertHealthCheck converts a service's healthcheck. It runs after convertNetworking, whose
// choice of a check remains if there is no command to run.
func (cr *converter) convertHealthCheck(s types.ServiceConfig, d specDraft) {
	h, earlier := s.HealthCheck, cr.keepsEarlierDefaults(s.Name)
	awaited := cr.isAwaited(s.Name, types.ServiceConditionHealthy) // only then does a check have an effect under Compose
	line := cr.lines.lineOf("services", s.Name, "healthcheck")
	if earlier {
		d.set(line, earlierMinStartTimeout.String(), "health", "start_timeout")
	} else {
		d.set(line, minStartTimeout.String(), "health", "start_timeout")
		d.set(line, healthSilence.String(), "health", "silence")
	}

	portCheck := specfile.MappingValue(specfile.MappingValue(d.root, "health"), "type")
	switch {
	case h == nil && (earlier || !awaited):
		return
	case h == nil:
		h = &types.HealthCheckConfig{}
		d.set(line, appspec.HealthImage, "health", "type")
	case isDisabledCheck(h):
		d.set(line, appspec.HealthNone, "health", "type")
		return
	case len(h.Test) < 2 && earlier:
		cr.addNote("the image's own healthcheck is not used: specify the command in test:", "services", s.Name, "healthcheck")
		return
	case len(h.Test) < 2:
		d.set(line, appspec.HealthImage, "health", "type")
	default:
		command := []string(h.Test[1:])
		if h.Test[0] == "CMD-SHELL" {
			command = append([]string{"/bin/sh", "-c"}, command...)
		}
		line = cr.lines.lineOf("services", s.Name, "healthcheck", "test")
		d.set(line, appspec.HealthCommand, "health", "type")
		d.set(line, command, "health", "command")
	}

	unhealthyAfter := cr.convertHealthTiming(s.Name, h, d)
	if earlier {
		return
	}

	if portCheck != nil && portCheck.Value != appspec.HealthNone {
		d.set(line, portCheck.Value, "health", "fallback")
	}

	switch {
	case !awaited:
		d.set(line, min(max(unhealthyAfter, minIgnoreAfter), maxIgnoreAfter).String(), "health", "ignore_after")
	case !cr.mustBeHealthy(s.Name): // this ends the wait with required: false when Compose would
		d.set(line, max(unhealthyAfter, time.Second).String(), "health", "ignore_after")
	}
}

// convertHealthTiming converts interval, timeout, retries and start_period. It returns the time
// after which Docker reports a container that never passes as unhealthy.
func (cr *converter) convertHealthTiming(name string, h *types.HealthCheckConfig, d specDraft) time.Duration {
	level, leastStart := appspec.ComposeLevel, minStartTimeout
	if !cr.upgraded() {
		level--
	}
	if cr.keepsEarlierDefaults(name) {
		leastStart = earlierMinStartTimeout
	}

	limits := appspec.Spec{Health: appspec.Health{Type: appspec.HealthCommand}}.WithDefaults().HealthLimitsAt(level)
	interval := durationOr(h.Interval, defaultHealthInterval)
	timeout := durationOr(h.Timeout, defaultHealthTimeout)
	retries := uint64(defaultHealthRetries)
	if h.Retries != nil {
		retries = cmp.Or(*h.Retries, retries)
	}
	if !cr.upgraded() && (retries > uint64(limits.Failures) || timeout > limits.Timeout || interval > limits.Interval) {
		cr.addNote("retries, timeout or interval is lowered: "+applyAfterUpgrade, "services", name, "healthcheck")
	}

	seconds := durationOr(h.StartPeriod, 0).Seconds() + float64(retries)*interval.Seconds() // a Duration could overflow
	unhealthyAfter := time.Duration(min(seconds, limits.StartTimeout.Seconds())*1000) * time.Millisecond
	lineOf := func(key string) int { return cr.lines.lineOf("services", name, "healthcheck", key) }

	// The leader checks once a second at most, and no command can start in less than 50 ms.
	d.set(lineOf("interval"), min(max(interval, time.Second), limits.Interval).String(), "health", "interval")
	d.set(lineOf("timeout"), min(max(timeout, 50*time.Millisecond), limits.Timeout).String(), "health", "timeout")
	d.set(lineOf("retries"), min(retries, uint64(limits.Failures)), "health", "failures")
	d.set(lineOf("start_period"), max(leastStart, unhealthyAfter).String(), "health", "start_timeout")
	return unhealthyAfter
}

func durationOr(d *types.Duration, fallback time.Duration) time.Duration {
	if d == nil || *d <= 0 {
		return fallback
	}
	return time.Duration(*d)
}

// fitStartTimeout lowers the start deadline to a rollout.healthy_within of x-orch, which must not
// be shorter.
func fitStartTimeout(s types.ServiceConfig, d specDraft) {
	rollout, _ := extensionOf(s)["rollout"].(map[string]any)
	text, _ := rollout["healthy_within"].(string)
	within, err := time.ParseDuration(text)
	deadline := specfile.MappingValue(specfile.MappingValue(d.root, "health"), "start_timeout")
	if err != nil || within < time.Second || deadline == nil {
		return
	}
	if current, err := time.ParseDuration(deadline.Value); err == nil && within < current {
		deadline.Value = within.String()
	}
}

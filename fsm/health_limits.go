package fsm

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// HealthImage is the Health.Type that runs the HEALTHCHECK of the image.
const HealthImage = "image"

// ChecksByCommand reports whether the health check runs a command in the container.
func (s Spec) ChecksByCommand() bool {
	return s.HealthType() == HealthCommand || s.HealthType() == HealthImage
}

// HealthLimits are the largest values of a health check's settings.
type HealthLimits struct {
	Failures                        int
	Timeout, Interval, StartTimeout time.Duration
}

// HealthLimitsAt returns the limits for this spec at a state level. A network check must fail
// within the request timeout. From ComposeLevel on, a command may take as long as Docker allows.
func (s Spec) HealthLimitsAt(level int) HealthLimits {
	timeout := time.Duration(s.Timeout)
	l := HealthLimits{int(max(10*time.Second, timeout) / time.Second), max(900*time.Millisecond, timeout), time.Hour, 10 * time.Minute}
	if level >= ComposeLevel {
		l.Interval, l.StartTimeout = 24*time.Hour, 24*time.Hour
		if s.ChecksByCommand() {
			l.Failures, l.Timeout = 1_000_000, 24*time.Hour
		}
	}
	return l
}

// maxHealthyWithin leaves room for the default of rollout.healthy_within, which is twice
// health.start_timeout.
func (s Spec) maxHealthyWithin() time.Duration {
	return max(time.Hour, 2*time.Duration(s.Health.StartTimeout))
}

func (s Spec) checkHealthLimits(check func(ok bool, key string, value any, want string)) {
	checkDuration := func(key string, d Duration, low, high time.Duration) {
		check(time.Duration(d) >= low && time.Duration(d) <= high, key, FormatDuration(time.Duration(d)), fmt.Sprintf("%s to %s", FormatDuration(low), FormatDuration(high)))
	}
	h, limits := s.Health, s.HealthLimitsAt(math.MaxInt) // the state machine checks the level
	check(h.Failures >= 1 && h.Failures <= limits.Failures, "health.failures", h.Failures, fmt.Sprintf("1 to %d", limits.Failures))
	checkDuration("health.timeout", h.Timeout, 50*time.Millisecond, limits.Timeout)
	checkDuration("health.start_timeout", h.StartTimeout, time.Second, limits.StartTimeout)
	if h.Interval != 0 {
		checkDuration("health.interval", h.Interval, time.Second, limits.Interval)
	}
	if h.IgnoreAfter != 0 {
		checkDuration("health.ignore_after", h.IgnoreAfter, time.Second, limits.StartTimeout)
	}
	check(slices.Contains([]string{"", HealthHTTP, HealthGRPC, HealthTCP, HealthNone}, h.Fallback), "health.fallback",
		fmt.Sprintf("%q", h.Fallback), `"http", "grpc", "tcp" or "none"`)
}

// composeLevelHealthValue is composeLevelValue for the health check.
func (s Spec) composeLevelHealthValue() string {
	h, earlier := s.Health, s.HealthLimitsAt(ComposeLevel-1)
	switch {
	case h.Type == HealthImage:
		return "health.type: image"
	case s.ChecksByCommand() && h.Failures > earlier.Failures:
		return fmt.Sprintf("health.failures above %d", earlier.Failures)
	case s.ChecksByCommand() && time.Duration(h.Timeout) > earlier.Timeout:
		return "health.timeout above " + earlier.Timeout.String()
	case time.Duration(h.Interval) > earlier.Interval:
		return "health.interval above " + earlier.Interval.String()
	case time.Duration(h.StartTimeout) > earlier.StartTimeout:
		return "health.start_timeout above " + earlier.StartTimeout.String()
	}
	return ""
}

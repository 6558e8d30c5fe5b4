package appspec

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// ContainerOptionsLevel introduced hostname, init, shm_size, ulimits, files[].mode and users by
// name.
const ContainerOptionsLevel = 12

// ComposeLevel introduced what Compose files need, such as published ports, aliases, services that
// run once and containers without limits, and scheduled jobs.
const ComposeLevel = 13

// ComposeLevelValue describes a value of an older key that only ComposeLevel allows, or returns "".
func (s Spec) ComposeLevelValue() string {
	switch {
	case s.Resources.MemoryMiB == Unlimited:
		return "resources.memory_mib: unlimited"
	case s.Resources.CPUs == Unlimited:
		return "resources.cpus: unlimited"
	case s.MaxBody == Unlimited:
		return "max_body: unlimited"
	case s.PublishesContainerPort():
		return "public_port from 8000 to 8999"
	case s.unusualEnvName() != "":
		return fmt.Sprintf("env: the variable name %q", s.unusualEnvName())
	case s.ClearsEntrypoint():
		return "entrypoint: empty"
	case len(s.Labels) > maxLabelsBeforeComposeLevel:
		return fmt.Sprintf("labels: more than %d", maxLabelsBeforeComposeLevel)
	}
	return s.composeLevelHealthValue()
}

// composeLevelHealthValue is ComposeLevelValue for the health check.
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

// NamesUser reports whether the user or the group is given by name.
func (s Spec) NamesUser() bool { return strings.Trim(s.User, "0123456789:") != "" }

// HasOptionalDependency reports whether a condition in DependsOn has OptionalSuffix.
func (s Spec) HasOptionalDependency() bool {
	return slices.ContainsFunc(sortedKeys(s.DependsOn), func(name string) bool { _, optional := s.DependencyOn(name); return optional })
}

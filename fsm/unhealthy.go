package fsm

import "slices"

// ExitedCleanly reports whether a row's only recent failure is that a container ended with exit code 0, as queue
// workers do on purpose. It is false once containers end before they are stable.
func (c Container) ExitedCleanly() bool {
	if c.Observed == Stopped {
		return c.Code == CauseExitZero && c.WasHealthy && c.Failures == 0
	}
	return c.Restarts.Clean && c.Failures == 1 && c.RetryAt <= c.Since
}

// FailsTogether reports whether a service is served by unhealthy containers, because none passes its check.
func (s *State) FailsTogether(service string) bool {
	rows := s.rows(service)
	servesUnhealthy := slices.ContainsFunc(rows, func(c Container) bool { return s.InRotation(c) && !c.IsHealthy() })
	return servesUnhealthy && !slices.ContainsFunc(rows, Container.PassesCheck)
}

// PossibleDependencies returns the servers that a service may need: those in its depends_on, and the others of
// its project that do not depend on it.
func (s *State) PossibleDependencies(sv Service) []Service {
	return filter(s.Services, func(other Service) bool {
		_, declared := sv.Spec.DependsOn[other.Name]
		sameProject := sv.Spec.Project != "" && other.Spec.Project == sv.Spec.Project
		if other.Name == sv.Name || !(declared || sameProject) {
			return false
		}
		if other.Removing || other.Spec.RunOnce || other.Completed() {
			return false
		}
		return s.dependencyPath(other.Name, sv.Name, map[string]bool{}) == nil
	})
}

// UpSince returns since when (ms) a service has had a container that passes its checks, or false if it has none.
func (s *State) UpSince(sv Service) (since int64, up bool) {
	for _, c := range s.rows(sv.Name) {
		if c.PassesCheck() && sv.IsReady(c) && (!up || c.Since < since) {
			since, up = c.Since, true
		}
	}
	return since, up
}

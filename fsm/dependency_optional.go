package fsm

import "slices"

// dependencyFailures is how often a container of an optional dependency may be restarted before it
// counts as failed. Its revision fails only after minutes.
const dependencyFailures = 3

// skipsDependency reports whether sv starts without a dependency that does not meet its condition.
func (s *State) skipsDependency(sv Service, name string) bool {
	_, optional := sv.Spec.DependencyOn(name)
	return optional && s.dependencyFailed(name, map[string]bool{})
}

// dependencyFailed reports whether a service is not expected to come up unless the user acts.
func (s *State) dependencyFailed(name string, visited map[string]bool) bool {
	if visited[name] {
		return false
	}
	visited[name] = true

	sv, exists := s.Service(name)
	_, wasGood := sv.LastGood()
	stopped := sv.Stopped && (wasGood || len(sv.LastNodes) > 0) // apply creates some services stopped, and starts them last
	if !exists || sv.Removing || stopped {
		return true
	}

	crashes := func(row Container) bool {
		return row.Build == sv.Newest().Build && !row.Status && row.Failures >= dependencyFailures
	}
	if sv.Newest().Outcome == Failed || slices.ContainsFunc(s.rows(name), crashes) {
		return true
	}

	return slices.ContainsFunc(s.unmetConditions(sv), func(next string) bool {
		_, optional := sv.Spec.DependencyOn(next)
		return !optional && s.dependencyFailed(next, visited)
	})
}

// noteSkippedDependencies records which optional dependencies a build starts without. It must be
// called before a row gets that build.
func (d *draft) noteSkippedDependencies(sv Service, build uint64) {
	for _, name := range d.unmetConditions(sv) {
		if build == sv.Newest().Build && d.skipsDependency(sv, name) {
			d.addEvent("dependency-skipped", sv.Name, 0, "", "starting without the optional dependency "+name+", which has failed or is not running")
		}
	}
}

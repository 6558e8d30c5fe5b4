package fsm

import (
	"fmt"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// CheckDependencies returns a SpecError if spec would wait forever in this cluster.
func (s *State) CheckDependencies(spec appspec.Spec) error {
	var faults appspec.SpecError
	for _, name := range sortedKeys(spec.DependsOn) {
		want := ""
		other, exists := s.Service(name)
		condition, optional := spec.DependencyOn(name)
		switch path := s.dependencyPath(name, spec.Name, map[string]bool{}); {
		case optional && (!exists || other.Removing):
			continue
		case !exists || other.Removing:
			want = "no such service: add it to the file or apply it first, or remove the entry"
		case condition == appspec.ConditionCompleted && !other.Spec.MayComplete():
			want = fmt.Sprintf("%s never completes: set run_once: true there, or wait for started or healthy", name)
		case path != nil:
			want = fmt.Sprintf("dependency cycle %s -> %s: remove one of these dependencies", spec.Name, strings.Join(path, " -> "))
		default:
			continue
		}

		faults = append(faults, appspec.Fault{Key: "depends_on." + name, Want: want})
	}

	if len(faults) == 0 {
		return nil
	}

	return faults
}

// dependencyPath returns a chain of dependencies that leads from one service to another, or nil.
func (s *State) dependencyPath(from, to string, visited map[string]bool) []string {
	if from == to {
		return []string{to}
	}
	if visited[from] {
		return nil
	}
	visited[from] = true
	sv, _ := s.Service(from)
	for _, next := range sortedKeys(sv.Spec.DependsOn) {
		if path := s.dependencyPath(next, to, visited); path != nil {
			return append([]string{from}, path...)
		}
	}
	return nil
}

// unmetDependencies returns the services that the newest build of sv waits for.
func (s *State) unmetDependencies(sv Service) []string {
	return slices.DeleteFunc(s.unmetConditions(sv), func(name string) bool { return s.skipsDependency(sv, name) })
}

// unmetConditions is unmetDependencies with the optional ones that have failed. A build that has
// run waits for nothing, so that repairs, scaling, moves and rollbacks are never held up. The
// exception is a preview that wakes.
func (s *State) unmetConditions(sv Service) []string {
	if len(sv.Spec.DependsOn) == 0 || sv.Removing || sv.Stopped {
		return nil
	}
	if sv.Newest().DataRestored && s.AtLevel() >= IntegrityLevel {
		return nil // the rollback starts the services in order, and may leave one absent or stopped
	}
	if len(sv.FinishedContainers()) > 0 || s.buildHasRun(sv, sv.Newest().Build) {
		return s.wakeDependencies(sv)
	}

	restarting := s.restartsToFinish(sv)
	return append(restarting, filter(sortedKeys(sv.Spec.DependsOn), func(name string) bool {
		condition, _ := sv.Spec.DependencyOn(name)
		overlaps := condition == appspec.ConditionHealthy && s.overlapsRestart(sv, name)
		return !slices.Contains(restarting, name) && !overlaps && !s.meetsCondition(name, condition)
	})...)
}

// buildHasRun reports whether a build has been rolled out, or has a row.
func (s *State) buildHasRun(sv Service, build uint64) bool {
	return sv.BuildWasGood(build) ||
		slices.ContainsFunc(s.rows(sv.Name), func(row Container) bool { return row.Build == build })
}

// AwaitsDependency reports whether the newest build of a service must not start yet because of
// depends_on, another service's Migration, or a missing certificate.
func (s *State) AwaitsDependency(sv Service) bool {
	return len(s.unmetDependencies(sv)) > 0 || len(s.awaitedMigrations(sv)) > 0 || len(s.awaitedCertificates(sv)) > 0
}

func (s *State) meetsCondition(service, condition string) bool {
	sv, exists := s.Service(service)
	switch {
	case !exists || sv.Removing:
		return false
	case sv.Completed():
		return true
	case sv.Stopped:
		return false
	}

	newest, finished := sv.Newest(), len(sv.FinishedContainers())
	started := finished > 0
	healthy := 0
	outdated := false
	for _, row := range s.rows(service) {
		if row.Build != newest.Build {
			outdated = outdated || row.Desired == Running
			continue
		}
		started = started || row.hasStarted()
		if s.InRotation(row) && row.IsHealthy() {
			healthy++
		}
	}

	if condition == appspec.ConditionHealthy && !sv.Spec.RunOnce {
		rolledOut := !outdated && healthy+finished >= sv.Decision.Desired
		return healthy > 0 && (newest.Outcome == Good || rolledOut)
	}

	return condition == appspec.ConditionStarted && started
}

// hasStarted reports whether the row's container runs or has run.
func (c Container) hasStarted() bool {
	if c.Observed == Running || c.Proven {
		return true
	}
	return c.Observed == Stopped && !c.FailedToStart()
}

// DependencyWait says what the newest build of a service waits for, or returns "". blocked is true
// if the wait is not expected to end unless the user acts, and the reason then says how.
func (s *State) DependencyWait(sv Service) (reason string, blocked bool) {
	return s.dependencyWait(sv, map[string]bool{})
}

func (s *State) dependencyWait(sv Service, visited map[string]bool) (reason string, blocked bool) {
	visited[sv.Name] = true
	var waits []string
	for _, name := range s.unmetDependencies(sv) {
		condition, _ := sv.Spec.DependencyOn(name)
		wait := name + map[string]string{appspec.ConditionStarted: " to start", appspec.ConditionHealthy: " to be healthy", appspec.ConditionCompleted: " to complete"}[condition]
		if slices.Contains(s.restartsToFinish(sv), name) {
			wait = "the restart of " + name
		}
		if obstacle := s.dependencyObstacle(sv.Name, name, condition, visited); obstacle != "" {
			return fmt.Sprintf("waiting for %s, but %s", wait, obstacle), true
		}
		waits = append(waits, wait)
	}

	for _, m := range s.awaitedMigrations(sv) {
		wait := "the before command of " + m.Service
		if obstacle := s.migrationObstacle(m, visited); obstacle != "" {
			return fmt.Sprintf("waiting for %s, but %s", wait, obstacle), true
		}
		waits = append(waits, wait)
	}

	for _, host := range s.awaitedCertificates(sv) {
		wait := "the certificate for " + host
		if obstacle := s.CertificateObstacle(sv.Spec.Project, host); obstacle != "" {
			return fmt.Sprintf("waiting for %s, but %s", wait, obstacle), true
		}
		waits = append(waits, wait)
	}

	if len(waits) == 0 {
		return "", false
	}
	return "waiting for " + strings.Join(waits, " and for "), false
}

// dependencyObstacle returns why a dependency is not expected to meet its condition, or "".
func (s *State) dependencyObstacle(dependent, name, condition string, visited map[string]bool) string {
	sv, exists := s.Service(name)
	switch {
	case !exists || sv.Removing:
		return "it has been removed: apply it again, or remove it from depends_on"
	case sv.Stopped:
		return fmt.Sprintf("it is stopped: run 'orchctl start %s', or remove it from depends_on", name)
	case condition == appspec.ConditionCompleted && !sv.Spec.MayComplete():
		return "it no longer runs once: change the condition in depends_on"
	case sv.Newest().Outcome == Failed, sv.HasDownContainer():
		return fmt.Sprintf("it has failed: see 'orchctl logs %s', then apply a fix or run 'orchctl restart %[1]s'", name)
	case s.AwaitsDependency(sv) && s.dependencyPath(name, dependent, map[string]bool{}) != nil: // a rollback can close a cycle
		return fmt.Sprintf("it depends on %s in turn: remove one of these dependencies", dependent)
	}

	return s.indirectObstacle(sv, visited)
}

// indirectObstacle returns why an awaited service waits in vain itself, or "".
func (s *State) indirectObstacle(sv Service, visited map[string]bool) string {
	if visited[sv.Name] {
		return ""
	}

	if reason, blocked := s.dependencyWait(sv, visited); blocked {
		return sv.Name + " is " + reason
	}

	return ""
}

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
	if sv.Newest().Outcome == Failed || sv.HasDownContainer() || slices.ContainsFunc(s.rows(name), crashes) {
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

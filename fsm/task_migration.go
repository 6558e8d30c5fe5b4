package fsm

import (
	"fmt"
	"slices"
)

// A service that runs the same code as one with a before command must not start that code on the old schema. Its
// update therefore waits as it would for depends_on, until the command has succeeded.

// Migration is the before command of a revision of another service.
type Migration struct {
	Service  string `json:"service"`
	Revision uint64 `json:"revision"`
}

// migrationsOf returns the Migrations of r, which is about to become the newest revision of sv. A revision that
// only changes a waiting update, as a restart or a SetEnv does, goes on waiting.
func (s *State) migrationsOf(sv Service, r Revision) []Migration {
	good, ok := sv.withRevision(r).LastGood()
	isUpdate := ok && r.From == 0 && !s.buildHasRun(sv, r.Build)
	isOneTime := good.Spec.RunOnce || r.Spec.RunOnce || sv.IsOneTime()
	if !isUpdate || isOneTime || len(r.Spec.Before) > 0 {
		return nil
	}

	last := sv.Newest()
	if len(r.Migrations) == 0 && last.Outcome == Rolling && sameImage(last, r) {
		return last.Migrations
	}

	var migrations []Migration
	for _, m := range r.Migrations {
		other, exists := s.Service(m.Service)
		if exists && other.Name != sv.Name && other.Spec.Project == r.Spec.Project {
			m.Revision = min(m.Revision, other.Newest().Number) // a deletion may have reset its numbers
			migrations = append(migrations, m)
		}
	}
	return migrations
}

func (sv Service) withRevision(r Revision) Service {
	sv.Revisions = append(slices.Clip(sv.Revisions), r)
	return sv
}

// hasSucceeded reports whether a migration has succeeded, or a later update with the same image has none to run.
func (s *State) hasSucceeded(m Migration) bool {
	sv, _ := s.Service(m.Service)
	awaited, kept := sv.keptRevision(m.Revision)
	if !kept {
		return false
	}
	if sv.Task.Good && sv.Task.Build == awaited.TaskID() {
		return true
	}

	newest := sv.Newest()
	continuesUpdate := newest.From == 0 && sameImage(awaited, newest)
	return (newest.Number == awaited.Number || continuesUpdate) && !sv.NeedsBeforeTask()
}

// dropSucceededMigrations ends the waits for good, so that they do not depend on what a migrating service does next.
func (d *draft) dropSucceededMigrations() {
	if d.AtLevel() < SafeDefaultsLevel {
		return
	}

	hasSucceeded := func(r Revision) bool { return slices.ContainsFunc(r.Migrations, d.hasSucceeded) }
	for _, sv := range d.Services {
		if !slices.ContainsFunc(sv.Revisions, hasSucceeded) {
			continue
		}

		s, _ := d.editService(sv.Name) // it exists
		s.Revisions = slices.Clone(s.Revisions)
		for i := range s.Revisions {
			r := &s.Revisions[i]
			r.Migrations = filter(r.Migrations, func(m Migration) bool { return !d.hasSucceeded(m) })
		}
		d.Changed = d.index
	}
}

// unmetMigrations returns the migrations that keep the newest build of sv from starting. A service that waits for
// sv in turn does not count, because neither could ever start.
func (s *State) unmetMigrations(sv Service) []Migration {
	newest := sv.Newest()
	if len(newest.Migrations) == 0 || sv.Removing || s.buildHasRun(sv, newest.Build) {
		return nil
	}
	return filter(newest.Migrations, func(m Migration) bool { return !s.waitsFor(m.Service, sv.Name, map[string]bool{}) })
}

// waitsFor reports whether a chain of dependencies and migrations leads from one service to another.
func (s *State) waitsFor(from, to string, visited map[string]bool) bool {
	if from == to {
		return true
	}
	if visited[from] {
		return false
	}
	visited[from] = true

	sv, _ := s.Service(from)
	next := sortedKeys(sv.Spec.DependsOn)
	for _, m := range sv.Newest().Migrations {
		next = append(next, m.Service)
	}
	return slices.ContainsFunc(next, func(name string) bool { return s.waitsFor(name, to, visited) })
}

// awaitedMigrations is unmetMigrations for a service that should run.
func (s *State) awaitedMigrations(sv Service) []Migration {
	if sv.Stopped {
		return nil
	}
	return s.unmetMigrations(sv)
}

// FailedMigration says why a migration that the newest revision of sv waits for can no longer succeed, or returns "".
func (s *State) FailedMigration(sv Service) string {
	for _, m := range s.unmetMigrations(sv) {
		if failure := s.migrationFailure(m); failure != "" {
			return fmt.Sprintf("it waited for the before command of %s, but %s", m.Service, failure)
		}
	}
	return ""
}

// migrationFailure returns "" while the service of a migration has a before command to run.
func (s *State) migrationFailure(m Migration) string {
	sv, exists := s.Service(m.Service)
	awaited, _ := sv.keptRevision(m.Revision)
	newest := sv.Newest()

	switch {
	case !exists || sv.Removing:
		return "that service has been removed"
	case sv.NeedsBeforeTask() && sv.Task.Build == newest.TaskID() && sv.Task.Failed():
		return "that has failed"
	case sv.NeedsBeforeTask() && newest.Outcome != Failed:
		return ""
	case sv.Task.Build == awaited.TaskID() && sv.Task.Failed():
		return "that has failed"
	case awaited.Outcome == Failed, newest.Outcome == Failed:
		return "that service's update has failed"
	}
	return "that service has another version now"
}

// migrationObstacle returns why a migration is not expected to succeed unless the user acts, or "".
func (s *State) migrationObstacle(m Migration, visited map[string]bool) string {
	if failure := s.migrationFailure(m); failure != "" {
		return failure
	}

	sv, _ := s.Service(m.Service)
	if sv.Stopped {
		return fmt.Sprintf("that service is stopped: run 'orchctl start %s'", sv.Name)
	}
	return s.indirectObstacle(sv, visited)
}

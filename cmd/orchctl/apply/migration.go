package apply

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Only the file shows which services run the same code. So an apply names the migrations that each service waits
// for, and the cluster does the waiting; see fsm.Migration.

// migrationsByService is AwaitedMigrations for the services of a file.
func migrationsByService(specs []appspec.Spec, builds []compose.Build) map[string][]string {
	return AwaitedMigrations(specs, func(a, b appspec.Spec) bool { return hasSameCode(a, b, builds) })
}

// AwaitedMigrations returns, for each service without a before command, those with one that have the same code.
// It leaves out a service that waits for the first one, directly or through others.
func AwaitedMigrations(specs []appspec.Spec, sharesCode func(a, b appspec.Spec) bool) map[string][]string {
	needs := map[string][]string{}
	for _, s := range specs {
		needs[s.Name] = slices.Collect(maps.Keys(s.DependsOn))
	}

	byName := func(a, b appspec.Spec) int { return strings.Compare(a.Name, b.Name) }
	specs = slices.SortedFunc(slices.Values(specs), byName) // the result must not depend on their order

	migrations := map[string][]string{}
	for _, migrating := range specs {
		if len(migrating.Before) == 0 {
			continue
		}

		needed := map[string]bool{}
		addNeeded(needed, needs, migrating.Name)

		for _, s := range specs {
			mayWait := len(s.Before) == 0 && !s.RunOnce && !needed[s.Name]
			if mayWait && s.Project == migrating.Project && sharesCode(s, migrating) {
				migrations[s.Name] = append(migrations[s.Name], migrating.Name)
				needs[s.Name] = append(needs[s.Name], migrating.Name)
			}
		}
	}
	return migrations
}

// addNeeded adds a service, and all that it needs, to needed.
func addNeeded(needed map[string]bool, needs map[string][]string, service string) {
	if needed[service] {
		return
	}

	needed[service] = true
	for _, name := range needs[service] {
		addNeeded(needed, needs, name)
	}
}

// hasSameCode reports whether two services have the same image or build definition.
func hasSameCode(a, b appspec.Spec, builds []compose.Build) bool {
	if compose.SameImage(a.Image, b.Image) {
		return true
	}

	i := slices.IndexFunc(builds, func(build compose.Build) bool { return buildMakes(build, a.Image) })
	j := slices.IndexFunc(builds, func(build compose.Build) bool { return buildMakes(build, b.Image) })
	return i >= 0 && j >= 0 && reflect.DeepEqual(builds[i].Recipe, builds[j].Recipe)
}

// orderForApply is orderByDependencies, with each migration before the services that wait for it.
func orderForApply(specs []appspec.Spec, builds []compose.Build) ([]appspec.Spec, error) {
	return orderByNeeds(specs, migrationsByService(specs, builds))
}

// addMigrations sets After in the plans that replace containers while a before command has yet to succeed.
func addMigrations(plans []Result, specs []appspec.Spec, builds []compose.Build) {
	migrations := migrationsByService(specs, builds)
	for i := range specs {
		p := &plans[i]
		keepsContainers := len(p.Rows) > 0 && !p.startsContainer()
		mayStartBuild := p.Build != "" || (!p.Idle() && !keepsContainers)
		if p.Base == 0 || !mayStartBuild {
			continue
		}

		for _, other := range plans[:i] {
			if slices.Contains(migrations[p.Service], other.Service) && other.mayMigrate() {
				p.After = append(p.After, fsm.Migration{Service: other.Service, Revision: other.Revision})
			}
		}
	}
}

// mayMigrate reports whether the before command has yet to succeed after the plan, or after the build of a dry run.
func (r Result) mayMigrate() bool {
	if r.Before == nil {
		return false
	}
	return (r.Before.Runs || r.Before.Continues || r.Before.Failed || r.Build != "")
}

// describeOrder says what the update of a plan waits for, or returns "".
func (r Result) describeOrder() string {
	if len(r.After) == 0 {
		return ""
	}

	var names []string
	for _, m := range r.After {
		names = append(names, m.Service)
	}
	return fmt.Sprintf("keeps its version until the before command of %s has succeeded", strings.Join(names, " and of "))
}

// explainFailedMigration adds to the error of a wait which services stay as they were because a migration has failed.
func (a *applier) explainFailedMigration(plans []Result, err error) error {
	if err == nil {
		return nil
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	hasFailed := func(m fsm.Migration) bool {
		history, _ := a.client.History(ctx, m.Service) // the error is complete without it
		return slices.ContainsFunc(history, func(r api.RevisionInfo) bool {
			return r.Revision == m.Revision && r.BeforeFailed
		})
	}

	for _, p := range plans {
		if i := slices.IndexFunc(p.After, hasFailed); i >= 0 && p.Applied {
			err = fmt.Errorf("%w\nservice %s keeps its old version, because the before command of %s has failed",
				err, p.Service, p.After[i].Service)
		}
	}
	return err
}

package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/apply"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// planMigrations notes in each step the command that it makes due. A restore takes no checkpoint, and the data may
// have been rolled back from that very command. So where a project has data, the service must be stopped. A restore
// that would have to stop it is refused, because that would be an outage.
//
// saved has the services as the snapshot has them, and restored as they will be applied.
func planMigrations(ctx context.Context, c *api.Client, saved, restored, cluster *fsm.State, plan []restoreStep) error {
	pending := map[string]bool{}
	for i := range plan {
		step := &plan[i]
		s, _ := restored.Service(step.Service)
		migrates, err := stepMigrates(ctx, c, cluster, s, *step)
		if err != nil {
			return fmt.Errorf("service %s: %w", s.Name, err)
		}
		if !migrates {
			continue
		}

		step.Runs = describeMigration(s)
		if mayHaveData(saved, cluster, s) {
			pending[s.Name] = true
			step.hold(saved)
		}
	}

	holdWorkers(saved, cluster, plan, pending)
	return checkNoneRuns(cluster, plan)
}

// hold restores a service stopped, if it ran in the snapshot. Otherwise it is stopped anyway.
func (p *restoreStep) hold(saved *fsm.State) {
	original, _ := saved.Service(p.Service)
	neverRan := p.LeftOut != nil && p.LeftOut.Awaits != ""
	if !original.Stopped && !neverRan {
		p.Stopped, p.held = true, true
	}
}

// holdWorkers holds each service that would start the code of a pending migration on the schema that it has yet to
// change. pending has the services that stay stopped with a migration ahead of them.
func holdWorkers(saved, cluster *fsm.State, plan []restoreStep, pending map[string]bool) {
	var specs []appspec.Spec
	fingerprints := map[string]string{}
	for _, step := range plan {
		s, _ := saved.Service(step.Service)
		specs = append(specs, s.Spec)
		fingerprints[s.Name] = s.Newest().Fingerprint
	}

	migrations := apply.AwaitedMigrations(specs, func(a, b appspec.Spec) bool {
		isSameBuild := fingerprints[a.Name] != "" && fingerprints[a.Name] == fingerprints[b.Name]
		return isSameBuild || compose.SameImage(a.Image, b.Image)
	})

	for i := range plan {
		step := &plan[i]
		old, _ := cluster.Service(step.Service)
		keepsImage := old.Spec.Image == step.Image && step.image.digest == ""
		if keepsImage && isRunning(cluster, step.Service) {
			continue
		}

		step.After = slices.DeleteFunc(migrations[step.Service], func(name string) bool { return !pending[name] })
		if len(step.After) > 0 {
			step.hold(saved)
		}
	}
}

func isRunning(cluster *fsm.State, service string) bool {
	s, exists := cluster.Service(service)
	return exists && !s.Removing && !s.Stopped
}

// checkNoneRuns refuses a plan that would have to stop a running service in order to hold it.
func checkNoneRuns(cluster *fsm.State, plan []restoreStep) error {
	held := heldSteps(plan)
	var running []string
	for _, step := range held {
		if isRunning(cluster, step.Service) {
			running = append(running, step.Service)
		}
	}

	if len(running) == 0 {
		return nil
	}
	return fmt.Errorf("nothing was done, because these would run on the current data, without a checkpoint: %s\n"+
		"first return their project with 'orchctl rollback', which runs no migration, or apply its file. "+
		"To run them all the same: 'orchctl stop %s', repeat the restore, and %s",
		describeHeld(held), strings.Join(running, " "), startCommands(held))
}

// stepMigrates reports whether s has a before command or a one-time run ahead of it after a step. One that a running
// service already awaits does not count.
func stepMigrates(ctx context.Context, c *api.Client, to *fsm.State, s fsm.Service, step restoreStep) (bool, error) {
	old, exists := to.Service(s.Name)
	hasMigration := len(s.Spec.Before) > 0 || s.IsOneTime()
	if !exists || old.Removing {
		return hasMigration, nil
	}

	mayMigrate := hasMigration || old.IsOneTime()
	if !mayMigrate || (step.Do == "nothing" && !step.Stopped) {
		return false, nil
	}
	if step.image.rollBackTo != 0 {
		return migratesAfterRollback(to, s, step.image.rollBackTo)
	}

	p, err := c.Plan(ctx, s.Spec, step.applyOptions(s))
	return p.Migrates && (step.Stopped || !p.Idle()), err
}

// migratesAfterRollback is stepMigrates for a step that begins with a rollback, for which a node has no plan.
func migratesAfterRollback(v *fsm.State, s fsm.Service, revision uint64) (bool, error) {
	old, _ := v.Service(s.Name)
	for _, command := range []fsm.Command{
		fsm.RollBack{Service: s.Name, Left: old.Newest().Number, To: revision},
		fsm.PutService{Spec: s.Spec, Shadowed: true},
	} {
		var err error
		if v, _, err = fsm.Apply(v, v.Applied+1, v.Term, v.Stamp, command); err != nil {
			return false, err
		}
	}

	after, _ := v.Service(s.Name)
	return after.NeedsBeforeTask() || (after.IsOneTime() && len(after.FinishedContainers()) == 0), nil
}

// mayHaveData reports whether a service of a snapshot may find data in the cluster. A project that has run here needs
// no volume for that: its database may be elsewhere.
func mayHaveData(saved, cluster *fsm.State, s fsm.Service) bool {
	project := s.Spec.Project
	if project == "" { // the snapshot's services without a project count as one, which has run in its own cluster
		isRelated := func(other fsm.Service) bool { return other.Spec.Project == "" && isInCluster(cluster, other) }
		return saved.ClusterID == cluster.ClusterID || slices.ContainsFunc(saved.Services, isRelated)
	}

	hasRun := len(cluster.ProjectServices(project)) > 0 || cluster.History(project).Latest().Number != 0
	isOfProject := func(r fsm.VolumeRecord) bool { return r.Project == project && hasData(r) }
	return hasRun || isInCluster(cluster, s) || slices.ContainsFunc(cluster.Volumes, isOfProject)
}

// isInCluster reports whether the cluster has a service of a snapshot, or data in one of its volumes.
func isInCluster(cluster *fsm.State, s fsm.Service) bool {
	if _, exists := cluster.Service(s.Name); exists {
		return true
	}

	return slices.ContainsFunc(cluster.Volumes, func(r fsm.VolumeRecord) bool {
		_, isMounted := s.Spec.Volume(r.Name())
		return isMounted && hasData(r)
	})
}

func hasData(r fsm.VolumeRecord) bool { return r.State != fsm.VolumeNew && r.Node != "" }

// describeMigration returns a text such as "before: shop migrate".
func describeMigration(s fsm.Service) string {
	var parts []string
	if len(s.Spec.Before) > 0 {
		parts = append(parts, "before: "+strings.Join(s.Spec.Before, " "))
	}
	if s.IsOneTime() || len(parts) == 0 {
		command := slices.Concat(s.Spec.Entrypoint, s.Spec.Command)
		if len(command) == 0 {
			command = []string{"the command of", s.Spec.Image}
		}
		parts = append(parts, "runs once: "+strings.Join(command, " "))
	}
	return cli.OneLine(strings.Join(parts, "; "))
}

func heldSteps(plan []restoreStep) []restoreStep {
	return slices.DeleteFunc(slices.Clone(plan), func(step restoreStep) bool { return !step.held })
}

// describeHeld lists the services of steps, each with its command or with the migrations that it needs.
func describeHeld(steps []restoreStep) string {
	var described []string
	for _, step := range steps {
		reason := cmp.Or(step.Runs, "needs the migration of "+strings.Join(step.After, " and of "))
		described = append(described, fmt.Sprintf("%s (%s)", step.Service, reason))
	}
	return strings.Join(described, ", ")
}

// startCommands returns the commands that start the services of steps, with the migrations first.
func startCommands(steps []restoreStep) string {
	var migrating, workers []string
	for _, step := range steps {
		if len(step.After) == 0 {
			migrating = append(migrating, step.Service)
		} else {
			migrating = append(migrating, step.After...)
			workers = append(workers, step.Service)
		}
	}

	slices.Sort(migrating)
	text := fmt.Sprintf("'orchctl start %s'", strings.Join(slices.Compact(migrating), " "))
	if len(workers) > 0 {
		text += fmt.Sprintf(", followed by 'orchctl start %s'", strings.Join(workers, " "))
	}
	return text
}

// heldMigrationsError names the services that ran in the snapshot, and stay stopped with a migration ahead of them.
func heldMigrationsError(plan []restoreStep) error {
	held := heldSteps(plan)
	if len(held) == 0 {
		return nil
	}
	return fmt.Errorf("still stopped: %s\nthese commands would run on the current data, without a checkpoint: "+
		"back the data up, and then run %s", describeHeld(held), startCommands(held))
}

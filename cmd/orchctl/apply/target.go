package apply

import (
	"fmt"
	"slices"

	"orch/cmd/orchctl/apply/docker"
	"orch/cmd/orchctl/cli/selection"
	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// target is where an apply takes effect: in the file's projects, in a preview, first in a rehearsal, or in place of
// Compose. The others embed projectTarget, and replace the steps in which they differ.
// The methods are in the order of their use.
type target interface {
	// lockNames returns the locks that the apply holds.
	lockNames(in compose.Input) ([]string, error)
	// adapt changes or refuses a file that has been parsed.
	adapt(file *specFile) error
	// isDisposable reports whether names and data are of no lasting interest, and so need no advice or checkpoint.
	isDisposable() bool
	// beforeBuild gets the first plans, and may replace them.
	beforeBuild(specs []appspec.Spec, plans []Result) ([]Result, error)
	// builtName returns the name under which the image of a spec is built on this machine.
	builtName(spec appspec.Spec) string
	// push uploads a local image as the image of a spec.
	push(local string, spec appspec.Spec) (docker.PushResult, error)
	afterBuild() error
	// fillVolumes gives new volumes their data.
	fillVolumes(c change) error
	// deploy carries out the plans, from the confirmation to the end of the wait.
	deploy(c change) error
}

// change is what an apply has planned.
type change struct {
	file    specFile
	specs   []appspec.Spec
	plans   []Result // those of specs, and then those of --prune
	imports []compose.LocalDirectory
}

func (a *applier) target() target {
	if a.otherTarget != nil {
		return a.otherTarget
	}
	return projectTarget{a}
}

// projectTarget is the target of a plain apply.
type projectTarget struct{ *applier }

func (t projectTarget) lockNames(in compose.Input) ([]string, error) { return t.projectsToLock(in) }

func (t projectTarget) adapt(file *specFile) error {
	for _, project := range t.projects.list {
		if project.PreviewOf != "" && slices.Contains(projectsOf(file.specs), project.Name) {
			if project.OpenedBackup {
				return fmt.Errorf("project %s is an opened backup, which cannot be updated", project.Name)
			}
			if project.Rehearsal {
				return fmt.Errorf("project %s is a rehearsal, which cannot be updated: start another with "+
					"'orchctl apply --rehearse -p %s'", project.Name, project.PreviewOf)
			}
			return fmt.Errorf("project %s is a preview: update it with '%s'", project.Name,
				selection.PreviewCommandLine("up", project))
		}
	}
	return nil
}

func (projectTarget) isDisposable() bool { return false }

func (projectTarget) beforeBuild(_ []appspec.Spec, plans []Result) ([]Result, error) {
	return plans, nil
}

func (t projectTarget) builtName(spec appspec.Spec) string { return t.localImage(spec) }

func (projectTarget) afterBuild() error { return nil }

func (t projectTarget) fillVolumes(c change) error { return t.importDirectories(c.imports, c.specs) }

func (t projectTarget) deploy(c change) error {
	if err := t.confirm(c.plans); err != nil || t.dry {
		return t.printOutcome(c.plans, err)
	}
	return t.deployConfirmed(c, func() {})
}

// deployConfirmed calls applied between the last change and the wait.
func (a *applier) deployConfirmed(c change, applied func()) error {
	if err := a.takeCheckpoints(c.specs); err != nil {
		return a.printOutcome(c.plans, err)
	}

	hadDeadline, err := a.renewDeadline(c)
	if err != nil {
		return a.printOutcome(c.plans, err)
	}

	a.deploying = true
	err = a.printOutcome(c.plans, a.explainPartialApply(c.plans, a.apply(c)))
	applied()

	if hadDeadline && !a.atomic {
		a.noteDeadline(c.specs[0].Project)
	}
	if err == nil && a.waits() {
		err = a.explainFailedMigration(c.plans, a.wait(c.specs, c.plans))
	}
	if err != nil {
		return a.handleFailure(c.specs, c.plans, err)
	}

	if a.atomic {
		if err := a.clearDeadline(c); err != nil {
			return err
		}
	}
	return a.waitForRequests()
}

package apply

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/selection"
	"orch/fsm"
	"orch/fsm/appspec"
)

// projectState is what one apply knows about projects.
type projectState struct {
	list []api.ProjectInfo // those that the user can see
	// level is the cluster's state level.
	level int
	// recorded is set if the cluster keeps records of projects.
	recorded bool
	// isolated comes from the owners, which unlike the list include a change through another node.
	isolated []string
	// toIsolate are the new projects that the user wants isolated, until createProjects has run.
	toIsolate []string
	// adoptedFrom are the projects whose services or volumes the file takes over.
	adoptedFrom []string
	// originals are the original names that defineNames records, by project.
	originals map[string][]fsm.OriginalName
}

func (p projectState) userIsScoped() bool { return len(p.list) > 0 && p.list[0].Scoped }

// connect connects to the cluster and reads its projects, unless that has been done.
func (a *applier) connect() (err error) {
	if a.client != nil {
		return nil
	}
	if a.client, err = a.Connect(a.ctx); err != nil {
		return err
	}
	return a.readProjects()
}

func (a *applier) readProjects() (err error) {
	ctx, cancel := a.requestContext()
	defer cancel()
	a.projects.list, err = a.client.Projects(ctx)
	return err
}

// scopedProject returns a scoped user's only project, which stands in for -p, or "".
func (a *applier) scopedProject() string {
	if a.projectChosen {
		return ""
	}
	return selection.OnlyProject(a.projects.list)
}

func (a *applier) isIsolated(project string) bool {
	return slices.Contains(a.projects.toIsolate, project) || slices.Contains(a.projects.isolated, project)
}

// readOwners returns the owners of names as they will be after createProjects.
func (a *applier) readOwners(ctx context.Context) (api.Owners, error) {
	owners, err := a.client.Owners(ctx)
	for _, project := range a.projects.toIsolate {
		if owners.Isolated == nil {
			owners.Isolated = map[string][]string{}
		}
		owners.Isolated[project] = nil
	}
	return owners, err
}

func projectsOf(specs []appspec.Spec) (projects []string) {
	for _, spec := range specs {
		if spec.Project != "" && !slices.Contains(projects, spec.Project) {
			projects = append(projects, spec.Project)
		}
	}
	return projects
}

// readOnlyProjectsOf makes the node leave the services of the other projects out of its lists.
func (a *applier) readOnlyProjectsOf(specs []appspec.Spec, more ...string) {
	projects := append(projectsOf(specs), more...)
	if slices.ContainsFunc(specs, func(s appspec.Spec) bool { return s.Project == "" }) {
		projects = append(projects, "")
	}
	a.ctx = api.WithProjects(a.ctx, projects)
}

// offerIsolation asks whether to isolate each new project, if the cluster already has another.
func (a *applier) offerIsolation(file specFile) error {
	ctx, cancel := a.requestContext()
	defer cancel()

	owners, err := a.client.Owners(ctx)
	a.projects.level = owners.Level
	a.projects.recorded, a.projects.isolated = owners.Level >= fsm.ProjectLevel, slices.Collect(maps.Keys(owners.Isolated))
	if err != nil {
		return err
	}

	seesOtherProjects := len(a.projects.list) > 0 && !a.projects.userIsScoped()
	if !a.projects.recorded || a.clash.adopt || !seesOtherProjects {
		return nil
	}

	for _, project := range projectsOf(file.specs) {
		// Isolating it would copy the services that only get a project, without their data.
		isRunning := slices.ContainsFunc(file.specs, func(s appspec.Spec) bool {
			owner, exists := owners.Services[s.Name]
			return s.Project == project && exists && owner == "" && file.mayAddProject(s)
		})

		exists := slices.ContainsFunc(a.projects.list, func(p api.ProjectInfo) bool { return p.Name == project })
		switch {
		case a.target().isDisposable() || a.isIsolated(project) || exists:
		case isRunning || !a.canPrompt():
			cli.PrintLine(a.Stderr, "project %s is new and open, so it can call other open projects, and they can call it; "+
				"to isolate it, run 'orchctl project create %[1]s' first, or 'orchctl project isolate %[1]s' later",
				project)
		default:
			if err := a.promptForIsolation(project); err != nil {
				return err
			}
		}
	}

	return nil
}

func (a *applier) promptForIsolation(project string) error {
	defer a.pauseRenewals()()
	fmt.Fprintf(a.Stderr, `Project %s is new, and the cluster has other projects. An isolated project gets its own services and volumes,
called %s, and neither calls other projects nor is called by them. If this is a renamed project, answer no.
Isolate project %[1]s? [Y/n] `, project, fsm.SeparatedName(project, "NAME", 0))
	line, err := bufio.NewReader(a.promptInput()).ReadString('\n')
	switch answer := strings.ToLower(strings.TrimSpace(line)); {
	case err != nil || !slices.Contains([]string{"", "y", "yes", "n", "no"}, answer):
		return errors.New("nothing was done")
	case !strings.HasPrefix(answer, "n"):
		a.projects.toIsolate = append(a.projects.toIsolate, project)
	}
	return nil
}

// createProjects creates the projects that the user wants isolated. That is put off until the
// confirmation, unless an image is pushed, which needs its project.
func (a *applier) createProjects() error {
	ctx, cancel := a.requestContext()
	defer cancel()
	for _, project := range a.projects.toIsolate {
		if err := a.client.CreateProject(ctx, api.NewProject{Name: project}); err != nil {
			return fmt.Errorf("create project %s: %w", project, err)
		}
		a.projects.isolated = append(a.projects.isolated, project)
		fmt.Fprintf(a.Stderr, "created the isolated project %s\n", project)
	}
	a.projects.toIsolate = nil
	return nil
}

// defineNames tells the cluster which names the file defines, so that none of them leads to another
// project while its service does not run, and which volumes 'down --volumes' may delete.
func (a *applier) defineNames(file specFile, specs []appspec.Spec) error {
	if !a.projects.recorded {
		return nil
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	for _, project := range projectsOf(specs) {
		names := slices.Clone(file.skippedNames[project])
		for _, spec := range slices.Concat(specs, file.unselected) {
			if spec.Project == project {
				names = append(names, spec.OwnNames()...)
			}
		}

		fits := min(len(names), fsm.MaxProjectNames) // a service that is applied defines its names anyway
		p, err := a.client.DefineNames(ctx, project, api.ProjectNames{Names: names[:fits], Complete: a.prune && fits == len(names),
			Deletable: a.deletableVolumes(file, specs, project)})
		if err != nil {
			return fmt.Errorf("record the names of project %s: %w", project, err)
		}
		if err := a.recordOriginalNames(ctx, project); err != nil {
			return fmt.Errorf("record the original names of project %s: %w", project, err)
		}
		if len(p.OutsideNames) > 0 {
			fmt.Fprintf(a.Stderr, "warning: in project %s, these names of its file still lead to another project, as they did before the upgrade: %s; 'orchctl project isolate %[1]s' ends that\n",
				project, strings.Join(p.OutsideNames, ", "))
		}
	}

	return nil
}

// deletableVolumes says of each volume that the file knows whether it may be deleted with the project.
// An orch spec cannot mark a volume as external, so only one that it gives the project's prefix counts.
func (a *applier) deletableVolumes(file specFile, specs []appspec.Spec, project string) map[string]bool {
	deletable := map[string]bool{}
	for _, spec := range specs {
		if spec.Project != project {
			continue
		}
		for _, v := range spec.Volumes {
			if spec.Source.Marks.ForRun && a.projects.hasVolume(v.Name) {
				continue // run may not have read the file that makes it external
			}

			hasProjectPrefix := slices.Contains(a.ownVolumes, v.Name) && hasValue(spec.Separated.Volumes, v.Name)
			if spec.Source.Compose || hasProjectPrefix {
				deletable[v.Name] = !slices.ContainsFunc(file.binds.Volumes, func(name string) bool { return cmp.Or(spec.Separated.Volumes[name], name) == v.Name })
			}
		}
	}
	for _, name := range file.externalVolumes {
		deletable[name] = false
	}
	return deletable
}

// checkSharedUses leaves out of the plans what is adopted rather than shared. It also applies the
// rule of isolated projects to those that the cluster does not have yet.
func (a *applier) checkSharedUses(specs []appspec.Spec, plans []Result) error {
	for i, spec := range specs {
		p := &plans[i]
		p.SharedUses = slices.DeleteFunc(p.SharedUses, func(u fsm.SharedUse) bool { return slices.Contains(a.projects.adoptedFrom, u.Project) })
		if len(p.SharedUses) > 0 && !a.share && slices.Contains(a.projects.toIsolate, spec.Project) {
			return fmt.Errorf("service %s: %s, and isolated projects share nothing by accident: use another, or allow it with 'orchctl apply --share'",
				spec.Name, p.SharedUses[0])
		}
	}
	return nil
}

package apply

import (
	"cmp"
	"context"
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
	// toIsolate are the new projects that will be isolated, until createProjects has run.
	toIsolate []string
	// staysOpen are the projects that are open if they are new.
	staysOpen []string
	// firstApplied are the isolated projects that get their first service beside those of others.
	firstApplied []string
	// isolationGap is api.Owners.IsolationGap.
	isolationGap string
	// adopted are the isolated projects that this apply has renamed. A dry run has their formerNames instead.
	adopted     []string
	formerNames map[string]string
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
		owners.PlainNames = append(owners.PlainNames, project)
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

// chooseProjectKinds decides which of a file's projects are created as isolated ones.
func (a *applier) chooseProjectKinds(file specFile) error {
	ctx, cancel := a.requestContext()
	defer cancel()

	owners, err := a.client.Owners(ctx)
	if err == nil {
		err = a.readProjects() // the node has now caught up with a project that was created through another
	}
	if err != nil {
		return err
	}

	p := &a.projects
	p.level, p.isolationGap = owners.Level, owners.IsolationGap
	p.recorded, p.isolated = owners.Level >= fsm.ProjectLevel, slices.Collect(maps.Keys(owners.Isolated))
	p.toIsolate, p.firstApplied = nil, nil
	if slices.ContainsFunc(file.specs, isReplicatedPostgres) {
		p.staysOpen = append(p.staysOpen, postgresProject)
	}

	for _, project := range projectsOf(file.specs) {
		if a.becomesIsolated(file, project, owners) {
			p.toIsolate = append(p.toIsolate, project)
		} else if p.isNew(project) && len(p.list) > 0 && p.recorded && a.createsProjects() {
			a.noteOpenProject(project)
		}

		isFirst := !hasValue(owners.Services, project) && len(owners.Services) > 0
		isUnasked := slices.Contains(p.toIsolate, project) || slices.Contains(owners.PlainNames, project)
		if isFirst && isUnasked {
			p.firstApplied = append(p.firstApplied, project)
		}
	}

	return nil
}

// postgresProject is that of 'orchctl postgres'. It is open, because other projects resolve its alias.
const postgresProject = "postgres"

// isReplicatedPostgres recognizes its specs in a file, as from 'orchctl get' or the script of an earlier release.
func isReplicatedPostgres(spec appspec.Spec) bool {
	return spec.Project == postgresProject && !spec.Source.Compose && (spec.Name == "db" || spec.Name == "etcd")
}

func (p projectState) isNew(project string) bool {
	return !slices.ContainsFunc(p.list, func(info api.ProjectInfo) bool { return info.Name == project })
}

// createsProjects reports whether the apply adds the projects of its file. A preview has been added for it.
func (a *applier) createsProjects() bool {
	return !a.target().isDisposable() && !a.projects.userIsScoped()
}

// becomesIsolated reports whether a project is new, and is created as an isolated one.
func (a *applier) becomesIsolated(file specFile, project string, owners api.Owners) bool {
	if !a.projects.isNew(project) || slices.Contains(a.projects.staysOpen, project) {
		return false
	}
	return a.createsProjects() && owners.Level >= fsm.SafeDefaultsLevel && !file.namesRunningService(project, owners)
}

// namesRunningService reports whether the file only adds a project to a service that runs without one. Its callers
// rely on it being open.
func (f specFile) namesRunningService(project string, owners api.Owners) bool {
	return slices.ContainsFunc(f.specs, func(s appspec.Spec) bool {
		owner, exists := owners.Services[s.Name]
		return s.Project == project && exists && owner == "" && f.mayAddProject(s)
	})
}

func (a *applier) noteOpenProject(project string) {
	if slices.Contains(a.projects.staysOpen, project) {
		return
	}

	first := ""
	if a.projects.level < fsm.SafeDefaultsLevel {
		first = "'orchctl upgrade --finish' first, or "
	}
	cli.PrintLine(a.Stderr, "project %s is new and open, so it can call other open projects, and they can call it; "+
		"to isolate it, run %s'orchctl project isolate %[1]s' later", project, first)
}

// noteIsolation adds a line to the plan of a first apply, if there is anything to be isolated from.
func (a *applier) noteIsolation() {
	for _, project := range a.projects.firstApplied {
		note := fmt.Sprintf("project %s is isolated: calls from and to other projects need shared_with", project)
		if a.projects.isolationGap != "" {
			note += "; but " + a.projects.isolationGap
		}
		cli.PrintLine(a.Stdout, "note: %s", note)
	}
}

// createProjects creates the new isolated projects. That is put off until the confirmation, unless an image is pushed,
// which needs its project.
func (a *applier) createProjects() error {
	ctx, cancel := a.requestContext()
	defer cancel()
	for _, project := range a.projects.toIsolate {
		p, err := a.client.DefineNames(ctx, project, api.ProjectNames{IsolateNew: true})
		if err != nil {
			return fmt.Errorf("create project %s: %w", project, err)
		}
		if !p.Isolated {
			return fmt.Errorf("another command has just created project %s as an open one: apply again", project)
		}
		a.projects.isolated = append(a.projects.isolated, project)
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
	if err := a.createProjects(); err != nil {
		return err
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

// checkSharedUses leaves out of the plans what is adopted rather than shared. It also refuses what the projects of one
// file would begin to share, which no single plan shows.
func (a *applier) checkSharedUses(specs []appspec.Spec, plans []Result) error {
	for i, spec := range specs {
		p := &plans[i]
		p.SharedUses = slices.DeleteFunc(p.SharedUses, func(u fsm.SharedUse) bool { return slices.Contains(a.projects.adoptedFrom, u.Project) })

		for j, earlier := range specs[:i] {
			bothNew := p.Base == 0 && plans[j].Base == 0
			if a.share || !bothNew || earlier.Project == spec.Project {
				continue
			}
			if shared := a.sharedInFile(earlier, spec); shared != "" {
				return fmt.Errorf("services %s and %s are in different projects, and both use %s: "+
					"use another, or allow it with 'orchctl apply --share'", earlier.Name, spec.Name, shared)
			}
		}
	}
	return nil
}

// sharedInFile describes a volume or host path that services of two projects may share only with --share.
func (a *applier) sharedInFile(one, other appspec.Spec) string {
	for _, m := range one.Mounts {
		if a.projects.level >= fsm.SafeDefaultsLevel && slices.ContainsFunc(other.Mounts, m.SharesWrites) {
			return "host path " + m.Source
		}
	}

	isolated := a.isIsolated(one.Project) || a.isIsolated(other.Project)
	for _, v := range one.Volumes {
		if _, mounts := other.Volume(v.Name); mounts && isolated {
			return "volume " + v.Name
		}
	}
	return ""
}

package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/fsm"
	"orch/fsm/appspec"
)

// adoption is what --adopt means for a project that is isolated, or would be. Either way, the application keeps its
// kind of project.
type adoption struct {
	project string
	// isolatedFormer is the isolated project that gets the new name. Without one, the project is new, and becomes
	// an open one that takes services and volumes from other open ones.
	isolatedFormer string
}

// errProjectAdopted means that the file has to be converted again, because its project has changed.
var errProjectAdopted = errors.New("the project was adopted")

// planAdoption adds to r.adoptions, or returns why an isolated project cannot adopt.
func (r *nameResolver) planAdoption(project string) error {
	if !r.mayKeepNames(project) {
		return fmt.Errorf("project %s is isolated, so it cannot adopt services or volumes: apply without --adopt", project)
	}

	formers := r.withSameServices(r.formerProjects(project), project)
	isolated := slices.IndexFunc(formers, r.isIsolated)
	switch {
	case len(formers) == 0:
		return nil
	case isolated < 0 && slices.Contains(r.file.newProjects, project):
		r.adoptions = append(r.adoptions, adoption{project: project})
		return nil
	case isolated < 0:
		return fmt.Errorf("project %s exists and is isolated, so it cannot adopt from %s, which is open: "+
			"remove it with 'orchctl project rm %[1]s' first, or use --separate",
			project, nameClash{owners: formers}.ownerText())
	case len(formers) > 1:
		return fmt.Errorf("the file may be that of %s: apply it with -p and the name of the right one",
			nameClash{owners: formers}.ownerText())
	}

	r.adoptions = append(r.adoptions, adoption{project: project, isolatedFormer: formers[0]})
	return nil
}

// withSameServices returns the only one of formers that has exactly the services of a project's file, or else all.
func (r *nameResolver) withSameServices(formers []string, project string) []string {
	inFile := 0
	common := map[string]int{}
	for _, spec := range r.file.specs {
		if spec.Project != project {
			continue
		}
		inFile++
		for _, owner := range r.namesakesOf(kindService, spec.Name, project) {
			common[owner]++
		}
	}

	running := map[string]int{}
	for _, owner := range r.owners.Services {
		running[owner]++
	}

	same := slices.DeleteFunc(slices.Clone(formers), func(p string) bool {
		return common[p] != inFile || running[p] != inFile
	})
	if len(same) == 1 && r.isIsolated(same[0]) {
		return same
	}
	return formers
}

// adoptProjects carries out the adoptions, and returns errProjectAdopted if there were any.
func (a *applier) adoptProjects(adoptions []adoption) error {
	for _, planned := range adoptions {
		if planned.isolatedFormer == "" {
			a.projects.staysOpen = append(a.projects.staysOpen, planned.project)
		} else if err := a.adoptIsolated(planned.project, planned.isolatedFormer); err != nil {
			return err
		}
	}

	if len(adoptions) == 0 {
		return nil
	}
	return errProjectAdopted
}

// adoptIsolated renames a project. It is a step of its own, because all plans and images depend on the project.
func (a *applier) adoptIsolated(project, former string) error {
	adopt := func(dryRun bool) error {
		ctx, cancel := a.requestContext()
		defer cancel()
		return a.client.AdoptProject(ctx, project, former, dryRun)
	}

	const onlyCheck = true
	if err := adopt(onlyCheck); err != nil {
		return err
	}
	if a.rehearseOnly || a.rehearseFirst {
		return fmt.Errorf("a rehearsal adopts no project: rehearse with '-p %s'", former)
	}

	a.clash.adopt = false
	cli.PrintLine(a.Stderr, "adopting project %s: it is called %s from now on, with all its services, volumes and "+
		"settings, and its containers are replaced in a rolling update", former, project)
	if a.dry {
		if a.projects.formerNames == nil {
			a.projects.formerNames = map[string]string{}
		}
		a.projects.formerNames[project] = former
		return nil
	}

	if err := a.askToConfirm(fmt.Sprintf("Rename project %s to %s?", former, project)); err != nil {
		return err
	}
	if err := a.confirmLocks(); err != nil {
		return err
	}
	if err := adopt(!onlyCheck); err != nil {
		return err
	}

	a.projects.adopted = append(a.projects.adopted, project)
	return a.readProjects()
}

// useFormerNames lets a dry run plan for the projects that it has not adopted.
func (p projectState) useFormerNames(specs []appspec.Spec) {
	for i, spec := range specs {
		if former, isAdopted := p.formerNames[spec.Project]; isAdopted {
			specs[i].Project = former
		}
	}
}

// waitForAdoptedContainers returns when the containers of the adopted projects are on their new networks.
func (a *applier) waitForAdoptedContainers() error {
	if len(a.projects.adopted) == 0 || !a.waits() {
		return nil
	}

	type progress struct {
		projects []api.ProjectInfo
		rows     []api.Row
	}
	fetch := func(c *api.Client, ctx context.Context) (p progress, err error) {
		if p.projects, err = c.Projects(ctx); err == nil {
			p.rows, err = c.PS(ctx)
		}
		return p, err
	}

	return await.Poll(a.ctx, a.Session, a.client, a.waitLimit, fetch, func(p progress) (string, error) {
		var moving []string
		for _, project := range a.projects.adopted {
			for _, s := range (projectState{list: p.projects}).find(project).Services {
				isStarting := func(row api.Row) bool {
					return row.Service == s.Name && (row.Phase == fsm.Pending || row.Phase == fsm.Starting)
				}
				if s.Unmoved > 0 || slices.ContainsFunc(p.rows, isStarting) {
					moving = append(moving, s.Name)
				}
			}
		}
		if len(moving) == 0 {
			return "", nil
		}
		return "the containers of " + strings.Join(moving, ", ") + " to move to their project's network", nil
	})
}

package apply

import (
	"fmt"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// StoreForRun gives the cluster what a one-off container of an undeployed Compose service needs: its spec, image
// and files. It starts nothing and changes no other service; see fsm.Service.IsOnlyForRun. It returns the
// service's name in the cluster.
func StoreForRun(cmd *cobra.Command, session cli.Session, service string) (name string, err error) {
	session.Stdout, session.Output = session.Stderr, "table" // standard output belongs to the command

	flags := applyFlags{settings: settings{lockTimeout: defaultLockTimeout}}
	a, input, err := flags.newApplier(cmd, &session)
	if err != nil {
		return "", err
	}
	defer a.disconnect()

	input.Services, input.ForRun = []string{service}, true
	unlock, err := a.lock(input)
	if err == nil {
		name, err = a.storeForRun(input)
	}
	if err = unlock(err); err != nil {
		return "", fmt.Errorf("service %s is not deployed, and cannot be prepared as 'orchctl apply %[1]s' would:\n%w",
			service, err)
	}
	return name, nil
}

func (a *applier) storeForRun(input compose.Input) (string, error) {
	file, selected, err := a.convert(input)
	if err != nil {
		return "", err
	}

	spec := selected[slices.IndexFunc(selected, func(s appspec.Spec) bool { return a.isNamed(s.Name) })]
	if a.projects.isDeployed(spec.Name) { // by another apply, or in another of the file's projects
		return spec.Name, nil
	}
	if a.projects.level < fsm.SafeDefaultsLevel {
		return "", fmt.Errorf("%w: run 'orchctl upgrade --finish' first", fsm.ErrLevel)
	}

	cli.PrintLine(a.Stderr, "service %s is not deployed, so it runs as defined in %s",
		spec.NameInFile(), fileNames(input.Files))
	a.printReport(warningsOnly)
	a.warnOfUndeployedDependencies(spec)
	specs := []appspec.Spec{specForRun(spec, slices.Concat(selected, file.unselected))}

	c, err := a.planForRun(file, specs)
	if err != nil {
		return "", err
	}

	a.printDataWarnings()
	return spec.Name, a.putForRun(c)
}

// planForRun has those checks of an apply that concern a service without containers. The VOLUMEs of its image get
// no volumes, because Compose deletes them with a one-off container too.
func (a *applier) planForRun(file specFile, specs []appspec.Spec) (change, error) {
	if err := a.checkHostPaths(file.binds.HostPaths, specs); err != nil {
		return change{}, err
	}
	if err := a.checkEarlierVolumes(file.binds.Copies, specs); err != nil {
		return change{}, err
	}

	builds, err := a.chooseBuilds(file.builds, specs)
	if err != nil {
		return change{}, err
	}
	file.builds = renameForRun(builds, &specs[0])

	draft, err := a.build(file, specs)
	if err != nil {
		return change{}, err
	}

	imports, err := a.checkData(file, specs, draft.plans)
	return change{file, specs, draft.plans, imports}, err
}

// renameForRun gives the image that is built for a spec a name of its own, and returns the builds for that. A push
// under the file's name would decide what the next 'apply --no-build' deploys, even after a rollback.
func renameForRun(builds imageBuilds, spec *appspec.Spec) imageBuilds {
	i := slices.IndexFunc(builds, func(b compose.Build) bool { return buildMakes(b, spec.Image) })
	if i < 0 {
		return builds
	}

	spec.Image = compose.ProjectImageName(spec.Project+"-run", spec.Image)
	builds[i].Image = spec.Image
	builds[i].Tags = nil
	builds[i].Optional = false // no registry has the new name
	return builds
}

func (a *applier) putForRun(c change) error {
	if err := a.confirmLocks(); err != nil {
		return err
	}
	if err := uploadBundles(a.ctx, a.client, c.file.binds.Bundles, c.specs); err != nil {
		return err
	}
	if err := a.defineNames(c.file, c.specs); err != nil {
		return err
	}
	if err := a.importDirectories(c.imports, c.specs); err != nil {
		return err
	}

	ctx, cancel := a.requestContext()
	defer cancel()

	o := a.options(c.specs, 0)
	o.Stopped = true
	o.Digest, o.PlannedImage = c.plans[0].Digest, c.plans[0].plannedImage
	return a.client.Apply(ctx, c.specs[0], o)
}

// specForRun returns a spec without all that would have an effect while the service has no container.
func specForRun(spec appspec.Spec, inFile []appspec.Spec) appspec.Spec {
	spec = spec.WithProtectionsOf(appspec.Spec{Private: true}) // it has no host, route or published port
	spec.Source.Marks.ForRun = true
	spec.DependsOn = nil
	spec.Aliases = nil

	spec.Before, spec.BeforeTimeout = nil, 0
	spec.Jobs = nil

	spec.Volumes = slices.Clone(spec.Volumes)
	for i, v := range spec.Volumes {
		isShared := slices.ContainsFunc(inFile, func(other appspec.Spec) bool {
			_, mounts := other.Volume(v.Name)
			return mounts && other.Name != spec.Name
		})
		if !isShared {
			continue
		}

		spec.Volumes[i].Backup = nil // the other services decide it, also after the file has changed
		if v.Restores() {
			spec.Volumes[i].IfLost, spec.Volumes[i].RestoreAfter = "", 0
		}
	}

	return spec
}

func (a *applier) warnOfUndeployedDependencies(spec appspec.Spec) {
	for _, name := range slices.Sorted(maps.Keys(spec.DependsOn)) {
		if _, optional := spec.DependencyOn(name); !optional && !a.projects.isDeployed(name) {
			cli.PrintLine(a.Stderr, "warning: %s depends on %s, which is not deployed, and run does not start it",
				spec.NameInFile(), name)
		}
	}
}

// findService returns the service with that name in the cluster, or the zero value.
func (p projectState) findService(name string) api.ProjectService {
	for _, project := range p.list {
		if i := slices.IndexFunc(project.Services, func(s api.ProjectService) bool { return s.Name == name }); i >= 0 {
			return project.Services[i]
		}
	}
	return api.ProjectService{}
}

func (p projectState) isDeployed(name string) bool {
	s := p.findService(name)
	return s.Name != "" && !s.OnlyForRun
}

// hasVolume reports whether a project has the volume with that name in the cluster.
func (p projectState) hasVolume(name string) bool {
	return slices.ContainsFunc(p.list, func(project api.ProjectInfo) bool {
		return slices.ContainsFunc(project.Volumes, func(v api.ProjectVolume) bool { return v.Name == name })
	})
}

// onlyForRun returns the keys of those specs that no apply has deployed.
func (p projectState) onlyForRun(stored map[string]appspec.Spec) (keys []string) {
	for key, spec := range stored {
		if p.findService(spec.Name).OnlyForRun {
			keys = append(keys, key)
		}
	}
	return keys
}

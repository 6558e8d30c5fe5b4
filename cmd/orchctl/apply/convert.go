package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"orch/agent/api"
	"orch/agent/api/specfile"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// specFile holds the services of a file, under the names that the file gives them.
type specFile struct {
	specs []appspec.Spec
	// named are the specs that the command names, if any. A Compose file also says which others those need.
	named, needed []string
	// unselected are the other specs, with their names in the cluster. It is set by selectServices.
	unselected []appspec.Spec
	// skipped names the services that a Compose file has but does not start.
	skipped []string
	// skippedNames has their names and aliases, by project.
	skippedNames map[string][]string
	// Only a Compose file says which volumes belong to its project, or has volumes without a name.
	ownVolumes      []string
	externalVolumes []string
	anonymous       []compose.AnonymousVolume
	binds           compose.Binds
	// volumeChoices has the user's choice among restored volumes, by the name in the file.
	volumeChoices map[string]string

	// share is --share, and newProjects are the isolated projects that the apply creates.
	share       bool
	newProjects []string

	// projectGiven is set if the project of native specs comes from the command line.
	projectGiven bool

	// running is compose.Cluster.Running, and the others are those of a compose.Project.
	running       map[string]appspec.Spec
	origin        compose.ProjectOrigin
	volumeOrigins []compose.VolumeOrigin
	dir           string
	origins       map[string]compose.Origin

	builds []compose.Build
}

// ownsVolume reports whether a volume belongs to the file's project alone.
func (f specFile) ownsVolume(name string) bool {
	return slices.Contains(f.ownVolumes, name) ||
		slices.ContainsFunc(f.anonymous, func(a compose.AnonymousVolume) bool { return a.Volume.Name == name })
}

// mayAddProject reports whether a spec may give its project to a running service that has none.
// With -p, the spec is a copy of that service.
func (f specFile) mayAddProject(spec appspec.Spec) bool {
	return !spec.Source.Compose && !f.projectGiven
}

// convert returns what the files contain, and their specs with the names that they have in the cluster,
// dependencies first.
func (a *applier) convert(in compose.Input) (file specFile, specs []appspec.Spec, err error) {
	if file, err = a.parseForCluster(in); err != nil {
		return file, nil, err
	}
	if err = a.checkProjectOrigin(file); err != nil {
		return file, nil, err
	}
	if err = a.chooseProjectKinds(file); err != nil {
		return file, nil, err
	}

	adoptedByFlag := a.clash.adopt
	specs, err = a.nameSpecs(file, promptIfPossible)
	if errors.Is(err, errProjectAdopted) {
		return a.convert(in)
	}
	if err == nil && a.clash.adopt && !adoptedByFlag && specs[0].Source.Compose {
		// The services that were adopted at the prompt are running, which changes their conversion.
		if file, err = a.parseForCluster(in); err == nil {
			specs, err = a.nameSpecs(file, neverPrompt)
		}
	}
	if err == nil {
		specs, err = a.selectServices(&file, specs)
	}
	if err == nil {
		specs, err = orderForApply(specs, file.builds)
	}

	return file, specs, err
}

// parseForCluster connects, and parses files for that cluster. Faults of the files are
// reported even if the cluster cannot be reached.
func (a *applier) parseForCluster(in compose.Input) (specFile, error) {
	var clusterErr error
	parsed, err := a.parseSpecFiles(in, func(services []appspec.Spec) (cluster compose.Cluster) {
		if clusterErr = a.connect(); clusterErr == nil && len(services) > 0 {
			ctx, cancel := a.requestContext()
			defer cancel()
			a.projects.useFormerNames(services)
			cluster, clusterErr = readComposeCluster(ctx, a.client, services, a.clash.adopt)
			cluster.OnlyForRun = a.projects.onlyForRun(cluster.Running)
			cluster.OpenProjects = a.openAmong(projectsOf(services), cluster.Level)
		}
		return cluster
	})
	a.projects.useFormerNames(parsed.specs)
	if err = cmp.Or(err, checkProjectLength(parsed), clusterErr); err == nil {
		err = a.target().adapt(&parsed)
	}
	return parsed, err
}

// openAmong returns which of a Compose file's projects are open, or will be once it is applied.
func (a *applier) openAmong(projects []string, level int) []string {
	return slices.DeleteFunc(projects, func(project string) bool {
		if !a.projects.isNew(project) {
			return a.projects.find(project).Isolated
		}
		return level >= fsm.SafeDefaultsLevel && !slices.Contains(a.projects.staysOpen, project)
	})
}

// readComposeCluster returns the cluster's level, and the specs that applying the given services
// would replace. A service of another project is only replaced by adopting it.
func readComposeCluster(ctx context.Context, c *api.Client, services []appspec.Spec, adopt bool) (compose.Cluster,
	error) {
	owners, err := c.Owners(ctx)
	if err != nil {
		return compose.Cluster{}, err
	}

	cluster := compose.Cluster{Level: owners.Level, Running: map[string]appspec.Spec{},
		RootOwner: owners.Root, PortOwners: owners.Ports, HasCertificates: owners.HTTPS,
		Volumes: slices.Collect(maps.Keys(owners.Volumes))}

	var mu sync.Mutex
	named := resolveNames(specFile{specs: services}, owners, adopt).specs
	err = requestEach(c, len(named), func(i int) error {
		name := named[i].Name
		if _, exists := owners.Services[name]; !exists {
			return nil
		}

		spec, err := c.Spec(ctx, name, 0)
		if errors.Is(err, fsm.ErrNoSuchService) { // deleted in the meantime
			return nil
		}
		if err != nil {
			return fmt.Errorf("service %s: %w", name, err)
		}

		mu.Lock()
		defer mu.Unlock()
		spec.DefaultsLevel = owners.DefaultsLevels[name]
		cluster.Running[services[i].Name] = spec
		return nil
	})
	if err != nil {
		return compose.Cluster{}, err
	}

	return cluster, nil
}

// parseSpecFiles parses native spec files, or merges Compose files. For Compose files it prints to
// stderr how each service is exposed and which settings are ignored, unless all of them are running.
// A scoped user's project is only known after readCluster, so the files are then parsed again.
func (a *applier) parseSpecFiles(in compose.Input, readCluster func([]appspec.Spec) compose.Cluster) (specFile, error) {
	if isCompose, err := in.IsCompose(); err != nil {
		return specFile{}, err
	} else if !isCompose {
		if file, err := parseNativeFiles(in, in.ProjectName); err != nil {
			return file, err
		}
		readCluster(nil)
		return parseNativeFiles(in, cmp.Or(a.scopedProject(), in.ProjectName))
	}

	in.OnPack = a.reportPacking
	var running map[string]appspec.Spec
	p, err := compose.ReadFiles(a.ctx, in, func(specs []appspec.Spec) compose.Cluster {
		cluster := readCluster(specs)
		running = cluster.Running
		return cluster
	})

	if project := a.scopedProject(); project != "" && project != in.ProjectName {
		in.ProjectName = project
		return a.parseSpecFiles(in, readCluster)
	}

	if override := in.UnreadOverrideFile(); override != "" && !a.reported {
		fmt.Fprintf(a.Stderr, "%s was not read, because -f names the files: add '-f %[1]s' to merge it\n", override)
	}
	if err != nil {
		return specFile{}, err
	}

	if in.Preview || in.ForRun { // it is exposed in another way
		p.Chosen = nil
	}
	if !a.reported {
		a.report = newComposeReport(&p, in.Files)
	}
	if len(p.Specs) == 0 || len(running) < len(p.Specs) { // a new service is certainly a change, and may need a prompt
		a.printReport(withNotes)
	}

	for i := range p.Specs {
		p.Specs[i].Project = cmp.Or(p.Specs[i].Project, p.Name)
	}

	return specFile{specs: p.Specs, skipped: p.Skipped, ownVolumes: p.OwnVolumes, anonymous: p.Anonymous, binds: p.Binds, builds: p.Builds,
		externalVolumes: p.ExternalVolumes, skippedNames: p.SkippedNames,
		named: p.Named, needed: p.Needed,
		dir: p.Dir, origins: p.Origins, origin: p.Origin, volumeOrigins: p.VolumeOrigins, running: running}, nil
}

func (a *applier) reportPacking(source string) (done func()) {
	return await.StepNamed(a.Session, "packing "+source)
}

// parseNativeFiles returns the services of all files, or the faults of all files. Unless project is
// empty, they belong to it.
func parseNativeFiles(in compose.Input, project string) (all specFile, err error) {
	if project != "" {
		err = fsm.ValidateProject(project, fsm.ProjectSettings{})
	}

	definedIn := map[string]string{}
	for _, f := range in.Files {
		specs, fileErr := specfile.Parse(f.Name, f.Content)
		err = errors.Join(err, fileErr)

		for i, spec := range specs {
			if project != "" && spec.Project == "" {
				specs[i].Project, all.projectGiven = project, true
			} else if project != "" && spec.Project != project {
				err = errors.Join(err, fmt.Errorf("%s: service %s has 'project: %s', but the command is for project %s: remove that line, or apply with '-p %[3]s'",
					f.Name, spec.Name, spec.Project, project))
			}

			if first, ok := definedIn[spec.Name]; ok {
				err = errors.Join(err, fmt.Errorf("%s: service %s is also defined in %s: only Compose files are merged", f.Name, spec.Name, first))
			}
			definedIn[spec.Name] = f.Name
		}

		all.specs = append(all.specs, specs...)
	}

	if err != nil {
		return all, err
	}

	all.named, err = findNamedSpecs(all.specs, in.Services)
	return all, err
}

// orderByDependencies returns specs with dependencies first, and otherwise in their order. A service
// that was applied before its dependency would see that service's previous revision, and not wait.
func orderByDependencies(specs []appspec.Spec) ([]appspec.Spec, error) {
	return orderByNeeds(specs, nil)
}

// orderByNeeds also puts each service after those that more has for it.
func orderByNeeds(specs []appspec.Spec, more map[string][]string) (ordered []appspec.Spec, err error) {
	indexOf := map[string]int{}
	for i := range slices.Backward(specs) {
		indexOf[specs[i].Name] = i
	}

	done := make([]bool, len(specs))
	var visit func(i int, path []string) error
	visit = func(i int, path []string) error {
		if done[i] {
			return nil
		}

		spec := specs[i]
		if first := slices.Index(path, spec.Name); first >= 0 {
			return fmt.Errorf("service %s: depends_on: dependency cycle %s -> %[1]s: remove one of these dependencies",
				spec.Name, strings.Join(path[first:], " -> "))
		}

		for _, name := range append(slices.Sorted(maps.Keys(spec.DependsOn)), more[spec.Name]...) {
			if j, inFile := indexOf[name]; inFile {
				if err := visit(j, append(path, spec.Name)); err != nil {
					return err
				}
			}
		}

		done[i], ordered = true, append(ordered, spec)
		return nil
	}

	for i := range specs {
		if err := visit(i, nil); err != nil {
			return nil, err
		}
	}

	return ordered, nil
}

// renameDependencies returns dependsOn with the names that separated services have in the cluster.
func renameDependencies(dependsOn, separated map[string]string) map[string]string {
	if len(dependsOn) == 0 {
		return dependsOn
	}
	renamed := map[string]string{}
	for name, condition := range dependsOn {
		renamed[cmp.Or(separated[name], name)] = condition
	}
	return renamed
}

// Package compose converts a Docker Compose file into service specs. The file is parsed by
// compose-go, which handles variables, profiles and extends.
//
// Every key of a service is either converted or reported with its file, line and key: as an error
// if the service would not work without it, and otherwise as a note. The returned specs pass
// Spec.Validate. The package reads the files that the Compose file refers to, and modifies nothing.
package compose

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"path"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
)

// Project is a converted Compose file.
type Project struct {
	Name string
	// Origin is what Name was converted from, and VolumeOrigins the same for the volumes of Specs.
	Origin        ProjectOrigin
	VolumeOrigins []VolumeOrigin

	Specs []appspec.Spec // in dependency order
	// Named are the Specs that Input.Services names, and Needed those and their dependencies.
	Named, Needed []string
	// Skipped names the services that are in the file but not in Specs, because their profiles are
	// not active or they have no replicas.
	Skipped []string
	// SkippedNames has the names and aliases that the file gives those services, by project.
	SkippedNames map[string][]string
	// Chosen describes how each service is exposed, in the order of Specs. With Needed, it has only those.
	Chosen []string
	// Notes lists the ignored settings, with file and line. Notes with the same text are one entry.
	Notes []string
	// Warnings are the Notes that may say why an edit of the file changes nothing.
	Warnings []string
	// OwnVolumes names the volumes that belong to the project, which are those without name: or
	// external.
	OwnVolumes []string
	// ExternalVolumes names the external volumes. All others belong to a project that is isolated.
	ExternalVolumes []string
	// Anonymous are the volumes without a name that the caller may add to the specs.
	Anonymous []AnonymousVolume
	// Binds is what has to be uploaded, imported or checked before the specs are applied.
	Binds Binds

	// Builds are the images that the file can build, each after those that it needs.
	Builds []Build

	// Dir is the project's directory.
	Dir string
	// Origins says how Compose runs each service, by the name in Specs.
	Origins map[string]Origin
}

// Origin is what the spec of a service does not say about its containers under Compose.
type Origin struct {
	Name      string   // the key in the file
	Original  string   // what the spec's name was converted from; empty if x-orch gives that name
	Restart   string   // the value of restart, unless deploy.restart_policy overrides it
	DependsOn []string // keys in the file
}

func originOf(s types.ServiceConfig) Origin {
	o := Origin{Name: s.Name, DependsOn: slices.Sorted(maps.Keys(s.DependsOn))}
	if extensionOf(s)["name"] == nil {
		o.Original = storableOriginal(s.Name)
	}
	if s.Deploy == nil || s.Deploy.RestartPolicy == nil {
		o.Restart = s.Restart
	}
	return o
}

// File is a Compose file.
type File struct {
	Name    string
	Content []byte
}

// Input is what 'docker compose' takes from its command line and environment.
type Input struct {
	// Files are merged in this order. Relative paths start at the directory of the first.
	Files []File
	Env   map[string]string
	// EnvFiles replace the .env file of the project's directory.
	EnvFiles []string
	// Profiles and ProjectName take precedence over COMPOSE_PROFILES and COMPOSE_PROJECT_NAME.
	Profiles    []string
	ProjectName string
	// Services are those that the command names, if any. Their profiles are active.
	Services []string
	// ForRun converts Services for one-off commands: each has one replica, whatever the file says, and no ports.
	ForRun bool
	// Build builds images that could be pulled, too. NoBuild builds none, so sources may be absent.
	Build, NoBuild bool
	// Preview converts the files for a preview, which reads .env only if EnvFiles names it.
	Preview bool
	// TasksWithoutEntrypoint names the services whose before and jobs have no entrypoint in the preview's parent.
	TasksWithoutEntrypoint []string
	// TakeOver is set if the caller imports the data of Docker's volumes.
	TakeOver bool
	// ListRefusals puts the errors about mounted databases into Binds.Refusals, so that the caller can show a plan first.
	ListRefusals bool
	// WithoutMountContent does not look into mounted directories, and packs nothing. The specs cannot be applied.
	WithoutMountContent bool
	// OnPack is called before a mounted directory or file is packed, and done afterwards. It may be nil.
	OnPack func(source string) (done func())

	workingDir string // set by FindFiles; its .env file is read as well
}

// IsComposeFile reports whether content is a Compose file. Native spec files have no top-level
// services or include key.
func IsComposeFile(content []byte) bool {
	var doc yaml.Node
	if yaml.NewDecoder(bytes.NewReader(content)).Decode(&doc) != nil || len(doc.Content) == 0 || doc.Content[0].Kind != yaml.MappingNode {
		return false
	}
	top := doc.Content[0].Content
	for i := 0; i < len(top); i += 2 {
		if key := top[i].Value; key == "services" || key == "include" {
			return true
		}
	}
	return false
}

// converter turns one Compose project into specs.
type converter struct {
	file    string // the first file
	lines   lineIndex
	project *types.Project
	cluster Cluster
	errs    specfile.Error
	notes   []note
	noted   map[string]bool // file-wide notes that were already added

	volumes     map[string]appspec.Volume // top-level volumes, by their key in the file
	withVolumes []appspec.Spec            // see runningWithVolumes
	anonymous   []AnonymousVolume
	binds       bindPlan

	backups           map[string]*declaredBackup // by the volume's name in specs
	defaultBackup     *appspec.Backup
	defaultBackupUsed bool

	network networkPlan
	// onlyPlainNetwork is the result of hasOnlyPlainNetwork.
	onlyPlainNetwork bool
	awaited          map[awaitedService]bool // see isAwaited
	secrets          []string                // see secretValues

	input     Input
	selection selection
	variables variables
	work      workload
	builds    []Build
	// built has the services whose builds were added.
	built map[string]bool
	// faultyLines have an error from loading. Further errors on them would follow from that one.
	faultyLines map[int]bool
	textUses    map[string][]textUse // see markUses

	usedEnvFiles   map[string]bool // by absolute path; see isEnvFile
	envFilesToCopy []includedEnvFile
	copies         map[string]string // the paths of decoded copies, by the names of their files
}

// Read converts a Compose file. Variables are taken from env and from the .env file in its
// directory. Problems in the file are returned as a specfile.Error.
func Read(ctx context.Context, file string, content []byte, env map[string]string) (Project, error) {
	return readFor(ctx, file, content, env, Cluster{})
}

// readFor is Read for a given cluster.
func readFor(ctx context.Context, file string, content []byte, env map[string]string, cluster Cluster) (Project, error) {
	return ReadFiles(ctx, Input{Files: []File{{file, content}}, Env: env}, func([]appspec.Spec) Cluster {
		return cluster
	})
}

// ReadFiles merges and converts Compose files. Once their services are known, it calls readCluster
// with specs that only have a name and a project. Problems in the files are returned as a
// specfile.Error.
func ReadFiles(ctx context.Context, in Input, readCluster func(services []appspec.Spec) Cluster) (Project, error) {
	if len(in.Files) == 0 {
		return Project{}, errors.New("no Compose file was given")
	}

	var omitted []string
	for {
		r := &converter{file: in.Files[0].Name, input: in, noted: map[string]bool{}, built: map[string]bool{},
			faultyLines: map[int]bool{}, selection: selection{omitted: omitted}}
		project, err := r.convertFiles(ctx, readCluster)
		if err == nil || len(r.selection.faulty) == 0 {
			return project, err
		}
		omitted = append(omitted, r.selection.faulty...)
	}
}

func (cr *converter) convertFiles(ctx context.Context, readCluster func([]appspec.Spec) Cluster) (Project, error) {
	if !cr.load(ctx) {
		return Project{}, cr.reportErrors()
	}
	if cr.selection.err != nil {
		return Project{}, cr.selection.err
	}

	cr.setCluster(readCluster)
	loadErrors := len(cr.errs)
	skipped, skippedNames := cr.skippedServices()
	cr.omitServicesWithoutReplicas()
	cr.awaited = cr.findAwaitedServices()
	cr.dropPortsOfRunOnce()
	cr.withVolumes = cr.runningWithVolumes()

	out := Project{Name: cr.project.Name, Skipped: skipped, SkippedNames: skippedNames, OwnVolumes: cr.readVolumes()}
	out.ExternalVolumes = cr.externalVolumes()
	out.Dir, out.Origins = cr.project.WorkingDir, map[string]Origin{}
	cr.planNetworking()
	out.Origin, out.VolumeOrigins = projectOrigin(cr.givenProjectName(), out.Dir), cr.volumeOrigins()

	for _, s := range cr.servicesInOrder() {
		if spec, exposure, ok := cr.convertService(s); ok {
			out.Specs, out.Chosen = append(out.Specs, spec), append(out.Chosen, exposure)
			out.Origins[spec.Name] = originOf(s)
		} else {
			cr.rejectService(s.Name)
		}
	}

	out.Anonymous = cr.anonymous
	out.Binds = cr.binds.Binds
	out.Builds = cr.builds
	cr.checkProjectKeys()
	unprotected := cr.checkAccessLabels(out)

	if len(out.Specs) == 0 && len(cr.errs) == 0 {
		text := "all services belong to inactive profiles: select one with --profile or COMPOSE_PROFILES"
		if len(skipped) == 0 {
			text = "the file has no services. Even --prune does not remove the whole project: use 'orchctl service rm SERVICE'"
		}
		cr.addError(text, "services")
	}

	if len(cr.errs) > 0 {
		cr.dropErrors(loadErrors, cr.faultyLines)
		cr.adviseOnTraefikRules(cr.addError)
		cr.warnOfTraefikMiddlewares(cr.addError, unprotected)
		return Project{}, cr.reportErrors()
	}

	cr.adviseOnTraefikRules(cr.explain)
	cr.warnOfTraefikMiddlewares(cr.addNote, unprotected)
	cr.describeSelection(&out)
	out.Notes, out.Warnings = cr.reportNotes()
	for _, l := range out.Binds.LostWrites {
		out.Notes = append(out.Notes, l.String())
	}

	return out, nil
}

// addError records an error for the key at the given path.
func (cr *converter) addError(text string, at ...string) {
	cr.selection.markFaulty(serviceAt(at))
	cr.errs = append(cr.errs, specfile.Fault{File: cr.file, Line: cr.lines.lineOf(at...), Text: dottedPath(at) + ": " + text})
}

func (cr *converter) addNote(text string, at ...string) {
	cr.notes = append(cr.notes,
		note{line: cr.lines.lineOf(at...), key: dottedPath(at), service: serviceAt(at), text: text})
}

// explain records a note that only describes the conversion, and so is no warning.
func (cr *converter) explain(text string, at ...string) {
	cr.notes = append(cr.notes, note{line: cr.lines.lineOf(at...), key: dottedPath(at), service: serviceAt(at),
		text: text, explanatory: true})
}

// addNoteOnce records a note that applies to the whole file, unless it was already recorded.
func (cr *converter) addNoteOnce(text string, at ...string) {
	if !cr.noted[text] && !cr.selection.excludes(serviceAt(at)) {
		cr.noted[text] = true
		cr.addNote(text, at...)
	}
}

// servicesInOrder returns the services in file order, except that dependencies come first.
func (cr *converter) servicesInOrder() (out []types.ServiceConfig) {
	names := slices.SortedFunc(maps.Keys(cr.project.Services), func(a, b string) int {
		return cmp.Or(cmp.Compare(cr.lines.lineOf("services", a), cr.lines.lineOf("services", b)), cmp.Compare(a, b))
	})

	seen := map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		s, ok := cr.project.Services[name]
		if seen[name] || !ok {
			return
		}

		seen[name] = true
		needs := s.GetDependencies()
		slices.Sort(needs)
		for _, other := range needs {
			visit(other)
		}
		out = append(out, s)
	}

	for _, n := range cr.network {
		if servesRoot(n.running) && !n.root && (!n.routed() || n.declares("hosts")) { // it frees port 80 before another takes it
			visit(n.Name)
		}
	}

	for _, name := range names {
		visit(name)
	}

	return out
}

// skippedServices returns the spec names of the services of which Compose starts no container, and
// all their host names by project.
func (cr *converter) skippedServices() (names []string, hostNames map[string][]string) {
	hostNames = map[string][]string{}
	all := cr.project.AllServices()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		s := all[name]
		if _, active := cr.project.Services[name]; !active || s.GetScale() == 0 {
			given, _ := extensionOf(s)["name"].(string)
			project, _ := extensionOf(s)["project"].(string)
			name, project = cmp.Or(given, cr.serviceName(name)), cmp.Or(project, cr.project.Name)
			names, hostNames[project] = append(names, name), append(hostNames[project], declaredNames(s, name)...)
		}
	}
	slices.Sort(names)
	return names, hostNames
}

// checkProjectKeys notes the top-level settings that are ignored.
func (cr *converter) checkProjectKeys() {
	cr.noteSkippedProfiles()
	cr.noteIgnoredBackups()
	if len(cr.project.Jobs)+len(cr.project.DisabledJobs) > 0 {
		cr.addNote("ignored: to run a command on a schedule, set jobs in the x-orch of a service", "jobs")
	}
}

// containerPath returns p as a clean absolute path, as specs require.
func containerPath(p string) string { return path.Clean("/" + p) }

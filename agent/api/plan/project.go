package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// checkProject refuses a spec that would take over another project's service or volume.
func checkProject(v *fsm.State, spec appspec.Spec, keepProject bool) error {
	if owner := otherOwner(v, spec); owner != "" && keepProject {
		return fmt.Errorf("%w: service %s belongs to project %s: apply the file again, with --separate or --adopt",
			fsm.ErrProjectConflict, spec.Name, owner)
	}
	return cmp.Or(checkNetworks(v, spec), checkPlainNames(v, spec))
}

// checkNetworks refuses networks that would separate nothing.
func checkNetworks(v *fsm.State, spec appspec.Spec) error {
	if len(spec.Networks) == 0 {
		return nil
	}
	if spec.Project == "" {
		return fmt.Errorf("%w: networks: only the services of a project have networks: add 'project: NAME', or remove that key",
			fsm.ErrProjectConflict)
	}
	if p, exists := v.Project(spec.Project); exists && !p.Isolated {
		return fmt.Errorf("%w: networks: project %s is open, so all its services can call each other: "+
			"run 'orchctl project isolate %[2]s' first, or remove that key", fsm.ErrProjectConflict, spec.Project)
	}
	return nil
}

func takeoverNote(v *fsm.State, spec appspec.Spec) string {
	if owner := otherOwner(v, spec); owner != "" {
		return fmt.Sprintf("this replaces service %s of project %s", spec.Name, owner)
	}
	return ""
}

// sharedWithNote names the entries of shared_with that are no project, and so may be misspelled.
func sharedWithNote(v *fsm.State, spec appspec.Spec) string {
	unknown := slices.DeleteFunc(slices.Clone(spec.SharedWith), func(name string) bool {
		_, exists := v.Project(strings.TrimPrefix(name, appspec.PreviewsPrefix))
		return exists || name == spec.Project
	})
	if len(unknown) == 0 {
		return ""
	}
	return fmt.Sprintf("shared_with: there is no project %s, and one that gets that name later may call this service", strings.Join(unknown, " or "))
}

// otherOwner returns the project that a spec would take its service from, or "".
func otherOwner(v *fsm.State, spec appspec.Spec) string {
	if old, ok := v.Service(spec.Name); ok && !old.Removing && old.Spec.Project != spec.Project {
		return old.Spec.Project
	}
	return ""
}

// checkPlainNames refuses a name that the spec's project has been separated from. Such a spec
// would replace the other project's service or mount its data.
func checkPlainNames(v *fsm.State, spec appspec.Spec) error {
	names := v.SeparatedNames(spec.Project)
	isPlain := func(names map[string]string, name string) bool {
		return names[name] != "" && !slices.Contains(slices.Collect(maps.Values(names)), name)
	}

	refuse := func(kind, plain, name string) error {
		return fmt.Errorf("%w: %s %s of project %s is called %s in this cluster: use that name, or apply the project's file with the current orchctl",
			fsm.ErrProjectConflict, kind, plain, spec.Project, name)
	}

	if isPlain(names.Services, spec.Name) {
		return refuse("service", spec.Name, names.Services[spec.Name])
	}
	if v.IsIsolated(spec.Project) { // it may mean another project's volume, which needs --share
		return nil
	}

	old, _ := v.Service(spec.Name)
	for _, volume := range spec.Volumes {
		if _, had := old.Spec.Volume(volume.Name); !had && isPlain(names.Volumes, volume.Name) {
			return refuse("volume", volume.Name, names.Volumes[volume.Name])
		}
	}

	return nil
}

// resolveSeparated returns the separated services to store in a spec. In an isolated project they
// never change, because that would replace the containers; see fsm.State.WithProjectNames.
func resolveSeparated(v *fsm.State, spec appspec.Spec) map[string]string {
	switch old, exists := v.Service(spec.Name); {
	case !v.IsIsolated(spec.Project):
		return spec.Separated.Services
	case exists && old.Spec.Project == spec.Project:
		return old.Spec.Separated.Services
	case spec.NameInFile() != spec.Name:
		return map[string]string{spec.NameInFile(): spec.Name}
	}
	return nil
}

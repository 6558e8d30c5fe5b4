package apply

import (
	"maps"
	"slices"

	"orch/fsm/appspec"
)

// A project with fsm.Project.PlainNames keeps the names of its file while all are free. Once one is taken, whatever is
// new in that project gets the prefix.

func (r *nameResolver) mayKeepNames(project string) bool {
	return slices.Contains(r.owners.PlainNames, project)
}

// addsPrefix reports whether the new services and volumes of a project are called PROJECT-NAME.
func (r *nameResolver) addsPrefix(project string) bool {
	return r.isIsolated(project) && !r.keepsNames[project]
}

// allNamesFree reports whether a project has used no prefix so far, and needs none for its file.
func (r *nameResolver) allNamesFree(project string) bool {
	if !r.owners.Separated[project].IsZero() {
		return false
	}

	for _, spec := range r.file.specs {
		if spec.Project != project {
			continue
		}

		remover, isRemoving := r.owners.Removing[spec.Name]
		if !isFreeFor(project, r.ownersOf(kindService, spec.Name)) || (isRemoving && remover != project) {
			return false
		}

		for _, volume := range r.ownVolumesOf(spec) {
			if !isFreeFor(project, r.ownersOf(kindVolume, volume)) {
				return false
			}
		}
	}
	return true
}

func isFreeFor(project string, owners []string) bool {
	return len(owners) == 0 || slices.Contains(owners, project)
}

// ownVolumesOf returns the names in the file of the volumes that belong to the isolated project of a spec.
func (r *nameResolver) ownVolumesOf(spec appspec.Spec) (names []string) {
	for _, v := range spec.Volumes {
		if !r.keepsVolumeName(spec, v.Name) {
			names = append(names, v.Name)
		}
	}
	for _, a := range r.file.anonymous {
		if a.Service == spec.Name {
			names = append(names, a.Volume.Name)
		}
	}
	return names
}

// meansSharedVolume reports whether a project with plain names shares a volume on purpose: with another project of
// the file, or with --share. The volumes that Compose names after their project are never shared with --share.
func (r *nameResolver) meansSharedVolume(spec appspec.Spec, volume string) bool {
	if !r.mayKeepNames(spec.Project) || r.owners.Separated[spec.Project].Volumes[volume] != "" {
		return false
	}
	if mountsInOtherProject(r.file.specs, spec.Project, volume) {
		return true
	}

	owners := r.owners.Volumes[volume]
	isOthers := len(owners) > 0 && !slices.Contains(owners, spec.Project)
	return r.file.share && isOthers && !r.file.ownsVolume(volume)
}

func mountsInOtherProject(specs []appspec.Spec, project, volume string) bool {
	return slices.ContainsFunc(specs, func(other appspec.Spec) bool {
		_, mounts := other.Volume(volume)
		return mounts && other.Project != project
	})
}

// namesakesOf returns the other projects whose files have a service or volume of that name. It leaves out those that
// were created with their prefix on purpose, and the names of volumes that have been deleted.
func (r *nameResolver) namesakesOf(kind, nameInFile, project string) (projects []string) {
	usersOf := func(name string) []string {
		if kind == kindVolume {
			return r.owners.Volumes[name]
		}
		if owner, exists := r.owners.Services[name]; exists {
			return []string{owner}
		}
		return nil
	}

	projects = slices.Clone(usersOf(nameInFile))
	for _, other := range r.owners.PlainNames {
		if len(usersOf(namesOfKind(r.owners.Separated[other], kind)[nameInFile])) > 0 {
			projects = append(projects, other)
		}
	}

	slices.Sort(projects)
	return slices.DeleteFunc(slices.Compact(projects), func(other string) bool { return other == project })
}

// checkRenamedDirectory records a clash for a new volume whose name another project has. The file may be that
// project's, and would start without its data.
func (r *nameResolver) checkRenamedDirectory(nameInFile, name, project string) {
	others := r.namesakesOf(kindVolume, nameInFile, project)
	if len(others) == 0 {
		return
	}
	r.clashes = append(r.clashes, nameClash{kind: kindVolume, nameInFile: nameInFile, nameInCluster: nameInFile,
		project: project, owners: others, separatedName: name, preview: r.previewAmong(others)})
}

// formerProjects returns the projects that a project with plain names may have been before its directory was renamed.
// Volumes decide that. Services count only for a project that has none yet.
func (r *nameResolver) formerProjects(project string) []string {
	formers := map[string]bool{}
	for _, c := range r.clashes {
		for _, owner := range c.owners {
			if c.project == project {
				formers[owner] = true
			}
		}
	}

	if len(formers) == 0 && !hasValue(r.owners.Services, project) {
		for _, spec := range r.file.specs {
			for _, owner := range r.namesakesOf(kindService, spec.Name, project) {
				if spec.Project == project {
					formers[owner] = true
				}
			}
		}
	}
	return slices.Sorted(maps.Keys(formers))
}

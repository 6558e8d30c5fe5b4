package apply

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// In an isolated project, a name depends only on the project and the file, and on what the project
// had when it was isolated.

func (r *nameResolver) isIsolated(project string) bool {
	_, isolated := r.owners.Isolated[project]
	return isolated
}

// isolatedServiceName returns the name in the cluster of a service of an isolated project.
func (r *nameResolver) isolatedServiceName(spec appspec.Spec) string {
	separated := r.services[spec.Project]
	switch {
	case spec.NameInFile() != spec.Name: // the output of 'orchctl get'
		return spec.Name
	case separated[spec.Name] != "":
		return separated[spec.Name]
	case cmp.Or(r.owners.Services[spec.Name], r.owners.KeptServices[spec.Name]) == spec.Project && !hasValue(separated, spec.Name):
		return spec.Name
	}
	name := fsm.SeparatedName(spec.Project, spec.Name, 0)
	if owners := r.ownersOf(kindService, name); len(owners) > 0 {
		r.refuseTaken(nameClash{kind: kindService, nameInFile: spec.Name, nameInCluster: name, project: spec.Project, owners: owners})
	}
	separated[spec.Name] = name
	return name
}

// isolatedVolumeName returns the name in the cluster of an isolated project's own volume.
func (r *nameResolver) isolatedVolumeName(nameInFile, project string) string {
	separated, kept := r.owners.Separated[project].Volumes, r.owners.Isolated[project]
	switch {
	case separated[nameInFile] != "":
		return separated[nameInFile]
	case slices.Contains(r.ownersOf(kindVolume, nameInFile), project) && !hasValue(separated, nameInFile):
		return nameInFile
	}
	name := fsm.SeparatedName(project, nameInFile, 0)
	owners := r.ownersOf(kindVolume, name)
	// A volume that was restored from a backup has the project, but no name in the file yet.
	restored := slices.Equal(owners, []string{project}) && !slices.Contains(kept, name) && !hasValue(separated, name)
	if len(owners) > 0 && !restored {
		r.refuseTaken(nameClash{kind: kindVolume, nameInFile: nameInFile, nameInCluster: name, project: project, owners: owners})
	}
	return name
}

// keepsVolumeName reports whether a spec of an isolated project means a volume by its name in the
// cluster.
func (r *nameResolver) keepsVolumeName(spec appspec.Spec, volume string) bool {
	if spec.Source.Compose {
		return slices.Contains(r.file.externalVolumes, volume)
	}
	if hasValue(spec.Separated.Volumes, volume) {
		return true
	}
	isMounted := slices.Contains(r.owners.Mounts[spec.Name], volume)
	return isMounted && r.owners.Separated[spec.Project].Volumes[volume] == ""
}

func (r *nameResolver) refuseTaken(c nameClash) {
	c.preview = r.previewAmong(c.owners)
	owner := c.ownerText()
	if slices.Contains(c.owners, c.project) {
		owner = "another " + c.kind + " of this project"
	}
	r.err = errors.Join(r.err, fmt.Errorf("%s %s of project %s would be called %s, but that name belongs to %s: give the %[1]s another name in the file",
		c.kind, c.nameInFile, c.project, c.nameInCluster, owner))
}

// previewAmong returns the preview that owns a name, or the zero value. A preview shares none.
func (r *nameResolver) previewAmong(owners []string) fsm.Preview {
	if len(owners) != 1 || r.owners.Previews[owners[0]] == "" {
		return fsm.Preview{}
	}
	parent := r.owners.Previews[owners[0]]
	return fsm.Preview{Parent: parent, Name: strings.TrimPrefix(owners[0], fsm.PreviewProject(parent, ""))}
}

// checkAdoptable returns an error if adopting would move something from or into an isolated project.
func (r *nameResolver) checkAdoptable() error {
	var err error
	for _, spec := range r.specs {
		if r.isIsolated(spec.Project) {
			return fmt.Errorf("project %s is isolated, so it cannot adopt services or volumes: apply without --adopt", spec.Project)
		}
	}
	for _, c := range r.clashes {
		if i := slices.IndexFunc(c.owners, r.isIsolated); i >= 0 {
			err = cmp.Or(err, fmt.Errorf("%s %s cannot be adopted, because project %s is isolated: use --separate, or apply the file with '-p %[3]s'",
				c.kind, c.nameInCluster, c.owners[i]))
		}
	}
	return err
}

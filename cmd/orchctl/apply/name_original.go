package apply

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/selection"
	"orch/cmd/orchctl/compose"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The conversion of a Compose file can give different names the same result, such as app_data and app-data. This
// file refuses each new collision of that kind. What the cluster already has keeps its name and its data.

func (p projectState) find(name string) api.ProjectInfo {
	if i := slices.IndexFunc(p.list, func(info api.ProjectInfo) bool { return info.Name == name }); i >= 0 {
		return p.list[i]
	}
	return api.ProjectInfo{Name: name}
}

// usesOwnProject reports whether a service of a Compose file is in the file's project, and not in one of x-orch.
func (f specFile) usesOwnProject() bool {
	return f.origin.Name != "" && slices.Contains(projectsOf(f.specs), f.origin.Name)
}

func checkProjectLength(file specFile) error {
	if length := len(file.origin.Name); length > appspec.MaxProjectLength && file.usesOwnProject() {
		return fmt.Errorf("%s is too long for a project name: it has %d characters, and at most %d are allowed; "+
			"write a shorter name at the top of the Compose file, as in 'name: my-app', or pass one with -p",
			file.origin, length, appspec.MaxProjectLength)
	}
	return nil
}

// checkProjectOrigin refuses a file whose project's name means another application.
func (a *applier) checkProjectOrigin(file specFile) error {
	if !file.usesOwnProject() {
		return nil
	}

	project := a.projects.find(file.origin.Name)
	if file.origin.IsFallback() && selection.IsEmpty(project) && len(project.Absent) == 0 {
		return fmt.Errorf("%s gives no project name, because it has none of a-z and 0-9: "+
			"write a name at the top of the Compose file, as in 'name: my-app', or pass one with -p", file.origin)
	}

	ctx, cancel := a.requestContext()
	defer cancel()
	return selection.CheckOrigin(ctx, a.client, file.outline(), a.projects.list)
}

// outline returns the names that a Compose file has in its own project.
func (f specFile) outline() compose.Outline {
	o := compose.Outline{Project: f.origin.Name, Origin: f.origin, Services: map[string]string{},
		Images: map[string]compose.OutlineImage{}, Volumes: map[string]string{}}
	for _, name := range f.skipped {
		o.Services[name] = name
	}
	for _, name := range f.ownVolumes {
		o.Volumes[name] = name
	}

	for _, spec := range f.specs {
		if spec.Project != o.Project {
			continue
		}

		o.Services[spec.Name] = spec.Name
		o.Images[spec.Name] = compose.OutlineImage{Name: spec.Image, Built: imageBuilds(f.builds).makes(spec.Image)}
		for _, v := range spec.Volumes {
			o.Volumes[v.Name] = v.Name
		}
	}
	return o
}

// originChecker compares the original names of one file with each other, and with the cluster's records.
type originChecker struct {
	file     specFile
	specs    []appspec.Spec // those of file, with the names in the cluster
	owners   api.Owners
	projects projectState
	prune    bool

	records map[string][]fsm.OriginalName // what the apply records, by project
	err     error
}

// checkOriginalNames refuses services and volumes that only the conversion makes the same as others.
func (a *applier) checkOriginalNames(file specFile, specs []appspec.Spec, owners api.Owners) error {
	c := originChecker{file: file, specs: specs, owners: owners, projects: a.projects, prune: a.prune,
		records: map[string][]fsm.OriginalName{}}

	if file.usesOwnProject() {
		c.records[file.origin.Name] = selection.OriginsAfterApply(file.origin, a.projects.find(file.origin.Name))
	}

	c.checkServices()
	for _, mounts := range c.mountsByVolume() {
		c.checkVolume(mounts)
	}

	if owners.Level >= fsm.SafeDefaultsLevel {
		a.projects.originals = c.records
	}
	return c.err
}

func (c *originChecker) record(project string, o fsm.OriginalName) {
	if !slices.Contains(c.records[project], o) {
		c.records[project] = append(c.records[project], o)
	}
}

func (c *originChecker) refusef(format string, args ...any) {
	c.err = errors.Join(c.err, fmt.Errorf(format, args...))
}

// checkServices refuses to replace a service of another file of the project. With --prune the file is the whole
// project, so the service was renamed.
func (c *originChecker) checkServices() {
	for i, spec := range c.specs {
		origin := c.file.origins[c.file.specs[i].Name]
		if origin.Original == "" {
			continue
		}

		recorded := fsm.OriginalsOf(c.projects.find(spec.Project).OriginalNames, fsm.OriginalService, spec.Name)
		isOther := len(recorded) > 0 && !slices.Contains(recorded, origin.Original)
		if isOther && c.owners.Services[spec.Name] == spec.Project && !c.prune {
			c.refusef("service %s would replace service %s, because both are called %s in the cluster: "+
				"give it another name, or write 'x-orch: {name: %[3]s}' if it is the same service",
				origin.Name, recorded[0], c.file.specs[i].Name)
		}

		c.record(spec.Project, fsm.OriginalName{Kind: fsm.OriginalService, Name: spec.Name, Original: origin.Original})
	}
}

// volumeMount is a mount of the file, with its names in the cluster.
type volumeMount struct {
	compose.VolumeOrigin
	project, volume string
	// running is set if the service already mounts the volume there.
	running bool
}

// mountsByVolume groups the file's mounts by their volume in the cluster, in the order of the file.
func (c *originChecker) mountsByVolume() (groups [][]volumeMount) {
	specs := map[string]appspec.Spec{}
	for i, spec := range c.specs {
		specs[c.file.specs[i].Name] = spec
	}

	positions := map[string]int{}
	for _, origin := range c.file.volumeOrigins {
		spec := specs[origin.Service]
		i := slices.IndexFunc(spec.Volumes, func(v appspec.Volume) bool { return v.Target == origin.Target })
		if i < 0 { // x-orch has replaced the list
			continue
		}

		name := spec.Volumes[i].Name
		if _, seen := positions[name]; !seen {
			positions[name], groups = len(groups), append(groups, nil)
		}

		running := slices.ContainsFunc(c.file.running[origin.Service].Volumes, func(v appspec.Volume) bool {
			return v.Name == name && v.Target == origin.Target
		})
		groups[positions[name]] = append(groups[positions[name]], volumeMount{origin, spec.Project, name, running})
	}

	return groups
}

// checkVolume checks the mounts that lead to one volume.
func (c *originChecker) checkVolume(mounts []volumeMount) {
	first := mounts[max(0, slices.IndexFunc(mounts, func(m volumeMount) bool { return m.running }))]
	isMerged := slices.ContainsFunc(mounts, func(m volumeMount) bool { return m.Identity != first.Identity })

	var recorded []fsm.OriginalName
	for _, project := range c.owners.Volumes[first.volume] {
		recorded = append(recorded, c.volumeRecords(project, first.volume)...)
	}

	for _, m := range mounts {
		if m.Identity != first.Identity && !(c.isStoredMerge(m, mounts) && c.isStoredMerge(first, mounts)) {
			c.refusef("%s: %s would share its data with %s, because both are called %s in the cluster: "+
				"mount %[3]s in both places to share its data, or rename %[2]s to start it empty",
				m.At, m.Description, first.Description, m.volume)
			return
		}

		isOther := m.Created && len(recorded) > 0 && !slices.ContainsFunc(recorded, m.means)
		if isOther && !isRunning(m, mounts) {
			c.refusef("%s: %s would get the data of volume %s, because both are called %s in the cluster: "+
				"give it another name, or call it %[3]s to use that data",
				m.At, m.Description, recorded[0].Original, m.volume)
			return
		}
	}

	if len(recorded) == 0 && c.isMountedOutsideFile(first.volume) {
		return // the record would lack the names by which those services know it
	}

	isUnrecorded := func(m volumeMount) bool { return !slices.Contains(recorded, m.recordFor(m.volume)) }
	if len(c.volumeRecords(first.project, first.volume)) > 1 && !slices.ContainsFunc(mounts, isUnrecorded) {
		return // the other names of a stored merge may be in an inactive profile or another file
	}

	for _, m := range mounts {
		if m.Created || isMerged {
			c.record(m.project, m.recordFor(m.volume))
		}
	}
}

func (m volumeMount) recordFor(volume string) fsm.OriginalName {
	return fsm.OriginalName{Kind: fsm.OriginalVolume, Name: volume, Original: m.Original, Key: m.Key}
}

// means reports whether the user means the volume of a record. A volume without name: is known outside its file
// by its name in the cluster.
func (m volumeMount) means(r fsm.OriginalName) bool {
	usesNameInCluster := m.Key != "" && m.Original == m.volume
	return r.Original == m.Original || (r.Key == "" && usesNameInCluster)
}

// isRunning reports whether a service already has the data of what m is in the file.
func isRunning(m volumeMount, mounts []volumeMount) bool {
	return slices.ContainsFunc(mounts, func(o volumeMount) bool { return o.running && o.Identity == m.Identity })
}

func (c *originChecker) volumeRecords(project, volume string) []fsm.OriginalName {
	return recordsOf(c.projects.find(project).OriginalNames, fsm.OriginalVolume, volume)
}

func recordsOf(all []fsm.OriginalName, kind, name string) (records []fsm.OriginalName) {
	for _, r := range all {
		if r.Kind == kind && r.Name == name {
			records = append(records, r)
		}
	}
	return records
}

func (c *originChecker) isMountedOutsideFile(volume string) bool {
	for service, mounted := range c.owners.Mounts {
		inFile := func(s appspec.Spec) bool { return s.Name == service }
		if slices.Contains(mounted, volume) && !slices.ContainsFunc(c.specs, inFile) {
			return true
		}
	}
	return false
}

// isStoredMerge reports whether an earlier release has merged m with the other mounts, so that its data are there.
func (c *originChecker) isStoredMerge(m volumeMount, mounts []volumeMount) bool {
	isOwned := slices.Contains(c.owners.Volumes[m.volume], m.project)
	if recorded := c.volumeRecords(m.project, m.volume); isOwned && len(recorded) > 0 {
		return slices.Contains(recorded, m.recordFor(m.volume))
	}
	if isRunning(m, mounts) {
		return true
	}
	if parent := c.owners.Previews[m.project]; parent != "" {
		return c.mayBeMergedInParent(m, c.projects.find(parent))
	}

	// After 'orchctl down' or a restore, no service shows which names led to the volume.
	for _, mounted := range c.owners.Mounts {
		if slices.Contains(mounted, m.volume) {
			return false
		}
	}
	return isOwned
}

// mayBeMergedInParent reports whether the parent of a preview has the same volume, and no record against a merge.
func (c *originChecker) mayBeMergedInParent(m volumeMount, parent api.ProjectInfo) bool {
	return slices.ContainsFunc(parent.Volumes, func(v api.ProjectVolume) bool {
		recorded := c.volumeRecords(parent.Name, v.Name)
		isSame := fsm.SeparatedName(m.project, v.NameInFile, 0) == m.volume
		return isSame && (len(recorded) == 0 || slices.Contains(recorded, m.recordFor(v.Name)))
	})
}

// recordOriginalNames stores the original names that the project lacks.
func (a *applier) recordOriginalNames(ctx context.Context, project string) error {
	stored, wanted := a.projects.find(project).OriginalNames, a.projects.originals[project]

	isStored := func(o fsm.OriginalName) bool {
		all := recordsOf(wanted, o.Kind, o.Name)
		isMissing := func(r fsm.OriginalName) bool { return !slices.Contains(stored, r) }
		return len(all) == len(recordsOf(stored, o.Kind, o.Name)) && !slices.ContainsFunc(all, isMissing)
	}

	return selection.RecordOriginalNames(ctx, a.client, project, slices.DeleteFunc(slices.Clone(wanted), isStored))
}

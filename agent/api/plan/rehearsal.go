package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Rehearsal turns the command that would deploy a service into one that adds it, stopped, to a rehearsal. The
// services that it depends on must have been added. runs is false if the deployment would not run the service.
// The secrets remain sealed for the original.
func Rehearsal(v *fsm.State, project string, c fsm.PutService) (_ fsm.PutService, runs bool, err error) {
	record, _ := v.Project(project)
	if !record.Preview.Rehearsal || record.Preview.OpenedBackup || record.Preview.Parent != c.Spec.Project {
		return c, false, fmt.Errorf("%w: %.80q is no rehearsal of project %s", fsm.ErrNoSuchProject, project,
			c.Spec.Project)
	}

	c.Shadowed = true // another service of the file may give up its routes
	after, err := Try(v, c)
	if err != nil {
		return c, false, err
	}

	sv, _ := after.Service(c.Spec.Name)
	spec, newest := c.Spec, sv.Newest()
	staysStopped := sv.Stopped && !sv.StartPending
	if staysStopped || len(sv.FinishedContainers()) > 0 {
		return c, false, nil
	}

	if len(spec.Mounts) > 0 {
		return c, false, fmt.Errorf("%w: it mounts the host path %s, which a rehearsal would share with the project: "+
			"use a volume, or apply without a rehearsal", ErrBadRequest, spec.Mounts[0].Source)
	}
	if databases := fsm.AttachedDatabases(sv); len(databases) > 0 {
		return c, false, fmt.Errorf("%w: it uses the attached database %s, which a rehearsal can neither copy nor "+
			"reach: try the change in a project with a database of its own, or apply without a rehearsal",
			ErrBadRequest, databases[0].Database)
	}

	if !sv.NeedsBeforeTask() {
		spec.Before, spec.BeforeTimeout = nil, 0
	}

	// The rehearsal leaves out a dependency that does not run there, but the deployment would wait for it.
	sv.Spec.DependsOn = maps.Clone(spec.DependsOn)
	maps.DeleteFunc(sv.Spec.DependsOn, func(name, _ string) bool { return rehearsedName(v, project, name) != "" })
	if reason, blocked := after.DependencyWait(sv); blocked {
		return c, false, fmt.Errorf("%w: the deployment would be %s", ErrBadRequest, reason)
	}

	spec = withRehearsalNames(after, project, withoutOutsideEffects(spec))
	return fsm.PutService{Spec: spec, ImageID: newest.ImageID, Fingerprint: newest.Fingerprint, Digest: newest.Digest,
		Marks: c.Marks, Stopped: true, By: c.By, Why: c.Why}, true, nil
}

// withoutOutsideEffects leaves one private container, which stops at once because its data are thrown away.
func withoutOutsideEffects(spec appspec.Spec) appspec.Spec {
	spec.Private, spec.Hosts, spec.Routes, spec.Redirect, spec.PublicPort, spec.Ports = true, nil, nil, nil, 0, nil
	spec.Jobs, spec.SharedWith, spec.Scale.Min, spec.Scale.Max = nil, nil, 1, 1
	spec.Certificates = nil
	spec.Drain, spec.Grace = appspec.Duration(time.Second), appspec.Duration(time.Second)
	return spec
}

// withRehearsalNames renames a service, its volumes and its dependencies. In the rehearsal's containers, the
// service has both its name in the file and that of the original.
func withRehearsalNames(v *fsm.State, project string, original appspec.Spec) appspec.Spec {
	spec, inFile := original, original.NameInFile()
	spec.Name, spec.Project = fsm.SeparatedName(project, inFile, 0), project
	spec.DependsOn, spec.Volumes = map[string]string{}, nil
	spec.Hostname = original.HostnameOf(1) // some programs, such as RabbitMQ, find their data by it
	spec.Separated = appspec.Separated{Services: map[string]string{inFile: spec.Name}}

	if original.Name != inFile && !slices.Contains(spec.Aliases, original.Name) {
		spec.Aliases = append(slices.Clip(spec.Aliases), original.Name)
	}

	for name, condition := range original.DependsOn {
		if rehearsed := rehearsedName(v, project, name); rehearsed != "" {
			spec.DependsOn[rehearsed] = condition
		}
	}

	for _, x := range original.Volumes {
		name := fsm.SeparatedName(project, x.Name, 0)
		spec.Separated = spec.Separated.With(appspec.Separated{Volumes: map[string]string{x.Name: name}})
		x.Scope = cmp.Or(x.Scope, v.ScopeOf(x)) // looked up by the original name
		x.Name = name
		x.Backup = nil
		x.RestoreAfter = 0
		if x.IfLost == appspec.IfLostRestore {
			x.IfLost = ""
		}

		spec.Volumes = append(spec.Volumes, x)
	}

	return spec
}

// rehearsedName returns the name that a service of the parent has in a rehearsal, or "" if it is not there.
func rehearsedName(v *fsm.State, project, original string) string {
	for _, sv := range v.ProjectServices(project) {
		if sv.Spec.NameInFile() == original || slices.Contains(sv.Spec.Aliases, original) {
			return sv.Name
		}
	}
	return ""
}

// checkRehearsalVolume refuses a volume whose copy would not show what the deployment does to the original.
func checkRehearsalVolume(v *fsm.State, project string, volume appspec.Volume, source fsm.VolumeRecord) error {
	if source.Key != "" {
		return v.CheckRehearsalCopy(source)
	}
	for original, name := range v.SeparatedNames(project).Volumes {
		hasData := slices.ContainsFunc(v.Volumes, func(r fsm.VolumeRecord) bool {
			return r.Name() == original && r.State != fsm.VolumeNew
		})
		if name == volume.Name && (hasData || len(v.DataLocations(original)) > 0) {
			return fmt.Errorf("%w: volume %s would start empty, because only data that belong to the project "+
				"are copied: apply without a rehearsal", fsm.ErrVolumeConflict, original)
		}
	}
	return nil
}

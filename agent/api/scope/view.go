// Package scope decides what a user who is scoped to projects may see and change. Its functions are
// pure. What they are not told to allow, they leave out or refuse.
package scope

import (
	"slices"
	"strings"

	"orch/fsm"
)

// Access is what one scope allows in one version of the state.
type Access struct {
	// View is the state as if the cluster had only the scope's projects.
	View *fsm.State

	full     *fsm.State
	projects fsm.UserScope
}

// New returns the access of a scope. An empty one allows nothing.
func New(v *fsm.State, projects fsm.UserScope) Access {
	a := Access{full: v, projects: projects}
	// The fields are listed, so that a new one stays hidden.
	a.View = &fsm.State{
		Level: v.Level, ClusterID: v.ClusterID, Applied: v.Applied, Term: v.Term, Changed: v.Changed, Stamp: v.Stamp, Nodes: v.Nodes,
		ACME: fsm.ACME{Directory: v.ACME.Directory}, BackupRepository: v.BackupRepository, ClusterRestore: v.ClusterRestore,
		Services:  filter(v.Services, func(sv fsm.Service) bool { return a.covers(sv.Spec.Project) }),
		Separated: filter(v.Separated, func(p fsm.SeparatedProject) bool { return a.covers(p.Project) }),
	}

	view := a.View
	for _, p := range v.Projects {
		if a.covers(p.Name) {
			p.PlainNames = false // the user cannot see which names are free, and must not take those of others
			view.Projects, view.Histories = append(view.Projects, p), append(view.Histories, v.History(p.Name))
		} else if projects.HasPreviewsOf(p.Name) { // its previews need these settings
			view.Projects = append(view.Projects, fsm.Project{Name: p.Name, Isolated: p.Isolated, Settings: fsm.ProjectSettings{Previews: p.Settings.Previews}})
		}
	}

	view.KeptEnv = filter(v.KeptEnv, func(k fsm.KeptEnv) bool { return a.covers(k.Project) })
	view.EnvUndos = filter(v.EnvUndos, func(u fsm.EnvUndo) bool { return a.covers(u.Project) })
	view.Containers = filter(v.Containers, func(c fsm.Container) bool { return a.HasService(c.Service) })
	view.Volumes = filter(v.Volumes, func(r fsm.VolumeRecord) bool { return a.seesVolume(r.Key) })
	view.Directories = filter(v.Directories, func(d fsm.VolumeDirectory) bool { return a.seesVolume(d.Key) })
	view.UsedReplicas = filter(v.UsedReplicas, a.seesVolume)
	view.Backups = filter(v.Backups, func(b fsm.BackupRecord) bool { return a.OwnsVolume(b.Key) })
	view.Restores = filter(v.Restores, a.ownsRestore)
	view.Certificates = filter(v.Certificates, a.seesCertificate)
	view.Events, view.Images = a.events(), a.images()
	return a
}

func (a Access) covers(project string) bool { return a.projects.Covers(a.full, project) }

// Projects returns the records of the projects that the scope covers. View also has their parents.
func (a Access) Projects() []fsm.Project {
	return filter(a.View.Projects, func(p fsm.Project) bool { return a.covers(p.Name) })
}

// HasService reports whether a service exists in one of the scope's projects.
func (a Access) HasService(name string) bool {
	_, ok := a.View.Service(name)
	return ok
}

// OwnsVolume reports whether a volume, given by name or by key, belongs to one of the scope's projects.
func (a Access) OwnsVolume(key string) bool {
	owner, ok := a.full.VolumeOwner(volumeName(key))
	return ok && a.covers(owner)
}

// seesVolume includes the volumes that an unscoped user has shared with the scope's services.
func (a Access) seesVolume(key string) bool {
	return a.OwnsVolume(key) || len(a.View.VolumeUsers(volumeName(key))) > 0
}

func volumeName(key string) string {
	name, _, _ := strings.Cut(key, ".")
	return name
}

func (a Access) ownsRestore(r fsm.VolumeRestore) bool {
	if r.OpenedBackup != "" { // it may read the checkpoint of a removed volume
		return a.covers(r.OpenedBackup)
	}
	return all(r.Volumes, func(v fsm.RestoredVolume) bool { return a.OwnsVolume(v.Key) && a.OwnsVolume(v.From.Key) })
}

func (a Access) allowsHost(host string) bool {
	return slices.ContainsFunc(a.View.Projects, func(p fsm.Project) bool { return p.Settings.AllowsHost(host) }) ||
		slices.ContainsFunc(a.View.Services, func(sv fsm.Service) bool {
			return slices.Contains(sv.Spec.Hosts, host) && a.View.IsPreview(sv.Spec.Project)
		})
}

// events leaves out those of an earlier project of the same name.
func (a Access) events() (list []fsm.Event) {
	for _, e := range a.full.Events {
		switch {
		case !a.covers(e.Project):
		case e.Kind == "project-removed":
			list = slices.DeleteFunc(list, func(earlier fsm.Event) bool { return earlier.Project == e.Project })
		default:
			list = append(list, e)
		}
	}
	return list
}

// images returns the images that the scope's projects use or have pushed, under their own names.
func (a Access) images() (list []fsm.KeptImage) {
	names := map[string]string{}
	for _, sv := range a.View.Services {
		for _, r := range sv.Revisions {
			names[r.ImageKey()] = r.Spec.Image
		}
	}
	for _, image := range a.full.Images {
		own := fsm.KeptImage{Key: image.Key, Name: names[image.Key], Copies: image.Copies}
		own.ProjectNames = filter(image.ProjectNames, func(n fsm.ProjectImageName) bool { return a.covers(n.Project) })
		if own.Name == "" && len(own.ProjectNames) > 0 {
			own.Name = own.ProjectNames[0].Name
		}
		if own.Name != "" {
			list = append(list, own)
		}
	}
	return list
}

// Concerns reports whether the subjects of a line of the status include something of the scope, and no
// service or volume outside it.
func (a Access) Concerns(subjects ...fsm.Cause) bool {
	own := false
	for _, s := range subjects {
		_, isService := a.full.Service(s.Service)
		_, isVolume := a.full.VolumeOwner(volumeName(s.Volume))
		if isService && !a.HasService(s.Service) {
			return false
		}
		if isVolume && !a.seesVolume(s.Volume) {
			return false
		}
		own = own || isService || a.OwnsVolume(s.Volume)
	}
	return own
}

// ConcernsAction is Concerns for a pending action. That of a restore also names the volume that it reads.
func (a Access) ConcernsAction(action fsm.Cause) bool {
	subjects := []fsm.Cause{action}
	for _, r := range filter(a.full.Restores, fsm.VolumeRestore.Active) {
		for _, v := range filter(r.Volumes, func(v fsm.RestoredVolume) bool { return v.Key == action.Volume }) {
			subjects = append(subjects, fsm.Cause{Volume: v.From.Key})
		}
	}
	return a.Concerns(subjects...)
}

func filter[T any](list []T, keep func(T) bool) (kept []T) {
	for _, x := range list {
		if keep(x) {
			kept = append(kept, x)
		}
	}
	return kept
}

func all[T any](list []T, ok func(T) bool) bool {
	return !slices.ContainsFunc(list, func(x T) bool { return !ok(x) })
}

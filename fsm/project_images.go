package fsm

import (
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// ImageKeyPrefix, followed by the first digits of its key, names a pushed image in any project.
const ImageKeyPrefix = "orch/image:"

// ProjectImageName is a name that an isolated project has pushed an image as. It has that meaning
// only in the project.
type ProjectImageName struct {
	Project string `json:"project"`
	Name    string `json:"name"`
}

// ProjectImage returns the image that an isolated project has pushed as name.
func (s *State) ProjectImage(project, name string) (KeptImage, bool) {
	for _, i := range s.Images {
		if slices.Contains(i.ProjectNames, ProjectImageName{project, name}) {
			return i, true
		}
	}
	return KeptImage{}, false
}

// IsForeignImage reports whether only other projects than the spec's have pushed an image. A tag
// that the push has left on a node's engine must then not lead the spec to it.
func (s *State) IsForeignImage(spec appspec.Spec, key string) bool {
	i, _ := s.Image(key)
	if len(i.ProjectNames) == 0 || len(i.Pushed) > 0 ||
		slices.ContainsFunc(i.ProjectNames, func(n ProjectImageName) bool { return n.Project == spec.Project }) {
		return false
	}
	return !slices.ContainsFunc(s.ProjectServices(spec.Project), func(sv Service) bool { // it had the image first
		return sv.Spec.Image == spec.Image && sv.Newest().Fingerprint == key
	})
}

// CheckImageProject returns an error unless a project can have image names of its own.
func (s *State) CheckImageProject(project string) error {
	switch p, ok := s.Project(project); {
	case !ok:
		return fmt.Errorf("%w: %q", ErrNoSuchProject, truncate(project))
	case !p.Isolated:
		return fmt.Errorf("%w: project %s is open, so its images are those of the whole cluster: push without a project", ErrProjectConflict, project)
	}
	return nil
}

func (d *draft) keepProjectImage(k KeepImage) error {
	if err := d.CheckImageProject(k.Project); err != nil {
		return err
	}
	if old, ok := d.ProjectImage(k.Project, k.Name); ok && old.Key == k.Key {
		return nil
	}
	name := ProjectImageName{k.Project, k.Name}
	d.dropImageNames(func(n ProjectImageName) bool { return n == name })
	i, exists := findImage(d.Images, k.Key)
	if !exists {
		d.Images = slices.Insert(d.Images, i, KeptImage{Key: k.Key})
	}
	d.Images[i].ProjectNames = append(slices.Clip(d.Images[i].ProjectNames), name)
	d.syncImages()
	d.appendEvent(Event{Kind: "image-pushed", Project: k.Project, Reason: k.Name})
	return nil
}

// dropImageNames removes names of projects from a copy of the images.
func (d *draft) dropImageNames(drop func(ProjectImageName) bool) {
	d.Images = slices.Clone(d.Images)
	for i := range d.Images {
		d.Images[i].ProjectNames = filter(d.Images[i].ProjectNames, func(n ProjectImageName) bool { return !drop(n) })
	}
}

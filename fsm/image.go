package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// Image identifies what an image name resolved to. Unknown fields are empty.
type Image struct {
	ID string // on the queried node; different kinds of engines give the same image different IDs
	// Fingerprint depends only on the image's content. It is not used below level 4.
	Fingerprint string
	// Digest is the registry's digest for all platforms. Registries are not queried below level 5.
	Digest string
}

func (p PutService) image() Image { return Image{p.ImageID, p.Fingerprint, p.Digest} }

// Retagged reports whether s has the same image name as r, but the name now resolves to a different
// image.
func (r Revision) Retagged(s appspec.Spec, now Image) bool {
	switch {
	case r.Spec.Image != s.Image:
		return false
	case r.Digest != "" && now.Digest != "":
		return r.Digest != truncate(now.Digest)
	case r.Fingerprint != "" && now.Fingerprint != "":
		return r.Fingerprint != truncate(now.Fingerprint)
	case r.Fingerprint != "" && now.Digest != "": // the registry has a different image
		return true
	}
	return r.ImageID != "" && now.ID != "" && r.ImageID != truncate(now.ID)
}

// ImageKey identifies a revision's image on every node: by its registry digest, or else by its
// fingerprint. It is empty if the image has not been resolved yet.
func (r Revision) ImageKey() string { return cmp.Or(r.Digest, r.Fingerprint) }

// KeptImage is an image that the cluster distributes to every node, because a revision uses it or a
// user has pushed it.
type KeptImage struct {
	Key  string `json:"key"`  // see Revision.ImageKey
	Name string `json:"name"` // its name in a spec that uses it, or else the name it was pushed as
	// Pushed lists the names that it was pushed as, sorted. Each name refers to one image.
	Pushed []string    `json:"pushed,omitempty"`
	Copies []ImageCopy `json:"copies,omitempty"` // by Node
	// ProjectNames lists the names that isolated projects have pushed it as, oldest first.
	ProjectNames []ProjectImageName `json:"project_names,omitempty" level:"18"`
}

// IsPushed reports whether the image has a pushed name, in the whole cluster or in a project.
func (i KeptImage) IsPushed() bool { return len(i.Pushed)+len(i.ProjectNames) > 0 }

// FromRegistry reports whether the image's key is a registry's digest.
func (i KeptImage) FromRegistry() bool { return strings.HasPrefix(i.Key, "sha256:") }

// ImageCopy is a node's report about an image.
type ImageCopy struct {
	Node string `json:"node"`
	Has  bool   `json:"has,omitempty"`
	// Failed means that the node could not get the image. It retries, but rollouts do not wait for
	// it.
	Failed bool   `json:"failed,omitempty"`
	Reason string `json:"reason,omitempty"` // the progress, or why the image is missing
	At     int64  `json:"at"`               // timestamp of the change, ms
	// Removed means that the node no longer has the image, and fetches it again only if it is needed.
	Removed bool `json:"removed,omitempty" level:"20"`
}

// On returns a node's report about the image.
func (i KeptImage) On(node string) ImageCopy {
	n, reported := slices.BinarySearchFunc(i.Copies, node, func(c ImageCopy, node string) int { return cmp.Compare(c.Node, node) })
	if !reported {
		return ImageCopy{Node: node}
	}
	return i.Copies[n]
}

func findImage(images []KeptImage, key string) (int, bool) {
	return slices.BinarySearchFunc(images, key, func(i KeptImage, key string) int { return cmp.Compare(i.Key, key) })
}

// Image returns the kept image with that key.
func (s *State) Image(key string) (KeptImage, bool) {
	i, ok := findImage(s.Images, key)
	if !ok {
		return KeptImage{}, false
	}
	return s.Images[i], true
}

// PushedImage returns the image that was pushed as name for the whole cluster.
func (s *State) PushedImage(name string) (KeptImage, bool) {
	for _, i := range s.Images {
		if slices.Contains(i.Pushed, name) {
			return i, true
		}
	}
	return KeptImage{}, false
}

// syncImages updates the list of images to match the current revisions and nodes.
func (d *draft) syncImages() {
	if d.AtLevel() < 5 {
		return
	}

	names := map[string]string{}
	for i := range d.Services {
		revisions := d.Services[i].Revisions
		for k := range revisions {
			if key := revisions[k].ImageKey(); key != "" {
				names[key] = revisions[k].Spec.Image
			}
		}
	}

	var kept []KeptImage
	for _, i := range d.Images {
		name, needed := names[i.Key]
		switch {
		case needed && d.AtLevel() >= ProjectLevel && d.usesImageName(i): // no other service may change where nodes pull it
		case needed:
			i.Name = name
		case len(i.Pushed) > 0:
			i.Name = i.Pushed[0]
		case len(i.ProjectNames) > 0:
			i.Name = i.ProjectNames[0].Name
		default:
			continue
		}

		i.Copies = d.copiesOfMembers(i)
		kept = append(kept, i)
		delete(names, i.Key)
	}

	for key, name := range names {
		kept = append(kept, KeptImage{Key: key, Name: name})
	}
	slices.SortFunc(kept, func(a, b KeptImage) int { return cmp.Compare(a.Key, b.Key) })
	d.Images = kept
}

// copiesOfMembers drops the reports of nodes that have left. If those were the only ones, it records that the other
// nodes lack the image, which would otherwise look like one that no node has looked for yet.
func (d *draft) copiesOfMembers(i KeptImage) []ImageCopy {
	copies := filter(i.Copies, func(c ImageCopy) bool { n, ok := d.Node(c.Node); return ok && n.Status != NodeLeft })
	if len(copies) > 0 || len(i.Copies) == 0 || d.AtLevel() < IntegrityLevel {
		return copies
	}
	for _, n := range d.Nodes {
		if n.Status != NodeLeft {
			copies = append(copies, ImageCopy{Node: n.ID, At: d.Stamp})
		}
	}
	return copies
}

// usesImageName reports whether an image's name is the one under which some service used it last.
func (s *State) usesImageName(i KeptImage) bool {
	return slices.ContainsFunc(s.Services, func(sv Service) bool {
		for _, r := range slices.Backward(sv.Revisions) {
			if r.ImageKey() == i.Key {
				return r.Spec.Image == i.Name
			}
		}
		return false
	})
}

// checkImages checks that images are sorted, with at most one copy for each known node.
func checkImages(s *State) error {
	for i, image := range s.Images {
		if i > 0 && s.Images[i-1].Key >= image.Key {
			return fmt.Errorf("image %s is not after %s", image.Key, s.Images[i-1].Key)
		}
		for n, c := range image.Copies {
			outOfOrder := n > 0 && image.Copies[n-1].Node >= c.Node
			if _, ok := s.Node(c.Node); !ok || outOfOrder {
				return fmt.Errorf("image %s: the copy on %q is out of order, or its node is unknown", image.Key, c.Node)
			}
		}
	}
	return nil
}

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

// RolledBackImage is an image that a rollback has taken from a service. The record outlives the
// revisions, and ends when the service gets the image again.
type RolledBackImage struct {
	Name     string `json:"name"`
	Key      string `json:"key"`      // see Revision.ImageKey
	Revision uint64 `json:"revision"` // the last one that had the image, or 0 if that was in another cluster
	At       int64  `json:"at"`       // timestamp of the rollback, ms
	// Held is set if a user has rolled back from a pushed or built image, until Name is pushed again.
	// Meanwhile, an apply that resolves Name to Key keeps the running image.
	Held bool `json:"held,omitempty"`
}

// recordRolledBackImage records the image that b leaves, if it returns to another one.
func (d *draft) recordRolledBackImage(s *Service, b RollBack, left, to Revision) {
	if d.AtLevel() < DeploymentLevel || left.ImageKey() == "" || left.ImageKey() == to.ImageKey() {
		return
	}
	if d.AtLevel() >= IntegrityLevel && left.Fingerprint != "" && left.Fingerprint == to.Fingerprint {
		return // only one of the revisions knows the image's digest
	}
	byTag := left.Digest == "" && !strings.HasPrefix(left.Spec.Image, ImageKeyPrefix)
	all := append(slices.Clip(s.RolledBackImages), RolledBackImage{Name: left.Spec.Image, Key: left.ImageKey(),
		Revision: left.Number, At: d.Stamp, Held: !b.Failed && byTag && to.ImageKey() != ""})
	s.RolledBackImages = all[max(0, len(all)-MaxRevisions):]
}

// releaseHeldImages ends the holds on a name that is pushed, even if it gets the same image as before.
func (d *draft) releaseHeldImages(k KeepImage) {
	for n, sv := range d.Services {
		for i, image := range sv.RolledBackImages {
			_, hasOwn := d.ProjectImage(sv.Spec.Project, k.Name)
			usesSharedName := k.Project == "" && !hasOwn
			reachesService := usesSharedName || k.Project == sv.Spec.Project
			if image.Held && image.Name == k.Name && reachesService && !k.Restored {
				d.Services = slices.Clone(d.Services)
				d.Services[n].RolledBackImages = slices.Clone(d.Services[n].RolledBackImages)
				d.Services[n].RolledBackImages[i].Held = false
			}
		}
	}
}

// Registry holds the credentials for an image registry. Its key is Host.
type Registry struct {
	Host string `json:"host"`
	User string `json:"user"`
	// Secret is the password, sealed; see agent/cluster/pki.
	Secret string `json:"secret"`
	Since  int64  `json:"since"` // timestamp, ms
	By     string `json:"by,omitempty"`
}

// MaxRegistries limits the number of registry logins.
const MaxRegistries = 100

func findRegistry(list []Registry, host string) (int, bool) {
	return slices.BinarySearchFunc(list, host, func(r Registry, host string) int { return cmp.Compare(r.Host, host) })
}

// Registry returns the credentials for a host.
func (s *State) Registry(host string) (Registry, bool) {
	i, ok := findRegistry(s.Registries, host)
	if !ok {
		return Registry{}, false
	}
	return s.Registries[i], true
}

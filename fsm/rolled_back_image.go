package fsm

import (
	"slices"
	"strings"
)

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

package fsm

import (
	"slices"

	"orch/fsm/appspec"
)

// sameImage reports whether two revisions run one image, as far as that is known.
func sameImage(a, b Revision) bool {
	if a.ImageKey() != "" && a.ImageKey() == b.ImageKey() {
		return true
	}
	return a.Spec.Image == b.Spec.Image && !a.Retagged(b.Spec, Image{b.ImageID, b.Fingerprint, b.Digest})
}

// BringsNewImage reports whether the newest revision of a service runs an image on data that another
// image has written.
func (s *State) BringsNewImage(sv Service) bool {
	newest := sv.Newest()
	isRollback := newest.From != 0
	if isRollback || newest.Outcome == Good {
		return false
	}
	good, hasRun := sv.LastGood()
	if hasRun && sameImage(good, newest) {
		return false
	}
	return slices.ContainsFunc(sv.Spec.Volumes, func(v appspec.Volume) bool {
		_, had := good.Spec.Volume(v.Name)
		return s.ScopeOf(v) != appspec.ScopeNode && (had || len(s.VolumeUsers(v.Name)) > 1)
	})
}

// BringsOtherImage reports whether the newest revision of a service is about to run another image in a project that
// has worked before. Most applications migrate as they start, also the data in another service's volume.
func (s *State) BringsOtherImage(sv Service) bool {
	newest := sv.Newest()
	isRollback := newest.From != 0
	if isRollback || newest.Outcome == Good {
		return false
	}

	good, hasRun := sv.LastGood()
	if !hasRun {
		return s.History(sv.Spec.Project).LastSuccessful().Number != 0
	}

	// Until a rollback has finished, the last good image is still the one that it has left.
	previous, _ := sv.keptRevision(newest.Number - 1)
	if previous.From != 0 && !sameImage(previous, newest) {
		return true
	}

	return !sameImage(good, newest)
}

// deployedOtherImage reports whether a project got another image after a deployment, and before a time (ms).
func (s *State) deployedOtherImage(project string, since Deployment, until int64) bool {
	for _, sv := range s.ProjectServices(project) {
		entry, _ := since.Service(sv.Name)
		had, kept := sv.keptRevision(entry.Revision)

		for _, r := range sv.Revisions {
			isBetween := r.Number > entry.Revision && r.At > since.At && r.At <= until
			if isBetween && (!kept || !sameImage(had, r)) {
				return true
			}
		}
	}

	return false
}

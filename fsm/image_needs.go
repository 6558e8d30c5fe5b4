package fsm

import (
	"fmt"
	"slices"

	"orch/fsm/appspec"
)

// NeededImages returns the keys of the images that a container uses, or may use without a further command. Only
// these are fetched again after a prune.
func (s *State) NeededImages() []string {
	var keys []string
	for _, sv := range s.Services {
		keys = append(keys, s.imagesOfRows(sv)...)
		if s.mayStartContainer(sv) {
			next, _ := s.RevisionToPlace(sv)
			keys = append(keys, sv.Newest().ImageKey(), next.ImageKey())
		}
	}
	for _, h := range s.Histories {
		for _, r := range s.DataRollbackRevisions(h) {
			keys = append(keys, r.ImageKey())
		}
	}
	return s.keptKeys(keys)
}

func (s *State) imagesOfRows(sv Service) (keys []string) {
	rows := s.rows(sv.Name)
	for _, r := range sv.Revisions {
		if slices.ContainsFunc(rows, func(row Container) bool { return row.Build == r.Build }) {
			keys = append(keys, r.ImageKey())
		}
	}
	return keys
}

// mayStartContainer reports whether the cluster may start a container of a service by itself.
func (s *State) mayStartContainer(sv Service) bool {
	if slices.ContainsFunc(sv.Spec.Volumes, func(v appspec.Volume) bool { return sv.Spec.Verifies(v.Name) }) {
		return true
	}
	if sv.Completed() && len(sv.Spec.Jobs) == 0 {
		return false
	}
	return !sv.Stopped || sv.Asleep || slices.Contains(s.History(sv.Spec.Project).Rollback.Running, sv.Name)
}

// WantedImages returns the keys of the images that every node should get: the needed ones, those of the newest
// revisions, pushed ones, and those that only drained nodes have. Other images stay where they are.
func (s *State) WantedImages() []string {
	return s.withWantedImages(append(s.NeededImages(), s.lastCopyKeys()...))
}

// withWantedImages adds the other WantedImages to the keys of the needed images and the last copies.
func (s *State) withWantedImages(keys []string) []string {
	for _, sv := range s.Services {
		next, _ := s.RevisionToPlace(sv)
		keys = append(keys, sv.Newest().ImageKey(), next.ImageKey())
	}
	for _, i := range s.Images {
		if i.IsPushed() {
			keys = append(keys, i.Key)
		}
	}
	return s.keptKeys(keys)
}

// ImagesToFetch returns the keys of the images that a node fetches if it finds them missing.
func (s *State) ImagesToFetch(node string) []string {
	keys := append(s.NeededImages(), s.lastCopyKeys()...)
	wanted := s.withWantedImages(slices.Clone(keys))
	if s.AtLevel() < IntegrityLevel {
		return wanted
	}
	for _, i := range s.Images {
		if own := i.On(node); own.Has || own.Removed {
			continue
		}
		_, isWanted := slices.BinarySearch(wanted, i.Key)
		// Machines may also be replaced by switching them off, one by one.
		lacksSecondCopy := !i.FromRegistry() && len(s.ImageHolders(i)) == 1
		if isWanted || lacksSecondCopy {
			keys = append(keys, i.Key)
		}
	}
	return s.keptKeys(keys)
}

// keptKeys sorts keys, and drops duplicates and those of no kept image.
func (s *State) keptKeys(keys []string) []string {
	slices.Sort(keys)
	return slices.DeleteFunc(slices.Compact(keys), func(k string) bool { _, kept := s.Image(k); return !kept })
}

// ImageHolders returns the nodes that have an image and are not dead.
func (s *State) ImageHolders(i KeptImage) (nodes []string) {
	for _, c := range i.Copies {
		if n, _ := s.Node(c.Node); c.Has && !n.Status.gone() {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

// LastCopiesOn returns the images that a drained or leaving node has yet to pass on to a node that stays. With
// AbandonData, it leaves out those that a node has failed to copy.
func (s *State) LastCopiesOn(n Node) []KeptImage {
	if s.AtLevel() < IntegrityLevel || !n.Drained() || n.Status.gone() {
		return nil
	}
	staying := filter(s.Nodes, func(o Node) bool { return !o.Status.gone() && !o.Drained() })
	if len(staying) == 0 && n.LeaveRequested() {
		staying = filter(s.Nodes, func(o Node) bool { return !o.Status.gone() && !o.LeaveRequested() })
	}
	if len(staying) == 0 {
		return nil
	}
	return filter(s.Images, func(i KeptImage) bool {
		if n.AbandonData && slices.ContainsFunc(staying, func(o Node) bool { return i.On(o.ID).Failed }) {
			return false
		}
		return i.On(n.ID).Has && !slices.ContainsFunc(staying, func(o Node) bool { return i.On(o.ID).Has })
	})
}

func (s *State) lastCopyKeys() (keys []string) {
	for _, n := range s.Nodes {
		for _, i := range s.LastCopiesOn(n) {
			keys = append(keys, i.Key)
		}
	}
	return keys
}

// ImageLost reports whether neither a node nor a registry can supply the image of a revision, as far as the nodes
// have reported. Below IntegrityLevel, a dead node counts as a source and a registry does not.
func (s *State) ImageLost(r Revision) bool {
	image, _ := s.Image(r.ImageKey())
	if len(image.Copies) == 0 {
		return false
	}
	if s.AtLevel() < IntegrityLevel {
		return !slices.ContainsFunc(image.Copies, func(c ImageCopy) bool { return c.Has })
	}
	mayPull := func(n Node) bool { return r.Digest != "" && !n.Status.gone() && !image.On(n.ID).Failed }
	return len(s.ImageHolders(image)) == 0 && !slices.ContainsFunc(s.Nodes, mayPull)
}

// RevisionsToRun returns the kept revisions of a deployment whose containers run after a rollback to it.
func (s *State) RevisionsToRun(to Deployment) (revisions []Revision) {
	for _, entry := range to.Services {
		sv, _ := s.Service(entry.Name)
		for _, r := range sv.Revisions {
			if r.Number == entry.Revision && !sv.Removing && !sv.skipsRunOf(r) {
				revisions = append(revisions, r)
			}
		}
	}
	return revisions
}

// skipsRunOf reports whether the rollback of a project returns to a revision without running it.
func (sv Service) skipsRunOf(r Revision) bool {
	return r.Spec.RunOnce || (r.Spec.MayComplete() && sv.Completed())
}

// DataRollbackRevisions returns the revisions that a rollback with data has yet to return to and start. Below
// IntegrityLevel there are none, because older nodes would not fetch their images.
func (s *State) DataRollbackRevisions(h ProjectHistory) []Revision {
	if s.AtLevel() < IntegrityLevel || !h.Rollback.InProgress() || h.Rollback.Phase == RollbackStarting {
		return nil
	}
	to, _ := h.Deployment(h.Latest().To)
	return filter(s.RevisionsToRun(to), func(r Revision) bool {
		sv, _ := s.Service(r.Spec.Name)
		return sv.StartPending || slices.Contains(h.Rollback.Running, sv.Name)
	})
}

// rollbackLacksImage reports whether the rollback of a project would start a revision whose image is lost.
func (s *State) rollbackLacksImage(sv Service, to Revision) bool {
	if s.AtLevel() < IntegrityLevel {
		return s.ImageLost(to) && !to.Spec.RunOnce
	}
	return s.ImageLost(to) && !sv.skipsRunOf(to)
}

// hasYetToStart reports whether a service that a rollback leaves at its revision still needs that one's image.
func (s *State) hasYetToStart(sv Service) bool {
	if s.AtLevel() < IntegrityLevel {
		return false
	}
	if sv.Stopped {
		return sv.StartPending || slices.Contains(s.History(sv.Spec.Project).Rollback.Running, sv.Name)
	}
	return !slices.ContainsFunc(s.rows(sv.Name), func(row Container) bool {
		return row.Observed == Running && sameImage(sv.RevisionOf(row), sv.Newest())
	})
}

// CheckRollbackImage refuses to replace the containers of a service with those of a revision whose image is lost.
func (s *State) CheckRollbackImage(sv Service, to Revision) error {
	registryUnchecked := to.Digest != "" && s.AtLevel() < IntegrityLevel
	if to.Build == sv.Newest().Build || registryUnchecked || !s.ImageLost(to) {
		return nil
	}
	return fmt.Errorf("%w: cannot roll back to revision %d of service %s, because no node has image %s any more%s: "+
		"apply the earlier file instead", ErrOutOfRange, to.Number, sv.Name, to.Spec.Image, s.lostImageDetail(to))
}

// lostImageDetail says, for appending to a refusal, what would bring a lost image back.
func (s *State) lostImageDetail(r Revision) (detail string) {
	if s.AtLevel() < IntegrityLevel {
		return ""
	}
	image, _ := s.Image(r.ImageKey())
	for _, c := range image.Copies {
		if c.Has {
			return fmt.Sprintf(" (except %s, which is down)", c.Node)
		}
		if c.Failed && r.Digest != "" {
			detail = fmt.Sprintf(", and it cannot be pulled (%s)", c.Reason)
		}
	}
	return detail
}

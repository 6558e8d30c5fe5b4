package snapshot

import (
	"slices"

	"orch/agent/cluster/snapshot"
	"orch/fsm"
)

// imageChoice is how a service whose update is left out gets the image of its last good revision. The name
// of that image may mean the update's by now.
type imageChoice struct {
	rollBackTo uint64 // a revision that the cluster still has
	digest     string
	unknown    bool // only the name is left
}

// chooseImage takes a service of a snapshot, and the cluster's service of that name, if any.
func chooseImage(s, old fsm.Service, update snapshot.LeftOut) imageChoice {
	good := s.Newest()
	hasImage := func(r fsm.Revision) bool { return r.Spec.Image == good.Spec.Image && r.ImageKey() == good.ImageKey() }
	isGood := func(r fsm.Revision) bool { return r.Number == update.Good && hasImage(r) }
	switch {
	case update.Good == 0 || update.Image != good.Spec.Image || good.ImageKey() == "":
	case !old.Removing && hasImage(old.Newest()):
	case good.Digest != "":
		return imageChoice{digest: good.Digest}
	case !old.Removing && slices.ContainsFunc(old.Revisions, isGood):
		return imageChoice{rollBackTo: update.Good}
	default:
		return imageChoice{unknown: true}
	}
	return imageChoice{}
}

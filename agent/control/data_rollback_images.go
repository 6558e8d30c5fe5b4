package control

import (
	"cmp"
	"fmt"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// revisionsToFetch returns the revisions whose images a rollback with data must have to go on. Once it restores
// volumes, it can no longer be given up for an image.
func revisionsToFetch(v *fsm.State, h fsm.ProjectHistory) []fsm.Revision {
	if h.Rollback.Phase == fsm.RollbackRestoring {
		return nil
	}
	return v.DataRollbackRevisions(h)
}

// rollbackImageProgress reports whether a rollback with data waits for an image, or why it cannot get one.
func rollbackImageProgress(v *fsm.State, h fsm.ProjectHistory, now int64) (waits bool, failure string) {
	for _, r := range revisionsToFetch(v, h) {
		image, tracked := v.Image(r.ImageKey())
		if !tracked {
			continue
		}

		var available, fetching bool
		var nodeFailure string
		for _, n := range possibleNodes(v, r.Spec) {
			switch c := image.On(n.ID); {
			case c.Has:
				available = true
			case pullFailedSince(c, h.Rollback.Since, now):
				nodeFailure = fmt.Sprintf("node %s cannot get image %s: %s", n.ID, r.Spec.Image, c.Reason)
				if hasData(v, r.Spec) && hostsService(v, r.Spec, n.ID) {
					return false, nodeFailure
				}
			default:
				fetching = true
				waits = waits || hostsService(v, r.Spec, n.ID)
			}
		}

		if !available && fetching {
			waits = true
		} else if !available {
			failure = cmp.Or(failure, nodeFailure)
		}
	}

	return waits, failure
}

// dataRollbackImages returns the copies that the next step of a rollback with data relies on.
func dataRollbackImages(v *fsm.State, h fsm.ProjectHistory) (required []requiredImage) {
	for _, r := range revisionsToFetch(v, h) {
		image, _ := v.Image(r.ImageKey())
		for _, n := range possibleNodes(v, r.Spec) {
			mayStartThere := !hasData(v, r.Spec) || hostsService(v, r.Spec, n.ID)
			if mayStartThere && image.On(n.ID).Has {
				bestEffort := !hasRowOn(v, r.Spec.Name, n.ID)
				required = append(required, requiredImage{nodeImage{n.ID, image.Key}, bestEffort})
			}
		}
	}
	return required
}

// possibleNodes returns the nodes on which a service may start after a rollback.
func possibleNodes(v *fsm.State, spec appspec.Spec) (nodes []fsm.Node) {
	for _, n := range v.Nodes {
		if isEligible(spec, n) || (!isDown(n.Status) && hostsService(v, spec, n.ID)) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// hostsService reports whether a node has a container of a service, or a volume of the spec.
func hostsService(v *fsm.State, spec appspec.Spec, node string) bool {
	return hasRowOn(v, spec.Name, node) || slices.ContainsFunc(v.Volumes, func(r fsm.VolumeRecord) bool {
		_, mounted := spec.Volume(r.Name())
		return mounted && r.Node == node
	})
}

func hasRowOn(v *fsm.State, service, node string) bool {
	return slices.ContainsFunc(v.Rows(service), func(row fsm.Container) bool { return row.Node == node })
}

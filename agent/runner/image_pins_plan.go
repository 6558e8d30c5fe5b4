package runner

import (
	"slices"

	"orch/fsm"
)

// PinsToCreate returns a revision for each image that a row's node pins before it stops the row's container.
// A crash gets no pin, because that would delay it, and the exited container keeps its image in use.
func PinsToCreate(v *fsm.State, row fsm.Container) []fsm.Revision {
	sv, _ := v.Service(row.Service)
	awaitsUpdate := sv.Newest().Outcome == fsm.Rolling && row.Build != sv.Newest().Build
	restartsAfterStop := row.NextNode != "" || row.Paused
	if !awaitsUpdate && !restartsAfterStop {
		return nil
	}

	return slices.DeleteFunc(PinsToKeep(v, row.Service), func(r fsm.Revision) bool {
		image, _ := v.Image(r.ImageKey())
		return !image.On(row.Node).Has
	})
}

// PinsToKeep returns a revision for each image whose pins stay: what a service runs, is updated to, or would be rolled
// back to. It returns none once the rollout has ended and all containers run again, on whichever node.
func PinsToKeep(v *fsm.State, service string) (revisions []fsm.Revision) {
	sv, exists := v.Service(service)
	if !exists || !staysRunning(sv) || !v.ServiceStopsFirst(sv) {
		return nil
	}

	rows := v.Rows(service)
	isRolling := sv.Newest().Outcome == fsm.Rolling
	if !isRolling && !slices.ContainsFunc(rows, isInterrupted) {
		return nil
	}

	add := func(r fsm.Revision) {
		hasSameImage := func(other fsm.Revision) bool { return other.ImageKey() == r.ImageKey() }
		if !slices.ContainsFunc(revisions, hasSameImage) {
			revisions = append(revisions, r)
		}
	}

	add(sv.Newest())
	for _, row := range rows {
		add(sv.RevisionOf(row))
	}
	if good, found := sv.LastGood(); found && isRolling {
		add(good)
	}

	return revisions
}

func staysRunning(sv fsm.Service) bool { return !sv.Stopped && !sv.Removing && !sv.Spec.RunOnce }

func isInterrupted(row fsm.Container) bool {
	return row.Desired != fsm.Running || row.Observed != fsm.Running
}

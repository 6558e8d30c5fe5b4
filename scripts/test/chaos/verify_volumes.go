package chaos

import "orch/fsm"

// checkNoOutdatedVolumes finds false alarms, also those that have ended. No case puts an older disk back.
func checkNoOutdatedVolumes(r *Record) (violations []string) {
	for _, final := range r.FinalStates {
		for _, volume := range final.State.Volumes {
			if volume.Outdated {
				violations = append(violations, final.Node+": "+volume.Key+" "+volume.OutdatedReason())
			}
		}
		for _, e := range final.State.Events {
			if e.Kind == fsm.EventVolumeOutdated {
				violations = append(violations, final.Node+": "+e.Reason)
			}
		}
	}
	return violations
}

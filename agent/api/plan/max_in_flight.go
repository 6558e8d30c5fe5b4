package plan

import (
	"fmt"

	"orch/fsm"
	"orch/fsm/appspec"
)

// maxSuggestedWorkers keeps the suggested max_in_flight within the range of that key.
const maxSuggestedWorkers = 500_000

// maxInFlightNote suggests a limit for a service that says how many requests a container serves at once.
func maxInFlightNote(v *fsm.State, spec appspec.Spec, p Plan) string {
	advice := MaxInFlightAdvice(spec)
	if advice == "" || spec.Scale.Workers == 0 || p.Idle() || v.AtLevel() < fsm.ExplicitSettingsLevel {
		return ""
	}

	return "scale.workers limits nothing, so in an overload requests pile up in the containers; " +
		"to make them wait in the nodes, " + advice
}

// MaxInFlightAdvice names the line that limits a service's requests. It is empty if the service has a limit, or
// cannot have one. The line allows twice the workers, so that a worker's next request is already there.
func MaxInFlightAdvice(spec appspec.Spec) string {
	if spec.MaxInFlight != 0 || spec.Protocol == appspec.TCP || spec.RunOnce {
		return ""
	}

	const inCompose = " (in a Compose file, under x-orch)"
	if workers := spec.Scale.Workers; workers > 0 {
		return fmt.Sprintf("write 'max_in_flight: %d'", 2*min(workers, maxSuggestedWorkers)) + inCompose
	}
	return "write 'max_in_flight: N'" + inCompose + ", where N is twice the requests that a container serves at once"
}

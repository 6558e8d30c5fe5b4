package control

import (
	"fmt"

	"orch/fsm"
)

// judgedByResponses reports whether rollout.max_errors applies to a service's newest revision. It
// does not apply to a first version or to a rollback.
func judgedByResponses(sv fsm.Service) bool {
	r := sv.Newest()
	isForwardUpdate := r.Build > 1 && r.From == 0
	return sv.Spec.Rollout.MaxErrors != "" && r.Outcome == fsm.Rolling &&
		isForwardUpdate && !sv.BuildWasGood(r.Build)
}

// responseFailure returns why the responses of the newest revision fail its rollout, or "".
func responseFailure(sv fsm.Service) string {
	responses, limit := sv.Newest().Responses, sv.Spec.Rollout.MaxErrors
	if !judgedByResponses(sv) || !responses.Exceeds(limit) {
		return ""
	}
	return fmt.Sprintf("more failed requests than rollout.max_errors (%s) allows: %s", limit, responses.Summary())
}

// hasTooFewRequests reports whether a rollout would succeed without a verdict on its responses.
func hasTooFewRequests(sv fsm.Service) bool {
	return judgedByResponses(sv) && sv.Newest().Responses.TooFew(sv.Spec.Rollout.MaxErrors)
}

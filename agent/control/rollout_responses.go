package control

import (
	"fmt"
	"time"

	"orch/fsm"
)

const noResponseReason = "the new version has not responded to any of its requests"

// minHungRequests is how many requests must fail for the rollback of a version that has responded to none. Fewer
// may be the long polls of one visitor.
const minHungRequests = 5

// responseFailure returns why the responses of the newest revision fail its rollout, or "".
func responseFailure(sv fsm.Service, now int64) string {
	responses, limit := sv.Newest().Responses, sv.Spec.Rollout.MaxErrors
	if sv.JudgedByResponses() && responses.Exceeds(limit) {
		return fmt.Sprintf("more failed requests than rollout.max_errors (%s) allows: %s", limit, responses.Summary())
	}

	// A quiet service never collects enough requests for that comparison.
	failsAlone := responses.New.Failures >= minHungRequests && responses.Old.Failures == 0
	if lacksResponse(sv) && now >= responseDeadline(sv) && failsAlone {
		return noResponseReason + ": " + responses.Summary()
	}
	return ""
}

// hasTooFewRequests reports whether a rollout would succeed without a verdict on its responses.
func hasTooFewRequests(sv fsm.Service) bool {
	return sv.JudgedByResponses() && sv.Newest().Responses.TooFew(sv.Spec.Rollout.MaxErrors)
}

// lacksResponse reports whether the newest revision has been sent requests, and has responded to none.
func lacksResponse(sv fsm.Service) bool {
	return sv.Newest().FirstResponse == fsm.FirstResponseAwaited && sv.JudgedByResponses()
}

// responseDeadline returns the time (ms) at which an update goes on without a first response.
func responseDeadline(sv fsm.Service) int64 {
	return sv.Newest().ResponseWaitFrom + time.Duration(sv.Spec.Rollout.HealthyWithin).Milliseconds()
}

// awaitsResponse reports whether an update waits for its first response. Requests that hang count as failures only
// once they end, and can be compared only while the old version still serves.
func awaitsResponse(sv fsm.Service, now int64) bool {
	return lacksResponse(sv) && now < responseDeadline(sv)
}

// successReason returns the code and reason of an update that is rolled out.
func (s replicaSet) successReason() (fsm.CauseCode, string) {
	sv := s.service
	reason := fmt.Sprintf("%d of %d containers updated and healthy", len(s.kept), s.wanted)

	switch {
	case sv.Completed():
		return fsm.CauseOther, "completed with exit code 0"
	case lacksResponse(sv):
		return fsm.CauseTooFewRequests, reason + ", but " + noResponseReason + ", so it may hang"
	case hasTooFewRequests(sv):
		return fsm.CauseTooFewRequests, reason + fsm.ReasonTooFewRequests
	}
	return fsm.CauseOther, reason
}

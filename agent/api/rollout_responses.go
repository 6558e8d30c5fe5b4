package api

import (
	"strings"

	"orch/fsm"
)

// RolloutResponses describes the responses of both versions in the seconds in which both served.
type RolloutResponses struct {
	New VersionResponses `json:"new"`
	Old VersionResponses `json:"old"`
	// TooFew is true if the rollout succeeded with too few requests to check rollout.max_errors.
	TooFew bool `json:"too_few,omitempty"`
}

// VersionResponses describes the responses of one version.
type VersionResponses struct {
	Requests int64 `json:"requests"`
	Failures int64 `json:"failures"`
	// LatencyMS is the mean time until the response header or the failure.
	LatencyMS float64 `json:"latency_ms"`
}

func responsesOf(r fsm.Revision) RolloutResponses {
	version := func(c fsm.ResponseCounts) VersionResponses {
		return VersionResponses{c.Requests, c.Failures, float64(c.LatencyUS/max(1, c.Requests)) / 1000}
	}
	return RolloutResponses{version(r.Responses.New), version(r.Responses.Old), strings.HasSuffix(r.Reason, fsm.ReasonTooFewRequests)}
}

// maxErrorsIgnored is the plan's note on a spec that was sent without rollout.max_errors.
const maxErrorsIgnored = "rollout.max_errors is ignored because the cluster has not finished its upgrade. " +
	"Apply this file again after 'orchctl upgrade --finish'"

// maxErrorsNote warns if a plan leaves no old container to compare the new version with.
func maxErrorsNote(spec fsm.Spec, p Plan) string {
	if spec.Rollout.MaxErrors == "" || !p.Pause {
		return ""
	}
	return "rollout.max_errors cannot be checked, because the old version stops before the new one starts"
}

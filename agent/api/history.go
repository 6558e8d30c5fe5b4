package api

import (
	"slices"
	"time"

	"orch/fsm"
)

// RevisionInfo is a revision as `history` shows it.
type RevisionInfo struct {
	Revision uint64      `json:"revision"`
	Build    uint64      `json:"build"`
	Image    string      `json:"image"`
	At       time.Time   `json:"at"`
	By       string      `json:"by"`
	Why      string      `json:"why"`
	From     uint64      `json:"from"` // the revision it rolls back to, or 0
	Outcome  fsm.Outcome `json:"outcome"`
	Reason   string      `json:"reason"`
	Changes  []Change    `json:"changes"` // compared with the previous revision
	// Lost is set if no node has its image anymore.
	Lost bool `json:"lost,omitempty"`

	Responses RolloutResponses `json:"responses,omitzero"`

	RevisionProgress
}

// revisionHistory returns the revisions of a service, newest first.
func revisionHistory(v *fsm.State, sv fsm.Service) []RevisionInfo {
	out := make([]RevisionInfo, 0, len(sv.Revisions))
	for i, r := range sv.Revisions {
		info := RevisionInfo{
			Revision: r.Number, Build: r.Build, Image: r.Spec.Image, At: time.UnixMilli(r.At).UTC(), By: r.By, Why: DisplayWhy(r),
			From: r.From, Outcome: r.Outcome, Reason: DisplayRowReason(r.Reason), Changes: []Change{}, Responses: responsesOf(r),
		}
		info.RevisionProgress = progressOf(v, sv, r)
		info.Lost = v.ImageLost(r)
		if i > 0 {
			info.Changes = Diff(sv.Revisions[i-1].Spec, r.Spec)
		}
		out = append(out, info)
	}
	slices.Reverse(out)
	return out
}

// RolloutResponses describes the responses of both versions in the seconds in which both served.
type RolloutResponses struct {
	New VersionResponses `json:"new"`
	Old VersionResponses `json:"old"`
	// TooFew is true if the rollout succeeded with too few requests to check rollout.max_errors.
	TooFew bool `json:"too_few,omitempty"`
	// NoResponse is true if it succeeded although the new version had responded to none of its requests.
	NoResponse bool `json:"no_response,omitempty"`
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
	tooFew := r.Code.OrParsed(fsm.TextOfRevision, r.Reason) == fsm.CauseTooFewRequests
	noResponse := tooFew && r.FirstResponse == fsm.FirstResponseAwaited
	return RolloutResponses{version(r.Responses.New), version(r.Responses.Old), tooFew, noResponse}
}

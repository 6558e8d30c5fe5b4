package fsm

import (
	"cmp"
	"slices"

	"orch/fsm/appspec"
)

// ResponseReport is what the proxy of one node has seen of the current rollout.
type ResponseReport struct {
	Node  string     `json:"node"`
	Total Comparison `json:"total"`
}

// These limits of one report keep the sum over a thousand nodes from overflowing.
const (
	maxReportedRequests  = 1 << 33
	maxReportedLatencyUS = 1 << 53
)

func (c Comparison) inRange() bool {
	within := func(n, limit int64) bool { return n >= 0 && n <= limit }
	for _, v := range []ResponseCounts{c.New, c.Old} {
		if !within(v.Requests, maxReportedRequests) || !within(v.Failures, v.Requests) || !within(v.LatencyUS, maxReportedLatencyUS) {
			return false
		}
	}
	limit := min(c.New.Requests, c.Old.Requests) * comparisonScale
	return within(max(c.Excess, -c.Excess), limit) && within(c.Variance, limit) && within(c.Weight, limit)
}

func (sv Service) findReport(node string) (int, bool) {
	return slices.BinarySearchFunc(sv.ResponseReports, node, func(r ResponseReport, node string) int { return cmp.Compare(r.Node, node) })
}

// ReportedBy returns the totals that a node has reported for the current rollout.
func (sv Service) ReportedBy(node string) Comparison {
	if i, ok := sv.findReport(node); ok {
		return sv.ResponseReports[i].Total
	}
	return Comparison{}
}

// CountsBuilds reports whether the proxy should count a service's responses for each build. That
// is while a build that has never been good replaces another, or its first response is watched for.
func CountsBuilds(v *State, s Service) bool {
	newest := s.Newest()
	servesRequests := s.Spec.Protocol != appspec.TCP && !s.Spec.RunOnce
	if v.AtLevel() < TrafficLevel || !servesRequests {
		return false
	}
	if WatchesFirstResponse(v, s) {
		return true
	}

	rollsOutNewBuild := newest.Outcome == Rolling && !s.BuildWasGood(newest.Build)
	return rollsOutNewBuild &&
		slices.ContainsFunc(v.Rows(s.Name), func(c Container) bool { return c.Build != newest.Build })
}

// WatchesFirstResponse reports whether the proxy should look for the first response of a service's newest build.
func WatchesFirstResponse(v *State, s Service) bool {
	return v.AtLevel() >= ExplicitSettingsLevel && s.JudgedByResponses() &&
		s.Newest().FirstResponse != FirstResponseSeen
}

package fsm

import (
	"cmp"
	"fmt"
	"slices"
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

func (s Spec) checkMaxErrors(check func(ok bool, key string, value any, want string)) {
	const key = "rollout.max_errors"
	if s.Rollout.MaxErrors == "" {
		return
	}
	n, ok := s.Rollout.MaxErrors.number()
	check(ok && n < 100, key, fmt.Sprintf("%q", s.Rollout.MaxErrors), "a percentage below 100% with its sign, such as 5% or 0.5%")
	if s.RunOnce {
		check(false, key, "", runOnceConflict)
		return
	}
	check(s.Protocol != TCP, key, "", "cannot be set for a TCP service, whose responses the proxy does not read: use rollout.check instead")
}

// CountsBuilds reports whether the proxy should count a service's responses for each build. That
// is while a build that has never been good replaces another, or its first response is watched for.
func CountsBuilds(v *State, s Service) bool {
	newest := s.Newest()
	servesRequests := s.Spec.Protocol != TCP && !s.Spec.RunOnce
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

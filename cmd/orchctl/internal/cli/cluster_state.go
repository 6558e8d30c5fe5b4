package cli

import (
	"fmt"

	"orch/agent/api"
	"orch/fsm"
)

// StatusProblems returns one line for each problem in s.
func StatusProblems(s api.Status) (out []string) {
	if s.ClusterID == "" {
		return []string{"this node is not in a cluster"}
	}
	if problem := QuorumProblem(s); problem != "" {
		out = append(out, problem)
	}
	for _, i := range s.Impaired {
		if NeedsAttention(i) {
			out = append(out, DisplayName(i.What)+": "+i.Reason)
		}
	}
	for _, v := range s.Services {
		if v.Healthy < v.Desired && !v.Preview {
			out = append(out, fmt.Sprintf("service %s: %d of %d containers are healthy", v.Name, v.Healthy, v.Desired))
		}
	}
	return out
}

// QuorumProblem describes a cluster that still has a leader although most voters do not respond, or returns "".
// No impairment reports that until the leader steps down.
func QuorumProblem(s api.Status) string {
	votes := s.Votes
	if s.Leader == "" || votes.All == 0 || fsm.Majority(votes.Able, votes.All) {
		return ""
	}
	return fmt.Sprintf("only %d of %d voters available", votes.Able, votes.All)
}

// NeedsAttention is false for an impairment that is harmless, or repeats the state of a service.
func NeedsAttention(i api.Impairment) bool {
	return !IsHarmless(i) && i.What != api.ServiceDownImpairment
}

// IsHarmless reports whether an impairment is already resolved, or does not affect service.
func IsHarmless(i api.Impairment) bool { return i.What == "restarted" || i.What == "slow disk" }

// ServiceNames lists the services in s.
func ServiceNames(s api.Status) (out []string) {
	for _, v := range s.Services {
		out = append(out, v.Name)
	}
	return out
}

// DescribeResponses summarizes the responses of one version during a rollout.
func DescribeResponses(v api.VersionResponses) string {
	share := 100 * float64(v.Failures) / float64(max(1, v.Requests))
	return fmt.Sprintf("%d of %d failed (%.1f%%), mean latency %.1f ms", v.Failures, v.Requests, share, v.LatencyMS)
}

// The values of the argument sizes of api.Client's Images and Volumes.
const (
	WithSizes    = true
	WithoutSizes = false
)

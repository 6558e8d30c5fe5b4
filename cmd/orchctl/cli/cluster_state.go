package cli

import (
	"fmt"

	"orch/agent/api"
	"orch/fsm"
)

// ErrNoCluster is the error of a command that lists what a cluster has, on a node that is in none.
var ErrNoCluster = fmt.Errorf("%w; create one with 'orchctl init', or join one with 'orchctl join ADDR'",
	api.ErrNotMember)

// StatusProblems returns one line for each problem in s.
func StatusProblems(s api.Status) (out []string) {
	if s.ClusterID == "" {
		return []string{"this node is not in a cluster"}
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

// OldestNodeLevel is the level that release 1.0.0 supports.
const OldestNodeLevel = fsm.ExplicitSettingsLevel

package api

import (
	"time"

	"orch/agent/api/stats"
	"orch/fsm"
)

// RequestAlert says that a service is failing or slow.
type RequestAlert struct {
	// Count of the Requests of the last two minutes failed, were given up, or took longer than alert.p95.
	Count    uint64 `json:"count"`
	Requests uint64 `json:"requests"`
	// Since is when it began.
	Since time.Time `json:"since"`
	// Reason has the share, and Advice the deployment before it and the next command. If clients give up, they
	// also have the possible causes and what to write. Neither has a path.
	Reason string `json:"reason"`
	Advice string `json:"advice"`
}

// Measurements are what only one node knows about the services.
type Measurements struct {
	// Requests has the services that had any lately.
	Requests map[string]stats.RecentRequests `json:"requests,omitempty"`
	Warnings []ResourceWarning               `json:"warnings,omitempty"`
	// Unanswered has those of Requests of which none succeeded, with the requests that clients gave up.
	Unanswered map[string]stats.RecentProblems `json:"unanswered,omitempty"`
	// SinceRollout has the part of Requests that came after the end of each service's latest good rollout.
	SinceRollout map[string]stats.RecentCounts `json:"since_rollout,omitempty"`
	// Outcomes and OutcomesSinceRollout have the services with requests that failed or waited long, by container.
	Outcomes             map[string]stats.RecentOutcomes `json:"outcomes,omitempty"`
	OutcomesSinceRollout map[string]stats.RecentOutcomes `json:"outcomes_since_rollout,omitempty"`
	// Queueing has the services whose requests keep waiting in the node, and for how long they have. They
	// wait there for the service's max_in_flight or the node's --max-in-flight; otherwise in the containers.
	Queueing map[string]time.Duration `json:"queueing_ns,omitempty"`
	Faults   []NodeFault              `json:"faults,omitempty"`
}

// ResourceWarning says that memory or a disk is about to run out. It is a note of the status, and is notified.
type ResourceWarning struct {
	// Code is "memory", "low-memory" or "disk-filling". Together with Subject it identifies the warning on its node.
	Code    fsm.CauseCode `json:"code"`
	Subject string        `json:"subject"` // a service, "machine", or a directory
	Service string        `json:"service,omitempty"`
	Reason  string        `json:"reason"`
	Advice  string        `json:"advice"`
}

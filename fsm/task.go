package fsm

import (
	"fmt"
	"slices"
)

// Task is a run of a service's before command, which must succeed before the newest build is rolled
// out.
type Task struct {
	Build   uint64 `json:"build"`   // the TaskID of the revisions that it is for
	Attempt int    `json:"attempt"` // from 1; incremented after a lost node or a cancellation
	Node    string `json:"node"`
	Phase   Phase  `json:"phase"` // Running, or Stopped
	Good    bool   `json:"good,omitempty"`
	Reason  string `json:"reason,omitempty"`
	// Began is the time (ms) at which this attempt started.
	Began int64 `json:"began,omitempty" level:"12"`
	// TimedOut is set if it exceeded before_timeout. Its phase stays Running until its container
	// has exited.
	TimedOut bool `json:"timed_out,omitempty" level:"12"`
	// Canceled is set if it was stopped without a result. It runs again if it is still needed.
	Canceled bool `json:"canceled,omitempty" level:"12"`
}

// checkNodeAcceptsRun returns why a before command or a job may not begin on a node, or nil.
func (s *State) checkNodeAcceptsRun(node string) error {
	n, ok := s.Node(node)
	if !ok || n.Status.gone() {
		return fmt.Errorf("%w: %q", ErrNodeDown, node)
	}
	if n.Rebooting { // the run was planned before the reboot began, which no longer waits for it
		return fmt.Errorf("%w: node %s is being rebooted", ErrStale, node)
	}
	return nil
}

// NeedsBeforeTask reports whether the newest build must wait for its before command to succeed. A
// rollback does not need it, unless the target version had failed.
func (sv Service) NeedsBeforeTask() bool {
	newest := sv.Newest()
	ran := slices.ContainsFunc(sv.Revisions, func(r Revision) bool {
		isReplacedTarget := r.Outcome == Replaced && r.Number == newest.From
		return r.TaskID() == newest.TaskID() && (r.Outcome == Good || isReplacedTarget)
	})
	return len(sv.Spec.Before) > 0 && !ran && !newest.SkipsBefore &&
		!(sv.Task.Build == newest.TaskID() && sv.Task.Good)
}

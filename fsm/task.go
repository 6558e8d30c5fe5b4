package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"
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

// BeginTask makes a node run the before command of a service's newest build. Attempt is the
// previous attempt, or 0 for the first of a build.
type BeginTask struct {
	Service string `json:"service" level:"8"`
	Build   uint64 `json:"build"`
	Attempt int    `json:"attempt,omitempty"`
	Node    string `json:"node"`
	Reason  string `json:"reason,omitempty"`
}

// EndTask is the node's report that a task has finished.
type EndTask struct {
	Service string    `json:"service" level:"8"`
	Build   uint64    `json:"build"`
	Attempt int       `json:"attempt"`
	Node    string    `json:"node"`
	Good    bool      `json:"good,omitempty"`
	Reason  string    `json:"reason,omitempty"`
	Code    CauseCode `json:"code,omitempty" level:"19"`
	// Canceled is set if it was stopped, or its node was lost, after it was no longer needed.
	Canceled bool `json:"canceled,omitempty" level:"12"`
}

// Kind implements Command.
func (BeginTask) Kind() Kind { return KindBeginTask }

// Kind implements Command.
func (EndTask) Kind() Kind { return KindEndTask }

func (t BeginTask) apply(d *draft) (any, error) {
	s, err := d.editService(t.Service)
	if err != nil {
		return nil, err
	}
	if newest := s.Newest().TaskID(); newest != t.Build || s.Removing {
		return nil, fmt.Errorf("%w: service %s is at build %d, not %d", ErrStale, t.Service, newest, t.Build)
	}
	if d.AtLevel() >= DeploymentLevel && (s.Stopped || s.Newest().SkipsBefore) {
		return nil, fmt.Errorf("%w: service %s was stopped or rolled back", ErrStale, t.Service)
	}
	if d.AtLevel() >= TaskLevel && s.Task.Phase == Running && s.Task.Build != t.Build {
		return nil, fmt.Errorf("%w: an earlier before command of %s is still running", ErrStale, t.Service)
	}
	last := 0
	if s.Task.Build == t.Build {
		last = s.Task.Attempt
	}
	hasResult := s.Task.Build == t.Build && (s.Task.Good || s.Task.Failed())
	if last != t.Attempt || hasResult {
		return nil, fmt.Errorf("%w: attempt %d of %s has already started or finished", ErrStale, last, t.Service)
	}
	if err := d.checkNodeAcceptsRun(t.Node); err != nil {
		return nil, err
	}
	if err := d.claimVolumes(s.Spec, 0, t.Node); err != nil {
		return nil, err
	}
	s.Index = d.index
	s.Task = Task{Build: t.Build, Attempt: last + 1, Node: t.Node, Phase: Running}
	if d.AtLevel() >= TaskLevel {
		s.Task.Began = d.Stamp
	}
	d.addEvent("task-begun", t.Service, 0, t.Node, t.Reason)
	d.recordMigration(*s, d.Stamp)
	return nil, nil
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

func (t EndTask) apply(d *draft) (any, error) {
	s, err := d.editService(t.Service)
	if err != nil {
		return nil, err
	}
	if s.Task.Build != t.Build || s.Task.Attempt != t.Attempt || s.Task.Node != t.Node {
		return nil, fmt.Errorf("%w: another task of %s is in progress", ErrStale, t.Service)
	}
	if s.Task.Phase == Stopped {
		return nil, nil
	}
	s.Index = d.index
	s.Task.Phase = Stopped
	if !s.Task.TimedOut {
		s.Task.Good = t.Good
		s.Task.Canceled = t.Canceled
		s.Task.Reason = truncate(t.Reason)
	} else {
		t.Code = "" // it belongs to the reason that is dropped
	}
	if t.Good {
		d.markUsed(d.VolumesOf(s.TaskRevision().Spec, 0), t.Node)
	}
	d.addCausedEvent(Event{Kind: "task-ended", Service: t.Service, Node: t.Node}, t.Code, s.Task.Reason)
	if d.AtLevel() >= TaskLevel {
		d.removeServiceIfEmpty(t.Service)
	}
	return nil, nil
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

// checkCommand validates a command that runs in a container of its own.
func checkCommand(check func(ok bool, key string, value any, want string), key string, command []string) {
	for i, arg := range command {
		check(!strings.Contains(arg, "\x00") && (i > 0 || arg != ""), fmt.Sprintf("%s[%d]", key, i), fmt.Sprintf("%q", arg),
			"a program and its arguments as list items")
	}
}

// checkBefore validates the before command of a spec.
func (s Spec) checkBefore(check func(ok bool, key string, value any, want string)) {
	checkCommand(check, "before", s.Before)
	limit := time.Duration(s.BeforeTimeout)
	check(limit == 0 || limit >= time.Second, "before_timeout", FormatDuration(limit), "at least 1s; omit it for no limit")
	check(limit == 0 || len(s.Before) > 0, "before_timeout", "", "requires a before command: add one, or remove before_timeout")
}

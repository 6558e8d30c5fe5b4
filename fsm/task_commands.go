package fsm

import "fmt"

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

// TimeOutTask fails a task that has exceeded before_timeout. Its node then stops it, and reports
// the end with EndTask.
type TimeOutTask struct {
	Service string `json:"service" level:"12"`
	Build   uint64 `json:"build"`
	Attempt int    `json:"attempt"`
	Reason  string `json:"reason,omitempty"`
}

// Kind implements Command.
func (BeginTask) Kind() Kind   { return KindBeginTask }
func (EndTask) Kind() Kind     { return KindEndTask }
func (TimeOutTask) Kind() Kind { return KindTimeOutTask }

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
	d.dropSucceededMigrations()
	if d.AtLevel() >= TaskLevel {
		d.removeServiceIfEmpty(t.Service)
	}

	return nil, nil
}

func (t TimeOutTask) apply(d *draft) (any, error) {
	s, err := d.editService(t.Service)
	if err != nil {
		return nil, err
	}
	if s.Task.Build != t.Build || s.Task.Attempt != t.Attempt || s.Task.Phase != Running {
		return nil, fmt.Errorf("%w: that before command of %s is not running", ErrStale, t.Service)
	}
	if s.Task.TimedOut {
		return nil, nil
	}
	s.Index = d.index
	s.Task.TimedOut, s.Task.Reason = true, truncate(t.Reason)
	d.addEvent("task-timed-out", t.Service, 0, s.Task.Node, t.Reason)
	return nil, nil
}

package fsm

import (
	"fmt"
	"slices"
)

// ScheduleJob sets the next due time of a job. An empty Schedule is for a job that the spec no longer
// has, and removes its record unless a run is active.
type ScheduleJob struct {
	Service  string `json:"service" level:"13"`
	Job      string `json:"job"`
	Seen     uint64 `json:"seen"` // JobState.Index
	Schedule string `json:"schedule,omitempty"`
	Now      int64  `json:"now,omitempty"` // wall-clock time, ms
	Next     int64  `json:"next,omitempty"`
}

// RequestJob asks for a run outside the schedule. ID is unique, so that a retry adds no run.
type RequestJob struct {
	Service string `json:"service" level:"13"`
	Job     string `json:"job"`
	ID      string `json:"id"`
	By      string `json:"by,omitempty"`
}

// BeginJob assigns a new run to a node, or a pending run to another node. Next is the following due
// time if the run is for JobState.Next, and otherwise 0.
type BeginJob struct {
	Service  string `json:"service" level:"13"`
	Job      string `json:"job"`
	Seen     uint64 `json:"seen"` // JobState.Index
	Node     string `json:"node"`
	Revision uint64 `json:"revision"`
	Now      int64  `json:"now"` // wall-clock time, ms
	Next     int64  `json:"next,omitempty"`
}

// ClaimJob permits a node to start the container of a run. Only one Claim is accepted for a run,
// and a daemon forgets its own when it exits, so a run starts at most once.
type ClaimJob struct {
	Service string `json:"service" level:"13"`
	Job     string `json:"job"`
	Run     uint64 `json:"run"`
	Node    string `json:"node"`
	Claim   string `json:"claim"`
}

// EndJob records the result of a run.
type EndJob struct {
	Service string    `json:"service" level:"13"`
	Job     string    `json:"job"`
	Run     uint64    `json:"run"`
	Node    string    `json:"node"`
	Status  JobStatus `json:"status"`
	Reason  string    `json:"reason,omitempty"`
	Code    CauseCode `json:"code,omitempty" level:"19"`
}

// Kind implements Command.
func (ScheduleJob) Kind() Kind { return KindScheduleJob }
func (RequestJob) Kind() Kind  { return KindRequestJob }
func (BeginJob) Kind() Kind    { return KindBeginJob }
func (ClaimJob) Kind() Kind    { return KindClaimJob }
func (EndJob) Kind() Kind      { return KindEndJob }

func (c RequestJob) author() string { return c.By }

// editJob returns a writable copy of a job's record, which it adds if necessary. It leaves
// Service.Index alone, so that a run does not make a user's change stale.
func (d *draft) editJob(service, name string) (*Service, *JobState, error) {
	s, err := d.editService(service)
	if err != nil {
		return nil, nil, err
	}
	i, ok := findJob(s.Jobs, name)
	s.Jobs = slices.Clone(s.Jobs)
	if !ok {
		s.Jobs = slices.Insert(s.Jobs, i, JobState{Name: name})
	}
	s.Jobs[i].Runs = slices.Clone(s.Jobs[i].Runs)
	return s, &s.Jobs[i], nil
}

// editRun returns a writable copy of a run that belongs to node.
func (d *draft) editRun(service, name string, id uint64, node string) (*Service, *JobState, *JobRun, error) {
	s, j, err := d.editJob(service, name)
	if err != nil {
		return nil, nil, nil, err
	}
	i := slices.IndexFunc(j.Runs, func(r JobRun) bool { return r.ID == id && r.Node == node })
	if i < 0 {
		return nil, nil, nil, fmt.Errorf("%w: job %s/%s has no run %d on %s", ErrStale, service, name, id, node)
	}
	return s, j, &j.Runs[i], nil
}

// appendRecent appends to a copy of list, and keeps its last maxJobRuns entries.
func appendRecent[T any](list []T, entry T) []T {
	return append(slices.Clip(list[max(0, len(list)-maxJobRuns+1):]), entry)
}

func (c ScheduleJob) apply(d *draft) (any, error) {
	s, j, err := d.editJob(c.Service, c.Job)
	if err != nil {
		return nil, err
	}

	job, declared := s.Spec.Jobs[c.Job]
	matchesSpec := c.Schedule == "" && j.Index != 0 // it removes an existing record
	if declared {
		matchesSpec = c.Schedule == job.ScheduleKey()
	}
	if j.Index != c.Seen || !matchesSpec {
		return nil, fmt.Errorf("%w: job %s/%s", ErrStale, c.Service, c.Job)
	}

	j.Schedule = c.Schedule
	j.Since = c.Now
	j.Next = c.Next
	j.Index = d.index
	d.Changed = d.index

	if declared {
		return nil, nil
	}
	if _, active := j.ActiveRun(); !active {
		s.Jobs = filter(s.Jobs, func(other JobState) bool { return other.Name != c.Job })
	}

	return nil, nil
}

func (c RequestJob) apply(d *draft) (any, error) {
	s, j, err := d.editJob(c.Service, c.Job)
	if err != nil {
		return nil, err
	}

	run, active := j.ActiveRun()
	switch {
	case c.ID == "" || len(c.ID) > MaxReason:
		return nil, fmt.Errorf("%w: a request needs an ID of at most %d bytes", ErrOutOfRange, MaxReason)
	case j.Request == c.ID || slices.ContainsFunc(j.Runs, func(r JobRun) bool { return r.Request == c.ID }):
		return nil, nil
	case !s.JobWanted(c.Job):
		return nil, fmt.Errorf("%w: job %s/%s was removed, or its service is stopped", ErrStale, c.Service, c.Job)
	case active:
		return nil, fmt.Errorf("%w: a run of job %s/%s is %s on %s; follow it with 'orchctl job logs -f %[2]s/%[3]s'",
			ErrExists, c.Service, c.Job, run.Status, run.Node)
	case j.Request != "":
		return nil, fmt.Errorf("%w: a run of job %s/%s is waiting to start; 'orchctl status' shows why", ErrExists, c.Service, c.Job)
	}

	j.Request, j.Index = c.ID, d.index
	d.addEvent("job-requested", c.Service, 0, "", c.Job)
	return nil, nil
}

func (c BeginJob) apply(d *draft) (any, error) {
	s, j, err := d.editJob(c.Service, c.Job)
	if err != nil {
		return nil, err
	}

	run := JobRun{ID: d.index, Node: c.Node, Revision: c.Revision, Status: JobPending, At: c.Now, Began: d.Stamp}
	spec := s.RunRevision(run).Spec
	last, active := j.ActiveRun()
	rescheduled := c.Next != 0 && j.Schedule != s.Spec.Jobs[c.Job].ScheduleKey()
	runnable := s.JobWanted(c.Job) && len(spec.Jobs[c.Job].Command) > 0
	if j.Index != c.Seen || !runnable || last.Status == JobRunning || rescheduled {
		return nil, fmt.Errorf("%w: job %s/%s", ErrStale, c.Service, c.Job)
	}

	if err := d.checkNodeAcceptsRun(c.Node); err != nil {
		return nil, err
	}
	if err := d.claimVolumes(spec, 0, c.Node); err != nil {
		return nil, err
	}

	if active {
		run.Request, j.Runs = last.Request, j.Runs[:len(j.Runs)-1]
	} else {
		run.Request, j.Request = j.Request, ""
	}

	if c.Next != 0 {
		j.Done = appendRecent(j.Done, j.Next)
		j.Since = c.Now
		j.Next = c.Next
	}

	j.Runs = appendRecent(j.Runs, run)
	j.Index = d.index
	d.Changed = d.index
	return nil, nil
}

func (c ClaimJob) apply(d *draft) (any, error) {
	s, j, run, err := d.editRun(c.Service, c.Job, c.Run, c.Node)
	switch {
	case err != nil:
		return nil, err
	case run.Status == JobRunning && run.Claim == truncate(c.Claim):
		return nil, nil
	case run.Status != JobPending || !s.JobWanted(c.Job):
		return nil, fmt.Errorf("%w: run %d of job %s/%s may not start", ErrStale, c.Run, c.Service, c.Job)
	}
	run.Status = JobRunning
	run.Claim = truncate(c.Claim)
	run.Began = d.Stamp
	j.Index, d.Changed = d.index, d.index
	return nil, nil
}

// apply adds an event only when a job starts or stops failing, so that a frequent job does not
// displace the other events.
func (c EndJob) apply(d *draft) (any, error) {
	if c.Status != JobSucceeded && c.Status != JobCanceled && !c.Status.failed() {
		return nil, fmt.Errorf("%w: invalid result of a run %q", ErrOutOfRange, c.Status)
	}

	_, j, run, err := d.editRun(c.Service, c.Job, c.Run, c.Node)
	if err != nil || !run.Status.Active() {
		return nil, err
	}

	run.Status = c.Status
	run.Reason = truncate(c.Reason)
	run.Claim = ""
	run.Ended = d.Stamp
	j.Index, d.Changed = d.index, d.index

	failing := j.Failure.ID != 0
	switch {
	case c.Status.failed():
		j.Failure = *run
		if !failing {
			d.addCausedEvent(Event{Kind: "job-failed", Service: c.Service, Node: c.Node, Job: c.Job}, c.Code,
				c.Job+": "+c.Reason)
		}
	case c.Status == JobCanceled:
		d.addEvent("job-canceled", c.Service, 0, c.Node, c.Job+": "+c.Reason)
	case failing:
		j.Failure = JobRun{}
		d.addEvent("job-recovered", c.Service, 0, c.Node, c.Job)
	}

	d.removeServiceIfEmpty(c.Service)
	return nil, nil
}

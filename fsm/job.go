package fsm

import (
	"cmp"
	"fmt"
	"slices"
)

// maxJobRuns is how many runs of each job are kept, so that a service has about a hundred at most.
const maxJobRuns = 5

// JobState is the cluster's record of a job. Its due times are wall-clock times (ms) that the leader
// has computed, because cluster time may drift away from the time of day.
type JobState struct {
	Name  string `json:"name"`
	Index uint64 `json:"index"` // the last index that modified it
	// Schedule is the Job.ScheduleKey from which Next was computed, at the time Since.
	Schedule string `json:"schedule,omitempty"`
	Since    int64  `json:"since,omitempty"`
	Next     int64  `json:"next,omitempty"`
	// Done are the last due times that got a run. They get no other if the clock goes back.
	Done []int64 `json:"done,omitempty"`
	// Request is the RequestJob.ID that waits for a run.
	Request string   `json:"request,omitempty"`
	Runs    []JobRun `json:"runs,omitempty"` // oldest first; only the last may be active
	// Failure is the last failed run, until one succeeds.
	Failure JobRun `json:"failure,omitzero"`
}

// JobStatus is the progress or the result of a run.
type JobStatus string

// The states of a run. All but the first two are final.
const (
	JobPending   JobStatus = "pending" // assigned to a node, and certainly not started
	JobRunning   JobStatus = "running"
	JobSucceeded JobStatus = "succeeded"
	JobFailed    JobStatus = "failed"
	JobTimedOut  JobStatus = "timed-out"
	JobLost      JobStatus = "lost"     // its result is unknown
	JobCanceled  JobStatus = "canceled" // its job was removed, or its service stopped
)

// Active reports whether a run has not ended.
func (s JobStatus) Active() bool { return s == JobPending || s == JobRunning }

func (s JobStatus) failed() bool { return s == JobFailed || s == JobTimedOut || s == JobLost }

// JobRun is one run of a job.
type JobRun struct {
	ID       uint64    `json:"id"` // the index that created it
	Node     string    `json:"node"`
	Revision uint64    `json:"revision"`
	Status   JobStatus `json:"status"`
	Reason   string    `json:"reason,omitempty"`
	Request  string    `json:"request,omitempty"` // see JobState.Request
	Claim    string    `json:"claim,omitempty"`   // see ClaimJob
	// At is the wall-clock time (ms) at which it was assigned.
	At int64 `json:"at"`
	// Began is the timestamp (ms) of its assignment and then of its start, and Ended that of its result.
	Began int64 `json:"began"`
	Ended int64 `json:"ended,omitempty"`
}

// ActiveRun returns the run that has not ended, if there is one.
func (j JobState) ActiveRun() (JobRun, bool) {
	if n := len(j.Runs); n > 0 && j.Runs[n-1].Status.Active() {
		return j.Runs[n-1], true
	}
	return JobRun{}, false
}

// Run returns the run with that ID, if it is still kept.
func (j JobState) Run(id uint64) (JobRun, bool) {
	if i := slices.IndexFunc(j.Runs, func(r JobRun) bool { return r.ID == id }); i >= 0 {
		return j.Runs[i], true
	}
	return JobRun{}, false
}

func findJob(jobs []JobState, name string) (int, bool) {
	return slices.BinarySearchFunc(jobs, name, func(j JobState, name string) int { return cmp.Compare(j.Name, name) })
}

// Job returns the record of a job. It has only a name until the leader has scheduled the job.
func (sv Service) Job(name string) JobState {
	if i, ok := findJob(sv.Jobs, name); ok {
		return sv.Jobs[i]
	}
	return JobState{Name: name}
}

// JobWanted reports whether a job may run. A node stops the runs of other jobs.
func (sv Service) JobWanted(name string) bool {
	_, declared := sv.Spec.Jobs[name]
	return declared && !sv.Stopped && !sv.Removing
}

// RunRevision returns the revision of an active run.
func (sv Service) RunRevision(run JobRun) Revision {
	if i := slices.IndexFunc(sv.Revisions, func(r Revision) bool { return r.Number == run.Revision }); i >= 0 {
		return sv.Revisions[i]
	}
	return Revision{}
}

// hasActiveRun reports whether match is true for a run of the service that has not ended.
func (sv Service) hasActiveRun(match func(JobRun) bool) bool {
	return slices.ContainsFunc(sv.Jobs, func(j JobState) bool {
		run, active := j.ActiveRun()
		return active && match(run)
	})
}

func (sv Service) runsJob() bool { return sv.hasActiveRun(func(JobRun) bool { return true }) }

func (sv Service) runsJobOf(r Revision) bool {
	return sv.hasActiveRun(func(run JobRun) bool { return run.Revision == r.Number })
}

// RunsJobOn reports whether a node has a run that has not ended.
func (s *State) RunsJobOn(node string) bool {
	return slices.ContainsFunc(s.Services, func(sv Service) bool {
		return sv.hasActiveRun(func(run JobRun) bool { return run.Node == node })
	})
}

// VolumeJob returns a job, as SERVICE/JOB, whose active run mounts the key, and the node of that
// run. Both are empty if there is none.
func (s *State) VolumeJob(key string) (job, node string) {
	for _, sv := range s.Services {
		for _, j := range sv.Jobs {
			if run, active := j.ActiveRun(); active && sv.RunRevision(run).Spec.MountsVolume(key, 0) {
				return sv.Name + "/" + j.Name, run.Node
			}
		}
	}
	return "", ""
}

// checkNoJobUses returns an error if an active run mounts the key.
func (s *State) checkNoJobUses(key string) error {
	if job, _ := s.VolumeJob(key); job != "" {
		return fmt.Errorf("%w: volume %s is in use by job %s: try again when its run has ended", ErrVolumeConflict, key, job)
	}
	return nil
}

// checkJobRuns checks that a job has at most one active run, whose revision is known.
func checkJobRuns(s *State) error {
	for _, sv := range s.Services {
		for i, j := range sv.Jobs {
			if i > 0 && sv.Jobs[i-1].Name >= j.Name {
				return fmt.Errorf("jobs of %s: entry %d is not after entry %d", sv.Name, i, i-1)
			}
			for n, run := range j.Runs {
				if run.Status.Active() && (n != len(j.Runs)-1 || sv.RunRevision(run).Number == 0) {
					return fmt.Errorf("active run %d of %s/%s is not the last, or has no revision", run.ID, sv.Name, j.Name)
				}
			}
		}
	}
	return nil
}

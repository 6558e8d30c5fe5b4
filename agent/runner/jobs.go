package runner

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

const (
	// maxJobInterval is the longest time between two polls of a running job.
	maxJobInterval = time.Second
	// jobStartLinger is how long an exiting daemon continues to start a run, which would otherwise
	// be lost.
	jobStartLinger = 5 * time.Second
	// exitCodeUnknown is what Docker reports for a container that was running when its machine failed.
	exitCodeUnknown = 255
)

func jobKey(service, job string, run uint64) taskKey {
	return taskKey{service: service, job: job, build: run}
}

// activeRuns returns the keys of the runs of a service that this node has to report.
func (r *Runner) activeRuns(sv fsm.Service) (keys []taskKey) {
	for _, j := range sv.Jobs {
		if run, active := j.ActiveRun(); active && run.Node == r.cfg.Node {
			keys = append(keys, jobKey(sv.Name, j.Name, run.ID))
		}
	}
	return keys
}

// jobState is taskState for the run of a job.
func (r *Runner) jobState(sv fsm.Service, k taskKey) (awaited, wanted bool) {
	awaited = slices.Contains(r.activeRuns(sv), k)
	return awaited, awaited && sv.JobWanted(k.job)
}

// jobSupervisor is what one daemon knows about a run.
type jobSupervisor struct {
	*Runner
	key   taskKey
	claim string
	// attempted is set before the engine is asked to start the container. It is never asked again,
	// because after an error the command may have run.
	attempted bool
	began     time.Time     // zero until this daemon has seen the container run
	cause     fsm.CauseCode // of the result
}

// superviseJob is superviseTask for the run of a job. It also enforces the timeout, so that this
// works without a leader.
func (r *Runner) superviseJob(ctx context.Context, k taskKey) {
	s := &jobSupervisor{Runner: r, key: k, claim: rand.Text(), cause: fsm.CauseOther}
	end := fsm.EndJob{Service: k.service, Job: k.job, Run: k.build, Node: r.cfg.Node}
	r.retryTask(ctx, k, func() (err error) {
		end.Status, end.Reason, err = s.awaitResult(ctx)
		return err
	})
	end.Reason, end.Code = fsm.ShortenReason(end.Reason, 0), s.cause
	if end.Status != fsm.JobSucceeded && end.Status != fsm.JobFailed {
		r.retryTask(ctx, k, func() error { return r.stopTask(ctx, k) })
	}
	r.reportTaskEnd(ctx, k, end)
	r.retryTask(ctx, k, func() error { return r.removeTask(ctx, k) })
}

// awaitResult starts the run if it may, and returns when it has exited or has to be stopped. After
// an error it can be called again.
func (s *jobSupervisor) awaitResult(ctx context.Context) (fsm.JobStatus, string, error) {
	for {
		found, err := s.taskContainers(ctx, s.key)
		sv, _, wanted := s.taskState(s.key)
		run, _ := sv.Job(s.key.job).Run(s.key.build)
		revision := sv.RunRevision(run)
		timeout := time.Duration(revision.Spec.Jobs[s.key.job].Timeout)
		claimedByOther := run.Status == fsm.JobRunning && run.Claim != s.claim

		interval := taskInterval
		switch {
		case err != nil:
			return "", "", err
		case !wanted:
			return fsm.JobCanceled, "the job was removed, or its service was stopped", nil
		case s.markedTimedOut(s.key): // even if it has exited: an earlier orchd may have sent the stop signal
			return fsm.JobTimedOut, timeoutReason(timeout), nil
		case len(found) > 0 && found[0].State == stateExited:
			status, reason := s.exitResult(ctx, found[0])
			if err := s.syncTaskVolumes(found[0], revision.Spec); err != nil && status == fsm.JobSucceeded {
				return fsm.JobFailed, err.Error(), nil
			}
			return status, reason, nil
		case len(found) > 0 && isAlive(found[0]):
			if s.began.IsZero() { // from here on, the monotonic clock counts
				s.began = time.Now().Add(-max(0, time.Since(found[0].Created)))
			}
			if timeout > 0 && time.Since(s.began) >= timeout {
				s.markTimedOut(s.key)
				return fsm.JobTimedOut, timeoutReason(timeout), nil
			}
			interval = min(max(interval, time.Since(s.began)/10), maxJobInterval)
		case s.attempted || claimedByOther:
			return fsm.JobLost, "its start was interrupted, or its container was removed externally", nil
		case !s.hasOtherTask(s.key):
			if failure, err := s.start(ctx, revision); failure != "" || err != nil {
				return fsm.JobFailed, failure, err
			}
			continue
		}

		if !backoff.Sleep(ctx, interval) {
			return "", "", context.Cause(ctx)
		}
	}
}

func timeoutReason(timeout time.Duration) string {
	return fmt.Sprintf("it did not finish within its timeout (%s)", timeout)
}

// exitResult saves the output of an exited run and returns its result.
func (s *jobSupervisor) exitResult(ctx context.Context, c Container) (fsm.JobStatus, string) {
	s.saveTaskOutput(s.key, s.readTaskOutput(ctx, c))
	switch {
	case c.ExitCode == 0:
		return fsm.JobSucceeded, ""
	case c.ExitCode == exitCodeUnknown && !s.attempted && s.began.IsZero():
		return fsm.JobLost, "it ended with exit code 255 while orchd was down, as after a reboot"
	}
	s.cause = causeOfExit(c)
	return fsm.JobFailed, s.taskExitReason(ctx, c)
}

// start claims the run and starts its container. The claim comes after everything that is slow or
// can be repeated, so that a restart of the daemon rarely loses a run.
func (s *jobSupervisor) start(ctx context.Context, revision fsm.Revision) (failure string, err error) {
	k := s.key
	return s.startCommand(ctx, k, revision, revision.Spec.Jobs[k.job].Command, func(spec Spec) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		startCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(ctx, func() { time.AfterFunc(jobStartLinger, cancel) })()

		claimCtx, cancelClaim := context.WithTimeout(startCtx, proposeTimeout)
		defer cancelClaim()

		claim := fsm.ClaimJob{Service: k.service, Job: k.job, Run: k.build, Node: s.cfg.Node, Claim: s.claim}
		if _, err := s.proposer.Propose(claimCtx, claim); err != nil {
			return claimError{err}
		}

		s.attempted, s.began = true, time.Now()
		s.log.Debug("starting job", "service", k.service, "job", k.job, "run", k.build)
		return s.runCommand(startCtx, spec)
	})
}

// claimError means that the cluster has not confirmed a claim. It is not a failure of the run.
type claimError struct{ error }

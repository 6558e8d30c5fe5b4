package await

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// RolloutWait is how long a command waits by default for the rollouts that it starts.
const RolloutWait = 30 * time.Minute

// UnknownResult ends the output of a command that has started a rollout, and does not wait for it.
func UnknownResult(historyArgs string) string {
	return fmt.Sprintf("nothing is known yet about the result: see 'orchctl history %s'", historyArgs)
}

// Rollout follows one revision of a service.
type Rollout struct {
	Service  string
	Revision uint64
	// Earlier is set if an earlier command has created the revision.
	Earlier bool
	// Revived is set for a service that was being deleted. It may be kept without a new revision, or be new.
	Revived bool
	// Temporary is set for a service that is removed afterwards, so that no command can be suggested for it.
	Temporary bool
	// Atomic is set if an error is followed by a rollback.
	Atomic bool
	// HasNextStage is set during a restart while more services have yet to follow. The wait then ends as soon as the
	// cluster allows that, and a later one takes up the rollouts that have not ended.
	HasNextStage bool

	history  []api.RevisionInfo // newest first; nil if the service is gone
	readAt   time.Time          // when the history was read
	readWith rolloutSummary     // what the overview said then
	handedOn bool               // it was left to a later wait
	reported bool               // a wait has reported its success, or why it does not succeed
	rolling  bool               // it was seen in progress
	finished bool
	inDoubt  bool // it fails most of its requests, but they are too few for a verdict
	state    progressState
	cause    failureCause
	crashes  crashWatch
	stuck    stuckTimer
	failures failureWatch
	failing  *api.RequestAlert // of the service, at the last poll
	// allStable is set if no container may be crashing. Otherwise, a revision that is good needs one that is not.
	allStable bool
}

// Finished reports whether Revisions has said that the rollout finished.
func (w *Rollout) Finished() bool { return w.finished }

// Reported reports whether a wait has said that the rollout succeeded, or why it does not.
func (w *Rollout) Reported() bool { return w.reported }

// InDoubt reports whether Requests has warned that the version fails.
func (w *Rollout) InDoubt() bool { return w.inDoubt }

// Revisions is RolledOut, followed by Requests.
func Revisions(ctx context.Context, session *cli.Session, c *api.Client, watches []*Rollout, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	if err := RolledOut(ctx, session, c, watches, limit); err != nil {
		return err
	}
	return Requests(ctx, session, c, withoutContinuing(watches), deadline)
}

func withoutContinuing(watches []*Rollout) []*Rollout {
	return slices.DeleteFunc(slices.Clone(watches), func(w *Rollout) bool { return w.handedOn })
}

// allowsNextStage reports whether a wait may end although the rollout has not.
func (w *Rollout) allowsNextStage() bool {
	return w.HasNextStage && w.history[0].Revision == w.Revision && w.history[0].AllowsDependents
}

// RolledOut waits until every revision is rolled out. It fails as soon as one has failed, is stuck or is replaced.
func RolledOut(ctx context.Context, session *cli.Session, c *api.Client, watches []*Rollout,
	limit time.Duration) error {
	if len(watches) == 0 {
		return nil
	}

	for _, w := range watches {
		w.handedOn = false
	}
	defer func(session *cli.Session, all []*Rollout) {
		warnOfKills(ctx, session, c, withoutContinuing(all))
	}(session, watches)

	fetch := func(c *api.Client, ctx context.Context) (api.Overview, error) {
		o, err := c.Overview(ctx)
		// Dependencies come first and are read last, so that their own failure is the one reported.
		for _, w := range slices.Backward(watches) {
			if err != nil {
				break
			}
			err = w.readHistory(ctx, c, watchService(o, w.Service))
		}

		return o, err
	}

	progress, session := newProgressInPlace(session)
	defer progress.erase()

	pending := []progressLine{{text: "the node has not responded"}}
	err := pollQuietly(ctx, session, c, time.Now().Add(limit), limit, fetch, func(o api.Overview) (string, error) {
		var unfinished []*Rollout
		pending = nil
		for i, w := range watches {
			s := watchService(o, w.Service)
			text, err := checkRollout(ctx, session, c, w, s.withoutSkippedStops())
			w.reported = err != nil || text == ""
			if err != nil { // the poll may look again, and must not report a finished rollout twice
				watches = append(unfinished, watches[i:]...)
				pending = append(pending, progressLine{text: "the node has not confirmed the change yet"})
				return "", fmt.Errorf("service %s: %w", w.Service, err)
			}
			if text == "" {
				warnOfSkippedStops(session, s)
				continue
			}

			unfinished = append(unfinished, w)
			pending = append(pending, progressLine{"service " + w.Service, text, w.state})
		}

		progress.update(pending)
		watches = unfinished
		if slices.ContainsFunc(unfinished, func(w *Rollout) bool { return !w.allowsNextStage() }) {
			return pending[0].text, nil
		}

		for _, w := range unfinished {
			w.handedOn = true
		}
		return "", nil
	})
	if errors.Is(err, ErrTimedOut) && watches[0].allStable && pending[0].state.trouble == api.StateCrashing {
		return fmt.Errorf("service %s is still crashing after --wait %s (%s); see 'orchctl logs %[1]s --previous'",
			watches[0].Service, appspec.FormatDuration(limit), pending[0].text)
	}

	if errors.Is(err, ErrTimedOut) && len(watches[0].history) > 0 &&
		watches[0].history[0].Outcome == fsm.Good && watches[0].Earlier {
		return fmt.Errorf("service %s has had no healthy container within --wait %s (%s); see 'orchctl logs %[1]s --previous'",
			watches[0].Service, appspec.FormatDuration(limit), pending[0].text)
	}
	if errors.Is(err, ErrTimedOut) {
		reason := fmt.Sprintf("service %s: revision %d was not rolled out within --wait %s (%s)",
			watches[0].Service, watches[0].Revision, appspec.FormatDuration(limit), pending[0].text)
		if watches[0].Temporary || watches[0].Atomic {
			return errors.New(reason)
		}
		return errors.New(reason + "; the rolling update continues, and 'orchctl status' shows its progress")
	}

	return err
}

// checkRollout returns what a revision is waiting for, or "" after printing its success. It returns an
// error if the revision cannot succeed unless the user acts, even if that was so before this command.
func checkRollout(ctx context.Context, session *cli.Session, c *api.Client, w *Rollout, s watchedService) (pending string, err error) {
	if err := s.checkIntent(wantRunning); err != nil || len(w.history) == 0 {
		return "", fmt.Errorf("revision %d was not rolled out: %w", w.Revision, cmp.Or(err, errRemovedMeanwhile))
	}

	if w.Revived {
		w.Revision = min(w.Revision, w.history[0].Revision)
	}

	i := slices.IndexFunc(w.history, func(r api.RevisionInfo) bool { return r.Revision == w.Revision })
	if i < 0 && w.history[0].Revision > w.Revision {
		return "", replacedError(w.Revision, w.history[0].Revision)
	} else if i < 0 {
		return fmt.Sprintf("this node does not have revision %d of %s yet", w.Revision, w.Service), nil
	}

	r := w.history[i]
	w.failing = s.status.Failing
	down := w.isDown(s)
	if r.Outcome != fsm.Good || down {
		r.Reason = w.showCause(ctx, session, c, r, s)
	}

	switch {
	case r.Blocked:
		return "", fmt.Errorf("revision %d is %s%s", r.Revision, r.Waiting, w.outlook(r))
	case r.RunFailed:
		return "", w.failure(r.Reason,
			"the run of %s has failed; see 'orchctl logs %[1]s', then apply a fix or run 'orchctl restart %[1]s'")
	case r.Exited != "" && r.Outcome != fsm.Rolling: // until then, it may still be rolled back
		return "", w.exitFailure(r)
	case r.Outcome == fsm.Rolling, r.Outcome == fsm.Good && down, w.recovers(s):
		w.rolling = true
		pending, w.state = s.rolloutProgress(r)
		if s.cluster.Status.Leader == "" {
			pending, w.state = noLeader, progressState{obstacle: noLeader}
		}
		return pending, w.checkStuck(s, r)
	case r.Outcome == fsm.Good && w.Earlier && !w.rolling:
		return "", nil // the plan has said that nothing changes
	}

	w.finished = r.Outcome == fsm.Good && !r.Completed
	return "", w.reportOutcome(session, r)
}

// noLeader replaces the progress, which a node without a leader does not know.
const noLeader = "the node has no leader; see 'orchctl status'"

// replacedError ends a wait whose revision is no longer the one that the service is meant to run.
func replacedError(revision, newest uint64) error {
	return fmt.Errorf("revision %d was replaced: another command has made revision %d", revision, newest)
}

// isDown reports whether the service lacks a container that serves. One that is healthy between two crashes does not.
func (w *Rollout) isDown(s watchedService) bool {
	if w.crashes == nil {
		w.crashes = crashWatch{}
	}
	if w.crashes.isCrashing(s) && w.allStable {
		return true
	}
	return s.status.Desired > 0 && !slices.ContainsFunc(s.rows, w.crashes.isStable)
}

// failure returns an error with a last line, in which %s is the service. A user may read only that line.
func (w *Rollout) failure(reason, advice string) error {
	if w.Temporary {
		return errors.New(reason)
	}
	return fmt.Errorf("%s\n%s", reason, fmt.Sprintf(advice, w.Service))
}

// exitFailure returns the error for a container that stays down. It is one line, which has the exit code.
func (w *Rollout) exitFailure(r api.RevisionInfo) error {
	if w.Temporary {
		return errors.New(r.Exited)
	}
	return fmt.Errorf("%s; it is not restarted, see 'orchctl logs %s'", r.Exited, w.Service)
}

// recovers reports whether a failed revision has become healthy since, so that the leader is about to
// mark it as good. That is only known if no containers of an earlier revision can be the healthy ones.
func (w *Rollout) recovers(s watchedService) bool {
	newest := w.history[0]
	if !w.Earlier || newest.Revision != w.Revision {
		return false
	}
	isFailedUpdate := newest.Outcome == fsm.Failed && newest.From == 0
	isHealthy := s.status.Healthy >= max(1, s.status.Desired)
	hasGoodRevision := slices.ContainsFunc(w.history, func(r api.RevisionInfo) bool { return r.Outcome == fsm.Good })
	return isFailedUpdate && isHealthy && !hasGoodRevision
}

// reportOutcome prints how a rollout has ended, or returns why it has not succeeded.
func (w *Rollout) reportOutcome(session *cli.Session, r api.RevisionInfo) error {
	out, service := session.Stdout, w.Service
	if session.Output == "json" {
		out = io.Discard
	}
	printResponses(out, service, r.Responses)

	switch {
	case r.Outcome == fsm.Replaced:
		return replacedError(r.Revision, w.history[0].Revision)
	case r.Outcome != fsm.Good:
		advice := "the rollout of %s has not succeeded; see 'orchctl logs %[1]s' and 'orchctl history %[1]s'"
		if next := w.history[0]; next.Revision == r.Revision+1 && next.From != 0 {
			advice = fmt.Sprintf("the update of %%s has failed, and it is rolled back to revision %d; "+
				"see 'orchctl history %%[1]s'", next.From)
		}
		return withCounts(w.failure(fmt.Sprintf("revision %d %s: %s", r.Revision, r.Outcome, r.Reason), advice), r)
	case r.Completed:
		fmt.Fprintf(out, "service %s: revision %d has completed\n", service, r.Revision)
	default:
		fmt.Fprintf(out, "service %s: the rollout of revision %d finished\n", service, r.Revision)
	}

	return nil
}

// printResponses prints the responses of a rollout that has ended.
func printResponses(w io.Writer, service string, r api.RolloutResponses) {
	if r.New.Requests > 0 {
		fmt.Fprintf(w, "service %s: new: %s; old: %s\n", service, cli.DescribeResponses(r.New),
			cli.DescribeResponses(r.Old))
	}
	if r.NoResponse {
		fmt.Fprintf(w, "service %s: the new version did not respond within rollout.healthy_within\n", service)
	} else if r.TooFew {
		fmt.Fprintf(w, "service %s: too few requests reached both versions to check rollout.max_errors\n", service)
	}
}

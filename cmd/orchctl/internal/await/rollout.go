package await

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// failedRunLines is how much of the output of a failed run is shown.
const failedRunLines = 20

// Rollout follows one revision of a service.
type Rollout struct {
	Service  string
	Revision uint64
	// Earlier is set if an earlier command has created the revision.
	Earlier bool
	// Revived is set for a service that was being deleted. It may be kept without a new revision.
	Revived bool
	history []api.RevisionInfo // newest first; nil if the service is gone
	rolling bool               // it was seen in progress
	waiting string             // the dependencies that were last reported
	crashed bool               // a crash has been reported
}

// Revisions waits until every revision is rolled out. It fails as soon as one cannot be.
func Revisions(ctx context.Context, session *cli.Session, c *api.Client, watches []*Rollout, limit time.Duration) error {
	if len(watches) == 0 {
		return nil
	}
	fetch := func(c *api.Client, ctx context.Context) (api.Overview, error) {
		o, err := c.Overview(ctx)
		// Dependencies come first and are read last, so that their own failure is the one reported.
		for _, w := range slices.Backward(watches) {
			if err != nil {
				break
			}
			if w.history, err = c.History(ctx, w.Service); errors.Is(err, fsm.ErrNoSuchService) {
				err = nil
			}
		}
		return o, err
	}
	pending := []string{"the node has not responded"}
	err := Poll(ctx, session, c, limit, fetch, func(o api.Overview) (string, error) {
		var unfinished []*Rollout
		pending = nil
		for _, w := range watches {
			text, err := checkRollout(ctx, session, c, w, watchService(o, w.Service))
			if err != nil {
				return "", fmt.Errorf("service %s: %w", w.Service, err)
			}
			if text != "" {
				unfinished, pending = append(unfinished, w), append(pending, text)
			}
		}
		if watches = unfinished; len(pending) > 1 {
			return fmt.Sprintf("%s (and %s)", pending[0], cli.Plural(len(pending)-1, "other service")), nil
		}
		return strings.Join(pending, ""), nil
	})
	if errors.Is(err, ErrTimedOut) && len(watches[0].history) > 0 &&
		watches[0].history[0].Outcome == fsm.Good && watches[0].Earlier {
		return fmt.Errorf("service %s has had no healthy container within --wait %s (%s); see 'orchctl logs %[1]s --previous'",
			watches[0].Service, fsm.FormatDuration(limit), pending[0])
	}
	if errors.Is(err, ErrTimedOut) {
		return fmt.Errorf("service %s: revision %d was not rolled out within --wait %s (%s); the rolling update continues, and 'orchctl status' shows its progress",
			watches[0].Service, watches[0].Revision, fsm.FormatDuration(limit), pending[0])
	}
	return err
}

// checkRollout returns what a revision is waiting for, or "" after printing its success. It returns an
// error if the revision cannot succeed unless the user acts, even if that was so before this command.
func checkRollout(ctx context.Context, session *cli.Session, c *api.Client, w *Rollout, s watchedService) (pending string, err error) {
	if err := s.checkIntent(false); err != nil || len(w.history) == 0 {
		return "", fmt.Errorf("revision %d was not rolled out: %w", w.Revision, cmp.Or(err, errRemovedMeanwhile))
	}
	if w.Revived {
		w.Revision = min(w.Revision, w.history[0].Revision)
	}
	i := slices.IndexFunc(w.history, func(r api.RevisionInfo) bool { return r.Revision == w.Revision })
	if i < 0 && w.history[0].Revision > w.Revision {
		return "", fmt.Errorf("revision %d was replaced by revision %d", w.Revision, w.history[0].Revision)
	} else if i < 0 {
		return fmt.Sprintf("this node does not have revision %d of %s yet", w.Revision, w.Service), nil
	}
	r := w.history[i]
	if r.Waiting != "" && r.Waiting != w.waiting && !r.Blocked {
		fmt.Fprintf(session.Stderr, "service %s: %s\n", w.Service, r.Waiting)
	}
	w.waiting = r.Waiting
	down := s.status.Desired > 0 && !slices.ContainsFunc(s.rows, func(row api.Row) bool { return row.Status })
	switch {
	case r.Blocked:
		return "", fmt.Errorf("revision %d is %s", r.Revision, r.Waiting)
	case r.RunFailed:
		ctx, cancel := context.WithTimeout(ctx, session.Timeout)
		defer cancel()
		var output strings.Builder
		_ = c.Logs(ctx, api.LogQuery{Service: w.Service, Tail: failedRunLines, Redact: true}, &output) // the error names the command
		fmt.Fprint(session.Stderr, fsm.PlainText(output.String()))                                     // an older node ignores Redact
		return "", fmt.Errorf("%s; see 'orchctl logs %s', then apply a fix or run 'orchctl restart %[2]s'", r.Reason, w.Service)
	case r.Outcome == fsm.Rolling, r.Outcome == fsm.Good && down, w.recovers(s):
		w.rolling = true
		if !w.crashed && slices.ContainsFunc(s.rows, func(row api.Row) bool { return !row.Status && row.LastRestart.At.After(r.At) }) {
			w.crashed = true
			fmt.Fprintf(session.Stderr, "service %s: a container has failed; 'orchctl logs %[1]s --previous' shows its last output\n", w.Service)
		}
		return s.progress(), nil
	case r.Outcome == fsm.Good && w.Earlier && !w.rolling:
		return "", nil // the plan has said that nothing changes
	}
	return "", reportOutcome(session, w.Service, r)
}

// recovers reports whether a failed revision has become healthy since, so that the leader is about to
// mark it as good. That is only known if no containers of an earlier revision can be the healthy ones.
func (w *Rollout) recovers(s watchedService) bool {
	newest := w.history[0]
	return w.Earlier && newest.Revision == w.Revision && newest.Outcome == fsm.Failed && newest.From == 0 &&
		s.status.Healthy >= max(1, s.status.Desired) &&
		!slices.ContainsFunc(w.history, func(r api.RevisionInfo) bool { return r.Outcome == fsm.Good })
}

// reportOutcome prints how a rollout has ended, or returns why it has not succeeded.
func reportOutcome(session *cli.Session, service string, r api.RevisionInfo) error {
	out := session.Stdout
	if session.Output == "json" {
		out = io.Discard
	}
	printResponses(out, service, r.Responses)
	switch {
	case r.Outcome != fsm.Good:
		outcome := string(r.Outcome)
		if r.Outcome == fsm.Replaced {
			outcome = "was replaced"
		}
		return fmt.Errorf("revision %d %s: %s; run 'orchctl history %s' to see the current revision", r.Revision, outcome, r.Reason, service)
	case r.Completed:
		fmt.Fprintf(out, "service %s: revision %d has completed\n", service, r.Revision)
	default:
		fmt.Fprintf(out, "service %s: the rollout of revision %d finished\n", service, r.Revision)
	}
	return nil
}

// printResponses prints the responses of a rollout that has ended, for apply --wait.
func printResponses(w io.Writer, service string, r api.RolloutResponses) {
	if r.New.Requests > 0 {
		fmt.Fprintf(w, "service %s: new version: %s\n", service, cli.DescribeResponses(r.New))
		fmt.Fprintf(w, "service %s: old version: %s\n", service, cli.DescribeResponses(r.Old))
	}
	if r.TooFew {
		fmt.Fprintf(w, "service %s: too few requests reached both versions to check rollout.max_errors\n", service)
	}
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
	"orch/fsm"
)

// rolloutPollInterval is the time between checks of a rolling update, which takes seconds.
const rolloutPollInterval = 250 * time.Millisecond

// failedRunLines is how much of the output of a failed run is shown.
const failedRunLines = 20

// rolloutWatch follows one revision of a service.
type rolloutWatch struct {
	service  string
	revision uint64
	// earlier is set if an earlier command has created the revision.
	earlier bool
	// revived is set for a service that was being deleted. It may be kept without a new revision.
	revived bool
	history []api.RevisionInfo // newest first; nil if the service is gone
	rolling bool               // it was seen in progress
	waiting string             // the dependencies that were last reported
}

// waitForRollouts waits for the revisions of plans, including those that an earlier command created
// for the same spec. A repeated apply therefore has the result of the first.
func (a *app) waitForRollouts(cmd *cobra.Command, c *api.Client, plans []applyResult, limit time.Duration) error {
	forced, _ := cmd.Flags().GetBool("force")
	var watches []*rolloutWatch
	for _, p := range plans {
		if p.Dropped || p.Stopped || p.Revision == 0 {
			continue
		}
		watches = append(watches, &rolloutWatch{service: p.Service, revision: p.Revision, earlier: !p.Applied,
			revived: p.Applied && p.Base != 0 && len(p.Changes) == 0 && !forced})
	}
	return a.waitForRevisions(cmd.Context(), c, watches, limit)
}

// waitForRevisions waits until every revision is rolled out. It fails as soon as one cannot be.
func (a *app) waitForRevisions(ctx context.Context, c *api.Client, watches []*rolloutWatch, limit time.Duration) error {
	if len(watches) == 0 {
		return nil
	}
	fetch := func(c *api.Client, ctx context.Context) (api.Overview, error) {
		o, err := readOverview(c, ctx)
		// Dependencies come first and are read last, so that their own failure is the one reported.
		for _, w := range slices.Backward(watches) {
			if err != nil {
				break
			}
			if w.history, err = c.History(ctx, w.service); errors.Is(err, fsm.ErrNoSuchService) {
				err = nil
			}
		}
		return o, err
	}
	pending := []string{"the node has not responded"}
	err := poll(ctx, a, c, limit, fetch, func(o api.Overview) (string, error) {
		var unfinished []*rolloutWatch
		pending = nil
		for _, w := range watches {
			text, err := a.checkRollout(ctx, c, w, watchService(o, w.service))
			if err != nil {
				return "", fmt.Errorf("service %s: %w", w.service, err)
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
	if errors.Is(err, errWaitTimedOut) && len(watches[0].history) > 0 && watches[0].history[0].Outcome == fsm.Good && watches[0].earlier {
		return fmt.Errorf("service %s has had no healthy container within --wait %s (%s); see 'orchctl logs %[1]s --previous'",
			watches[0].service, limit, pending[0])
	}
	if errors.Is(err, errWaitTimedOut) {
		return fmt.Errorf("service %s: revision %d was not rolled out within --wait %s (%s); the rolling update continues, and 'orchctl status' shows its progress",
			watches[0].service, watches[0].revision, limit, pending[0])
	}
	return err
}

// checkRollout returns what a revision is waiting for, or "" after printing its success. It returns an
// error if the revision cannot succeed unless the user acts, even if that was so before this command.
func (a *app) checkRollout(ctx context.Context, c *api.Client, w *rolloutWatch, s watchedService) (pending string, err error) {
	if err := s.checkIntent(false); err != nil || len(w.history) == 0 {
		return "", fmt.Errorf("revision %d was not rolled out: %w", w.revision, cmp.Or(err, errRemovedMeanwhile))
	}
	if w.revived {
		w.revision = min(w.revision, w.history[0].Revision)
	}
	i := slices.IndexFunc(w.history, func(r api.RevisionInfo) bool { return r.Revision == w.revision })
	if i < 0 && w.history[0].Revision > w.revision {
		return "", fmt.Errorf("revision %d was replaced by revision %d", w.revision, w.history[0].Revision)
	} else if i < 0 {
		return fmt.Sprintf("this node does not have revision %d of %s yet", w.revision, w.service), nil
	}
	r := w.history[i]
	if r.Waiting != "" && r.Waiting != w.waiting && !r.Blocked {
		fmt.Fprintf(a.Stderr, "service %s: %s\n", w.service, r.Waiting)
	}
	w.waiting = r.Waiting
	down := s.status.Desired > 0 && !slices.ContainsFunc(s.rows, func(row api.Row) bool { return row.Status })
	switch {
	case r.Blocked:
		return "", fmt.Errorf("revision %d is %s", r.Revision, r.Waiting)
	case r.RunFailed:
		ctx, cancel := context.WithTimeout(ctx, a.Timeout)
		defer cancel()
		var output strings.Builder
		_ = c.Logs(ctx, api.LogQuery{Service: w.service, Tail: failedRunLines, Redact: true}, &output) // the error names the command
		fmt.Fprint(a.Stderr, fsm.PlainText(output.String()))                                           // an older node ignores Redact
		return "", fmt.Errorf("%s; see 'orchctl logs %s', then apply a fix or run 'orchctl restart %[2]s'", r.Reason, w.service)
	case r.Outcome == fsm.Rolling, r.Outcome == fsm.Good && down, w.recovers(s):
		w.rolling = true
		return s.progress(), nil
	case r.Outcome == fsm.Good && w.earlier && !w.rolling:
		return "", nil // the plan has said that nothing changes
	}
	return "", a.reportOutcome(w.service, r)
}

// recovers reports whether a failed revision has become healthy since, so that the leader is about to
// mark it as good. That is only known if no containers of an earlier revision can be the healthy ones.
func (w *rolloutWatch) recovers(s watchedService) bool {
	newest := w.history[0]
	return w.earlier && newest.Revision == w.revision && newest.Outcome == fsm.Failed && newest.From == 0 &&
		s.status.Healthy >= max(1, s.status.Desired) &&
		!slices.ContainsFunc(w.history, func(r api.RevisionInfo) bool { return r.Outcome == fsm.Good })
}

// reportOutcome prints how a rollout has ended, or returns why it has not succeeded.
func (a *app) reportOutcome(service string, r api.RevisionInfo) error {
	out := a.Stdout
	if a.Output == "json" {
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

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/fsm"
)

// rolloutPollInterval is the time between checks of a rolling update, which takes seconds.
const rolloutPollInterval = 250 * time.Millisecond

// waitForRollouts waits until every rollout has finished, including one that an earlier command
// started for the same spec. It returns an error if one fails or limit elapses.
func (a *app) waitForRollouts(cmd *cobra.Command, c *api.Client, plans []applyResult, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	for _, p := range plans {
		inProgress, watch := p.Applied, rolloutWatch{app: a, client: c, service: p.Service}
		for !p.Dropped && !p.Stopped && p.Revision != 0 {
			list, err := c.History(ctx, p.Service)
			var apiErr *api.Error
			if errors.As(err, &apiErr) { // other errors are retried, because an unreachable node may come back
				return err
			}
			i := slices.IndexFunc(list, func(r api.RevisionInfo) bool { return r.Revision == p.Revision })
			if i >= 0 {
				if err := watch.check(ctx, list[i]); err != nil {
					return err
				}
			}
			inProgress = inProgress || i >= 0 && list[i].Outcome == fsm.Rolling
			if err == nil && !inProgress {
				break // it ended before this command, and the service may have recovered long since
			}
			if i >= 0 && list[i].Outcome != fsm.Rolling && a.output != "json" {
				printResponses(a.stdout, p.Service, list[i].Responses)
			}
			if i >= 0 && list[i].Outcome == fsm.Good {
				if a.output != "json" {
					fmt.Fprintf(a.stdout, "service %s: %s\n", p.Service, rolloutSuccess(list[i]))
				}
				break
			}
			if i >= 0 && list[i].Outcome != fsm.Rolling {
				outcome := string(list[i].Outcome)
				if list[i].Outcome == fsm.Replaced {
					outcome = "was replaced"
				}
				return fmt.Errorf("service %s: revision %d %s: %s; run 'orchctl history %s' to see the current revision",
					p.Service, p.Revision, outcome, list[i].Reason, p.Service)
			}
			select {
			case <-time.After(rolloutPollInterval):
			case <-ctx.Done():
				return fmt.Errorf("service %s: revision %d was not rolled out within --wait %s; the rolling update continues, and 'orchctl status' shows its progress",
					p.Service, p.Revision, limit)
			}
		}
	}
	return nil
}

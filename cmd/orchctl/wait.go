package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
)

// pollInterval is short, because a script often has a service stopped while it waits.
const pollInterval = 100 * time.Millisecond

func addWaitFlag(cmd *cobra.Command, wait *time.Duration, defaultWait time.Duration, until string) {
	cmd.Flags().DurationVar(wait, "wait", defaultWait, "How long to wait until "+until+" (0 to return immediately)")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *wait < 0 {
			return fmt.Errorf("--wait %s: expected a duration such as 10m, or 0", *wait)
		}
		return nil
	}
}

// poll calls fetch until check returns an error or reports nothing pending. If the node stops
// responding, it retries, through another node of the context if there is one.
func poll[T any](parent context.Context, a *app, c *api.Client, limit time.Duration,
	fetch func(*api.Client, context.Context) (T, error), check func(T) (pending string, err error)) error {
	return pollUntil(parent, a, c, time.Now().Add(limit), limit, fetch, check)
}

// pollUntil is poll for a command that has already used a part of its limit.
func pollUntil[T any](parent context.Context, a *app, c *api.Client, deadline time.Time, limit time.Duration,
	fetch func(*api.Client, context.Context) (T, error), check func(T) (pending string, err error)) error {
	ctx, cancel := context.WithDeadline(parent, deadline)
	defer cancel()
	defer func() { c.Close() }()
	pending, responding := "the node has not responded", true
	for {
		attempt, cancelAttempt := context.WithTimeout(ctx, a.timeout)
		value, err := fetch(c, attempt)
		cancelAttempt()
		var refusal *api.Error
		switch {
		case err == nil:
			if pending, err = check(value); err != nil || pending == "" {
				return err
			}
		case errors.As(err, &refusal) && !errors.Is(err, api.ErrNotMember):
			return err
		case ctx.Err() == nil:
			if pending = err.Error(); responding {
				fmt.Fprintln(a.stderr, "still waiting:", pending)
			}
			c = a.reconnect(ctx, c)
		}
		responding = err == nil
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			if parent.Err() != nil {
				return fmt.Errorf("the wait was interrupted; the operation continues in the cluster (%s)", pending)
			}
			return fmt.Errorf("timed out after --wait %s; the operation continues in the cluster (%s)", limit, pending)
		}
	}
}

// reconnect replaces c with a client of a node that responds, unless the user chose the node.
func (a *app) reconnect(ctx context.Context, c *api.Client) *api.Client {
	if a.addr != "" || a.activeBundle == nil {
		return c
	}
	other, err := a.clientForContext(ctx, a.activeBundle.context)
	if err != nil {
		return c
	}
	c.Close()
	return other
}

// waitForVolumes polls the list of volumes until check reports nothing pending.
func (a *app) waitForVolumes(cmd *cobra.Command, c *api.Client, limit time.Duration, check func([]api.VolumeInfo) (pending string, err error)) error {
	fetch := func(c *api.Client, ctx context.Context) ([]api.VolumeInfo, error) { return c.Volumes(ctx, false) }
	return poll(cmd.Context(), a, c, limit, fetch, check)
}

// findVolume returns the entry for a volume of scope cluster, or for a replica.
func findVolume(list []api.VolumeInfo, name string) (api.VolumeInfo, bool) {
	i := slices.IndexFunc(list, func(info api.VolumeInfo) bool { return info.Recorded && info.Name == name })
	if i < 0 {
		return api.VolumeInfo{}, false
	}
	return list[i], true
}

// failedRunLines is how much of the output of a failed run is shown.
const failedRunLines = 20

// rolloutWatch follows the dependencies and the run of one revision, for apply --wait.
type rolloutWatch struct {
	app     *app
	client  *api.Client
	service string
	waiting string // what was last reported
}

// check reports what the revision waits for. It returns an error if the revision cannot succeed
// unless the user acts, even if that was already so before this command.
func (w *rolloutWatch) check(ctx context.Context, r api.RevisionInfo) error {
	switch {
	case r.Blocked:
		return fmt.Errorf("service %s: revision %d is %s", w.service, r.Revision, r.Waiting)
	case r.RunFailed:
		ctx, cancel := context.WithTimeout(ctx, w.app.timeout)
		defer cancel()
		_ = w.client.Logs(ctx, api.LogQuery{Service: w.service, Tail: failedRunLines}, w.app.stderr) // the error names the command
		return fmt.Errorf("service %s: %s; see 'orchctl logs %[1]s', then apply a fix or run 'orchctl restart %[1]s'",
			w.service, r.Reason)
	case r.Waiting != "" && r.Waiting != w.waiting:
		fmt.Fprintf(w.app.stderr, "service %s: %s\n", w.service, r.Waiting)
	}
	w.waiting = r.Waiting
	return nil
}

// rolloutSuccess describes a revision that has become good.
func rolloutSuccess(r api.RevisionInfo) string {
	if r.Completed {
		return fmt.Sprintf("revision %d has completed", r.Revision)
	}
	return fmt.Sprintf("the rollout of revision %d finished", r.Revision)
}

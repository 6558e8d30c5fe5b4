package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/cli"
)

// pollInterval is short, because a script often has a service stopped while it waits.
// It grows to maxPollInterval during a long wait.
const (
	pollInterval    = 100 * time.Millisecond
	maxPollInterval = 500 * time.Millisecond
)

// A wait reports what is pending after progressInterval, and then whenever that changes, but not more
// often. It repeats the same text after progressRepeat, because CI systems end a silent job.
const (
	progressInterval = 2 * time.Second
	progressRepeat   = 30 * time.Second
)

// waitProgress prints what a command is waiting for.
type waitProgress struct {
	out     io.Writer
	shown   string
	shownAt time.Time
}

func (a *app) newProgress() *waitProgress {
	if a.Output == "json" && !cli.IsTerminal(a.Stderr) { // a script may parse both streams together
		return &waitProgress{out: io.Discard}
	}
	return &waitProgress{out: a.Stderr, shownAt: time.Now()}
}

func (p *waitProgress) show(pending string) {
	if since := time.Since(p.shownAt); pending != p.shown && since >= progressInterval || since >= progressRepeat {
		fmt.Fprintln(p.out, "waiting:", pending)
		p.shown, p.shownAt = pending, time.Now()
	}
}

var errWaitTimedOut = errors.New("timed out")

func addWaitFlag(cmd *cobra.Command, wait *time.Duration, defaultWait time.Duration, until string) {
	cmd.Flags().DurationVar(wait, "wait", defaultWait, "How long to wait until "+until+" (0 to return immediately)")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *wait < 0 {
			return fmt.Errorf("--wait %s: expected a duration such as 10m, or 0", *wait)
		}
		return nil
	}
}

// poll calls fetch until check returns an error or reports nothing pending, and shows what is
// pending on stderr. If the node stops responding, it retries, through another node of the context if
// there is one.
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
	progress, start := a.newProgress(), time.Now()
	for {
		attempt, cancelAttempt := context.WithTimeout(ctx, a.Timeout)
		value, err := fetch(c, attempt)
		cancelAttempt()
		var refusal *api.Error
		switch {
		case err == nil:
			if pending, err = check(value); err != nil || pending == "" {
				return err
			}
			progress.show(pending)
		case errors.As(err, &refusal) && !errors.Is(err, api.ErrNotMember):
			return err
		case ctx.Err() == nil:
			if pending = err.Error(); responding {
				fmt.Fprintln(a.Stderr, "still waiting:", pending)
			}
			c = a.Reconnect(ctx, c)
		}
		responding = err == nil
		select {
		case <-time.After(min(pollInterval+time.Since(start)/20, maxPollInterval)):
		case <-ctx.Done():
			if parent.Err() != nil {
				return fmt.Errorf("the wait was interrupted; the operation continues in the cluster (%s)", pending)
			}
			return fmt.Errorf("%w after --wait %s; the operation continues in the cluster (%s)", errWaitTimedOut, limit, pending)
		}
	}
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

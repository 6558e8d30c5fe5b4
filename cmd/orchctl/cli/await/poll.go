// Package await polls the cluster until an operation has finished, and shows what is pending
// meanwhile. A wait that ends early leaves the operation running.
package await

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm/appspec"
)

// PollInterval is the time between two requests of a simple loop.
const PollInterval = 100 * time.Millisecond

// The limits of pollDelay.
const (
	minPollDelay = 15 * time.Millisecond
	maxPollDelay = 500 * time.Millisecond
)

// pollDelay returns the pause after a poll. A command notices the end of its wait about a fiftieth late, unless its
// polls would then take the CPU from the containers that it waits for.
func pollDelay(elapsed, lastPoll time.Duration) time.Duration {
	return min(max(minPollDelay, elapsed/50, 6*lastPoll), maxPollDelay)
}

// ErrTimedOut is wrapped in the error of a poll that has reached its limit.
var ErrTimedOut = errors.New("timed out")

// unfinishedError ends a poll before its operation has ended.
type unfinishedError struct {
	cause   error
	pending string
}

func (e unfinishedError) Error() string {
	return fmt.Sprintf("%v; the operation continues in the cluster (%s)", e.cause, e.pending)
}

func (e unfinishedError) Unwrap() error { return e.cause }

// AddFlag adds --wait to a command. Its help ends with until.
func AddFlag(cmd *cobra.Command, wait *time.Duration, defaultWait time.Duration, until string) {
	cmd.Flags().DurationVar(wait, "wait", defaultWait, "How long to wait until "+until+" (0 to return immediately)")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *wait < 0 {
			return fmt.Errorf("--wait %s: expected a duration such as 10m, or 0", appspec.FormatDuration(*wait))
		}
		return nil
	}
}

// Poll calls fetch until check returns an error or reports nothing pending, and shows what is
// pending on stderr. If the node stops responding, it retries, through another node of the context if
// there is one.
func Poll[T any](parent context.Context, session *cli.Session, c *api.Client, limit time.Duration,
	fetch func(*api.Client, context.Context) (T, error), check func(T) (pending string, err error)) error {
	return PollUntil(parent, session, c, time.Now().Add(limit), limit, fetch, check)
}

// PollUntil is Poll for a command that has already used a part of its limit.
func PollUntil[T any](parent context.Context, session *cli.Session, c *api.Client, deadline time.Time, limit time.Duration,
	fetch func(*api.Client, context.Context) (T, error), check func(T) (pending string, err error)) error {
	progress := newProgressWithStatus(session)
	defer progress.erase()

	return pollQuietly(parent, session, c, deadline, limit, fetch, func(value T) (string, error) {
		progress.erase() // check may print
		pending, err := check(value)
		if err == nil && pending != "" {
			progress.Show(pending)
		}
		return pending, err
	})
}

// pollQuietly is PollUntil for a check that shows the progress itself.
func pollQuietly[T any](parent context.Context, session *cli.Session, c *api.Client, deadline time.Time,
	limit time.Duration, fetch func(*api.Client, context.Context) (T, error), check func(T) (string, error)) error {
	ctx, cancel := context.WithDeadline(parent, deadline)
	defer cancel()
	defer func() { c.Close() }()

	pending, responding := "the node has not responded", true
	var outage *Progress
	wasUndone := false // in the last poll, with a leader
	start := time.Now()
	for {
		attemptStart := time.Now()
		attempt, cancelAttempt := context.WithTimeout(ctx, session.Timeout)
		value, err := fetch(c, attempt)
		cancelAttempt()
		switch {
		case err == nil:
			var checkErr error
			pending, checkErr = check(value)
			isUndone := errors.As(checkErr, new(undoneError))
			if isUndone && !wasUndone { // the node may lack the command's change, so look again with a leader
				pending, checkErr = "the node has not confirmed the change yet", nil
			}
			if checkErr != nil || pending == "" {
				return checkErr
			}
			wasUndone = isUndone && !lacksLeader(ctx, c, session.Timeout)
		case errors.As(err, new(*api.Error)) && !errors.Is(err, api.ErrNotMember) && !errors.Is(err, api.ErrNotReady):
			return err
		case ctx.Err() == nil:
			pending = err.Error()
			if responding {
				fmt.Fprintln(session.Stderr, "still waiting:", pending)
				outage = NewProgress(session)
			}
			outage.repeat(progressLine{subject: "still waiting", text: pending}, 0)
			c = session.Reconnect(ctx, c)
		}

		responding = err == nil
		select {
		case <-time.After(pollDelay(time.Since(start), time.Since(attemptStart))):
		case <-ctx.Done():
			if parent.Err() != nil {
				return unfinishedError{errors.New("the wait was interrupted"), pending}
			}
			return unfinishedError{fmt.Errorf("%w after --wait %s", ErrTimedOut, appspec.FormatDuration(limit)), pending}
		}
	}
}

// Sleep waits for d, or until ctx is canceled.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// Limits of a write.
const (
	// leaderWait is how long a write waits for a leader: three elections in the lan profile, and
	// short enough for a command to finish within 5 s.
	leaderWait = 3 * time.Second
	// writeTimeout bounds one write.
	writeTimeout = 4 * time.Second
)

// idempotency marks the writes that may be sent again after an unknown outcome.
type idempotency bool

const (
	idempotent    idempotency = true // proposing it twice is safe
	notIdempotent idempotency = false
)

// retry calls f until there is a leader, for at most leaderWait, so that an election does not fail
// a command. An idempotent write is also retried after an unknown outcome, and f is then called with
// maybeApplied set.
func retry(ctx context.Context, kind idempotency, f func(ctx context.Context, maybeApplied bool) error) error {
	return retryFor(ctx, writeTimeout, kind, f)
}

// retryFor is like retry, with a custom time limit for operations that take longer than one write.
func retryFor(
	ctx context.Context, limit time.Duration, kind idempotency, f func(ctx context.Context, maybeApplied bool) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	giveUp := time.After(limit - (writeTimeout - leaderWait))
	var lastUnknownErr error // the last error with an unknown outcome
	for {
		err := f(ctx, lastUnknownErr != nil)
		if err == nil {
			api.RecordCommit(ctx)
			return nil
		}

		unknown := errors.Is(err, api.ErrUnknown)
		if unknown {
			lastUnknownErr = err
			api.RecordUnknownEffect(ctx) // the next attempt may find that this one made the change
		}

		mayRetry := errors.Is(err, api.ErrNoLeader) || (unknown && kind == idempotent)
		if !mayRetry && lastUnknownErr != nil && errors.Is(err, fsm.ErrStale) {
			return unknownDespite(err)
		}
		if !mayRetry {
			return err
		}

		select {
		case <-time.After(retryInterval):
			continue
		case <-giveUp:
		case <-ctx.Done():
		}

		if lastUnknownErr != nil { // we cannot claim that nothing was changed
			return lastUnknownErr
		}
		if api.HasCommitted(ctx) { // a client takes ErrNoLeader to mean that it can send the request again
			return fmt.Errorf("%w: the leader was lost when only a part of the request had been carried out: "+
				"run 'orchctl status' to find the missing nodes, and 'orchctl events' to see what was done",
				api.ErrUnknown)
		}

		return fmt.Errorf("%w was found in time, so nothing was changed; requests are still being served: run 'orchctl status' to find the missing nodes, start them, and try again (%w)",
			api.ErrNoLeader, err)
	}
}

// unknownDespite reports a retry's conflict, which an earlier attempt may have caused. It does not wrap the
// conflict, because its code would tell the client that nothing was changed.
func unknownDespite(conflict error) error {
	return fmt.Errorf("%w: the change may have been applied before its retry failed: %v", api.ErrUnknown, conflict)
}

// retryInterval is a sixth of the election timeout in the lan profile.
const retryInterval = 50 * time.Millisecond

// commit retries a user's write, and then waits until this node has applied it, so that the user
// can read it back. The response reports whether it changed anything.
func (s *Server) commit(
	ctx context.Context, kind idempotency, f func(ctx context.Context, maybeApplied bool) error,
) error {
	err := retry(ctx, kind, f)
	api.SetChangedHeader(ctx)
	if err == nil {
		s.backend.Proposer.CatchUp(ctx)
	}
	return err
}

// commitCommand commits one command.
func (s *Server) commitCommand(ctx context.Context, kind idempotency, c fsm.Command) error {
	return s.commit(ctx, kind, func(ctx context.Context, _ bool) error {
		_, err := s.backend.Proposer.Propose(ctx, c)
		return err
	})
}

// commitRemoval commits a command that fails with errGone once it has been applied.
func (s *Server) commitRemoval(ctx context.Context, c fsm.Command, errGone error) error {
	return s.commit(ctx, idempotent, func(ctx context.Context, maybeApplied bool) error {
		_, err := s.backend.Proposer.Propose(ctx, c)
		if maybeApplied && errors.Is(err, errGone) {
			return nil // the previous attempt succeeded
		}
		return err
	})
}

// retryIfStale calls decide, which builds a command from this node's state, and calls it again if
// that state was out of date. The user did not supply the state, so a stale error would be useless
// to them.
func (s *Server) retryIfStale(ctx context.Context, decide func() error) error {
	for attempt := 1; ; attempt++ {
		err := decide()
		if !errors.Is(err, fsm.ErrStale) || attempt == maxStaleAttempts {
			return err
		}
		s.backend.Proposer.CatchUp(ctx)
		if ctx.Err() != nil {
			return err
		}
	}
}

// maxStaleAttempts allows for a lagging node, followed by one concurrent change by the leader.
const maxStaleAttempts = 3

// commitWithFreshState combines commit and retryIfStale for operations that are not safe to repeat.
func (s *Server) commitWithFreshState(ctx context.Context, f func(context.Context) error) error {
	return s.commit(ctx, notIdempotent, func(ctx context.Context, _ bool) error {
		return s.retryIfStale(ctx, func() error { return f(ctx) })
	})
}

// proposeAndReply commits an idempotent command through the leader and writes the response.
func (s *Server) proposeAndReply(w http.ResponseWriter, r *http.Request, c fsm.Command) {
	reply(w, struct{}{}, s.commitCommand(r.Context(), idempotent, c))
}

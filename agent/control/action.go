package control

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"orch/fsm"
)

// Action is one command that a plan asks for, and why.
type Action struct {
	Command fsm.Command
	Reason  string
}

// limitActions cuts a plan to what one pass may do; the rest comes with the next.
func limitActions(plan []Action) []Action { return plan[:min(len(plan), maxActions)] }

// proposeAll proposes actions in order. A refusal means that the table has moved on since
// the plan was made: the next pass sees it. Any other error ends this pass, and
// the term too once nothing has been committed for commitLimit.
func (t *leaderTerm) proposeAll(ctx context.Context, plan []Action) error {
	for _, a := range plan {
		if resolved, err := t.propose(ctx, a); !resolved {
			return err
		}
	}
	return nil
}

// propose commits one action; answered says that the table has taken or refused it.
func (t *leaderTerm) propose(ctx context.Context, a Action) (resolved bool, err error) {
	if ctx.Err() != nil {
		return false, nil
	}
	name := commandName(a.Command)
	proposeCtx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	switch _, err := t.proposer.Propose(proposeCtx, a.Command); {
	case err == nil:
		t.recordCommit()
		t.metrics.actions.WithLabelValues(name, "done").Inc()
		t.cfg.Logger.Debug("action", "command", name, "reason", a.Reason)
		return true, nil
	case isRefusal(err):
		t.recordCommit()
		t.metrics.actions.WithLabelValues(name, "refused").Inc()
		t.cfg.Logger.Debug("action refused", "command", name, "reason", err)
		return true, nil
	case ctx.Err() != nil:
		return false, nil
	default:
		t.metrics.actions.WithLabelValues(name, "failed").Inc()
		return false, t.recordCommitFailure(err)
	}
}

func (t *leaderTerm) recordCommit() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failingSince = time.Time{}
}

// recordCommitFailure notes a command that was not committed; it is an error once that has
// lasted.
func (t *leaderTerm) recordCommitFailure(err error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failingSince.IsZero() {
		t.failingSince = time.Now()
		t.cfg.Logger.Warn("command not committed; trying again", "reason", err)
	}
	if elapsed := time.Since(t.failingSince); elapsed >= commitLimit {
		return fmt.Errorf("nothing committed for %s: %w", elapsed.Round(time.Millisecond), err)
	}
	return nil
}

// isRefusal says whether err is the table's own answer.
func isRefusal(err error) bool {
	for _, refusal := range []error{
		fsm.ErrStale, fsm.ErrNoSuchService, fsm.ErrNoSuchRow, fsm.ErrNoSuchNode, fsm.ErrExists, fsm.ErrPortInUse,
		fsm.ErrAddrInUse, fsm.ErrNodeInUse, fsm.ErrNodeDown, fsm.ErrOutOfRange, fsm.ErrForeign,
		fsm.ErrNoSuchVolume, fsm.ErrVolumeConflict,
	} {
		if errors.Is(err, refusal) {
			return true
		}
	}
	return false
}

func commandName(c fsm.Command) string {
	return strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", c), "fsm."))
}

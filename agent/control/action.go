package control

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"orch/fsm"
)

// Action is a command that a plan wants to propose, and the reason for it.
type Action struct {
	Command fsm.Command
	Reason  string
}

// limitActions truncates a plan to maxActions. The next pass plans the rest.
func limitActions(plan []Action) []Action { return plan[:min(len(plan), maxActions)] }

// proposeAll proposes actions in order. A refusal means that the state has changed since the plan
// was made, and the next pass will see that. Any other error ends the pass. It also ends the term
// if nothing has been committed for commitLimit.
func (t *leaderTerm) proposeAll(ctx context.Context, plan []Action) error {
	for _, a := range plan {
		if resolved, err := t.propose(ctx, a); !resolved {
			return err
		}
	}
	return nil
}

// propose commits one action. resolved reports whether the state machine accepted or refused it.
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
		if renew, ok := a.Command.(fsm.Renew); ok && renew.Failing {
			t.metrics.failingReplaced.Inc()
		}
		t.cfg.Logger.Debug("action committed", "command", name, "reason", a.Reason)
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

// recordCommitFailure records a failed commit. It returns an error once commits have been failing
// for commitLimit.
func (t *leaderTerm) recordCommitFailure(err error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.failingSince.IsZero() {
		t.failingSince = time.Now()
		t.cfg.Logger.Warn("failed to commit command, retrying", "reason", err)
	}
	if elapsed := time.Since(t.failingSince); elapsed >= commitLimit {
		return fmt.Errorf("nothing committed for %s: %w", elapsed.Round(time.Millisecond), err)
	}
	return nil
}

// isRefusal reports whether err is a refusal by the state machine.
func isRefusal(err error) bool {
	for _, refusal := range []error{
		fsm.ErrStale, fsm.ErrNoSuchService, fsm.ErrNoSuchRow, fsm.ErrNoSuchNode, fsm.ErrExists, fsm.ErrPortInUse,
		fsm.ErrAddrInUse, fsm.ErrNodeInUse, fsm.ErrNodeDown, fsm.ErrOutOfRange, fsm.ErrForeign,
		fsm.ErrNoSuchVolume, fsm.ErrVolumeConflict, fsm.ErrProjectConflict,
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

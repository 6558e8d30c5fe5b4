package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// Proposer commits commands through the leader.
type Proposer struct {
	views *Views
	peers *Peers
	clock *Clock
	log   *slog.Logger
}

// CheckSupported rejects a command that needs a higher level than the cluster has, because a node of an
// older release could not apply it. It catches up with the leader before it rejects one.
func (p *Proposer) CheckSupported(ctx context.Context, c fsm.Command) error {
	level, key := fsm.RequiredLevel(c)
	if level <= p.views.Committed().AtLevel() {
		return nil
	}
	if err := p.peers.WaitCaughtUp(ctx); err != nil {
		return err
	}
	have := p.views.Committed().AtLevel()
	if level <= have {
		return nil
	}
	return fmt.Errorf("%w: %s needs state level %d, but the cluster is at level %d: 'orchctl upgrade' shows what is missing, and 'orchctl upgrade --finish' raises the level",
		fsm.ErrLevel, strings.TrimPrefix(key, "spec."), level, have)
}

// Propose commits a command, locally on the leader and otherwise by forwarding it once. It does not
// retry, but the caller may propose the same command again.
func (p *Proposer) Propose(ctx context.Context, c fsm.Command) (any, error) {
	c, err := p.prepare(ctx, c)
	if err != nil {
		return nil, err
	}
	if p.views.IsLeader() {
		return p.commit(ctx, c)
	}
	return p.peers.forwardProposal(ctx, c)
}

// ProposeHere commits a command only if this node is the leader.
func (p *Proposer) ProposeHere(ctx context.Context, c fsm.Command) (any, error) {
	c, err := p.prepare(ctx, c)
	if err != nil {
		return nil, err
	}
	return p.commit(ctx, c)
}

// prepare drops the code of a command if the cluster's level has no codes, and checks the rest.
func (p *Proposer) prepare(ctx context.Context, c fsm.Command) (fsm.Command, error) {
	c = fsm.ForLevel(c, p.views.Committed().AtLevel())
	return c, p.CheckSupported(ctx, c)
}

func (p *Proposer) commit(ctx context.Context, c fsm.Command) (any, error) {
	if fsm.IsLimited(c) && p.views.Committed().AtLevel() < fsm.DeploymentLevel { // the state machine refuses none
		if err := p.views.Committed().CheckLimits(c); err != nil {
			return nil, err
		}
	}
	data, err := fsm.Encode(p.clock.Now(), c)
	if err != nil {
		return nil, err
	}
	result, _, err := p.views.Raft.Propose(ctx, data)
	if t, ok := result.(transition); ok {
		api.RecordChange(ctx, t.changed())
		return nil, nil
	}
	return result, toAPIError(err)
}

// transition is the state immediately before and after a command.
type transition struct{ before, after *fsm.State }

// changed compares the states, because State.Changed leaves out what no loop reacts to, such as locks.
// They share whatever the command did not edit, which makes that cheap.
func (t transition) changed() bool {
	after := *t.after
	after.Applied = t.before.Applied
	after.Term = t.before.Term
	after.Stamp = t.before.Stamp
	return !reflect.DeepEqual(t.before, &after)
}

// toAPIError maps an error of package consensus to one of the API.
func toAPIError(err error) error {
	switch {
	case errors.Is(err, consensus.ErrNotLeader), errors.Is(err, consensus.ErrFenced), errors.Is(err, consensus.ErrBusy), errors.Is(err, consensus.ErrClosed):
		return fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	case errors.Is(err, consensus.ErrUnknown):
		return fmt.Errorf("%w: %w", api.ErrUnknown, err)
	case errors.Is(err, consensus.ErrMember):
		return fmt.Errorf("%w: %w", api.ErrBadRequest, err)
	}
	return err
}

// Barrier returns once every command committed before has been applied here.
func (p *Proposer) Barrier(ctx context.Context) error { return p.views.Raft.Barrier(ctx) }

// proposeOnceLeader retries a command until this node, which is about to be elected, is the leader.
func (p *Proposer) proposeOnceLeader(ctx context.Context, c fsm.Command) error {
	for {
		_, err := p.ProposeHere(ctx, c)
		if !errors.Is(err, api.ErrNoLeader) {
			return err
		}
		if !backoff.Sleep(ctx, 20*time.Millisecond) {
			return err
		}
	}
}

// CatchUp waits until this node has applied what was just committed. The leader always has. A follower that takes
// too long returns api.ErrNotReady, or api.ErrNoLeader if it cannot tell whether it is behind.
func (p *Proposer) CatchUp(ctx context.Context) error {
	if p.views.IsLeader() {
		return nil
	}

	ctx, cancel := p.peers.WithTimeout(ctx, CatchUpTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()

	err := p.peers.catchUp(ctx, deadline)
	if err != nil {
		p.log.Info("this node may not have the newest state", "reason", err)
	}
	return err
}

// CatchUpTimeout allows for four elections in the lan profile, in case the leader has just failed.
const CatchUpTimeout = 2 * time.Second

package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/consensus"
	"orch/fsm"
)

// Proposer commit what this node asks for, wherever the leader is.
type Proposer struct {
	views *Views
	peers *Peers
	clock *Clock
	log   *slog.Logger
}

// Understood implements api.Upgrader: it refuses a command that a node of an older release
// could not read. A node that has not caught up asks the leader first.
func (p *Proposer) Understood(ctx context.Context, c fsm.Command) error {
	level, key := fsm.Needs(c)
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
	return fmt.Errorf("%w: %s came with level %d, and the cluster is at level %d: 'orchctl upgrade' says what is missing, 'orchctl upgrade --finish' raises the level",
		fsm.ErrLevel, strings.TrimPrefix(key, "spec."), level, have)
}

// Propose commits a command: here when this node leads, else through the leader,
// in one hop. It retries nothing; commands may be proposed again.
func (p *Proposer) Propose(ctx context.Context, c fsm.Command) (any, error) {
	if err := p.Understood(ctx, c); err != nil {
		return nil, err
	}
	if p.views.IsLeader() {
		return p.commit(ctx, c)
	}
	return p.peers.forwardProposal(ctx, c)
}

// ProposeHere commits a command only if this node leads.
func (p *Proposer) ProposeHere(ctx context.Context, c fsm.Command) (any, error) {
	if err := p.Understood(ctx, c); err != nil {
		return nil, err
	}
	return p.commit(ctx, c)
}

func (p *Proposer) commit(ctx context.Context, c fsm.Command) (any, error) {
	data, err := fsm.Encode(p.clock.Now(), c)
	if err != nil {
		return nil, err
	}
	result, _, err := p.views.Raft.Propose(ctx, data)
	return result, toAPIError(err)
}

// toAPIError gives an error of consensus its meaning for who asks.
func toAPIError(err error) error {
	switch {
	case errors.Is(err, consensus.ErrNotLeader), errors.Is(err, consensus.ErrFenced), errors.Is(err, consensus.ErrBusy), errors.Is(err, consensus.ErrClosed):
		return fmt.Errorf("%w: %w", api.ErrNoLeader, err)
	case errors.Is(err, consensus.ErrUnknown):
		return fmt.Errorf("%w: %w", api.ErrUnknown, err)
	case errors.Is(err, consensus.ErrMember):
		return fmt.Errorf("%w: %w", api.ErrBad, err)
	}
	return err
}

// Barrier returns once every command committed before has been applied here.
func (p *Proposer) Barrier(ctx context.Context) error { return p.views.Raft.Barrier(ctx) }

// proposeOnceLeader commits a command as the leader that this node is about to be.
func (p *Proposer) proposeOnceLeader(ctx context.Context, c fsm.Command) error {
	for {
		_, err := p.ProposeHere(ctx, c)
		if !errors.Is(err, api.ErrNoLeader) {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// CatchUp implements api.Writer. A leader has applied what it has committed; a node that does
// not get there in time goes on with what it knows.
func (p *Proposer) CatchUp(ctx context.Context) {
	if p.views.IsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, CatchUpTimeout)
	defer cancel()
	if err := p.peers.WaitCaughtUp(ctx); err != nil {
		p.log.Info("a command was committed, and this node does not show it yet", "reason", err)
	}
}

// CatchUpTimeout is four elections of the lan profile: the leader may be lost just then.
const CatchUpTimeout = 2 * time.Second

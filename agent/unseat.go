package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/consensus"
	"orch/fsm"
)

// removeVoterViaLeader takes away the vote of a node that joins although it has one: it has lost
// its data, and with them what it voted for and what it had acknowledged.
func (b *Quorum) removeVoterViaLeader(ctx context.Context, id string) error {
	members, err := b.views.Raft.Members()
	if err != nil || !slices.ContainsFunc(members, func(m consensus.Member) bool { return m.ID == id }) {
		return err
	}
	if leader, _ := b.views.Raft.Leader(); leader == b.views.Self {
		return b.TakeVote(ctx, id)
	}
	c, err := b.peers.LeaderClient()
	if err != nil {
		return err
	}
	return api.Reached(c.TakeVote(ctx, id))
}

// TakeVote implements api.Peer. The leader judges, whoever has judged before: a vote that
// the others need would stay, and they would have a configuration that never commits.
func (b *Quorum) TakeVote(ctx context.Context, id string) error {
	if leader, _ := b.views.Raft.Leader(); leader != b.views.Self || id == leader {
		return fmt.Errorf("%w: another than node %s takes the vote of node %s, when it leads", api.ErrNoLeader, b.views.Self, id)
	}
	voters, why, err := b.checkVoters(ctx, b.views.Committed())
	if err != nil {
		return err
	}
	if lost := QuorumObstacle(voters, why, id); lost != "" {
		return fmt.Errorf("%w: without the vote of node %s the others would have no majority, for %s: start or mend those first, then give this command again; 'orchctl status' shows when", api.ErrBad, id, lost)
	}
	b.log.Warn("a vote is taken: its node joins anew, or is removed by force", "member", id)
	return toAPIError(b.views.Raft.Remove(ctx, id))
}

// demoteVoter takes leadership and vote from a node that is to be shut out while it is alive,
// before the others refuse to speak to it: afterwards they need nothing of it. Where they
// are no majority without it, nothing is done, for they could decide nothing any more.
func (b *Quorum) demoteVoter(ctx context.Context, v *fsm.State, id string) error {
	voters, why, err := b.checkVoters(ctx, v)
	if err != nil {
		return err
	}
	if lost := QuorumObstacle(voters, why, id); lost != "" {
		return fmt.Errorf("%w: without node %s the others would have no majority, for %s: start or mend those first; if they are lost for good, stop orchd on %s or cut its network off, then 'orchctl recover' here makes a cluster of what is left", api.ErrBad, id, lost, id)
	}
	if b.views.Leader() == id {
		if err := b.forceStepDown(ctx, id, transferTarget(voters, why, id, b.views.Self)); err != nil {
			return fmt.Errorf("%w: node %s leads and does not hand over (%w): stop orchd there or cut its network off; when 'orchctl status' names another leader, give this command again", api.ErrBad, id, err)
		}
	}
	return b.removeVoterViaLeader(ctx, id)
}

// transferTarget is the voter that shall lead instead of id: this node, where it can.
func transferTarget(voters []string, why map[string]string, id, self string) string {
	best := ""
	for _, m := range voters {
		if _, unhealthy := why[m]; !unhealthy && m != id && (best == "" || m == self) {
			best = m
		}
	}
	return best
}

// stepDownTimeout bounds the handing over by a node that may be in other hands.
const stepDownTimeout = 3 * time.Second

// forceStepDown has a node hand leadership to another, and waits until that is known here.
func (b *Quorum) forceStepDown(ctx context.Context, id, to string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, stepDownTimeout, errors.New("it took too long"))
	defer cancel()
	if err := b.Transfer(ctx, to, ""); err != nil {
		return err
	}
	for {
		if leader := b.views.Leader(); leader != "" && leader != id {
			return nil
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(leaderRetryInterval):
		}
	}
}

// Transfer moves leadership.
func (b *Quorum) Transfer(ctx context.Context, to, by string) error {
	if by != "" { // first, for the leader that could commit it goes
		c := fsm.Note{What: "transfer-asked", Node: to, Reason: "leadership is to move", By: by}
		_, err := b.proposer.Propose(ctx, c)
		if errors.Is(err, api.ErrUnknown) { // the line may stand twice, but leadership was not touched
			return fmt.Errorf("%w: it changes just now: %v", api.ErrNoLeader, err)
		}
		if err != nil {
			return err
		}
	}
	leader, _ := b.views.Raft.Leader()
	switch leader {
	case to:
		if to != "" {
			return nil
		}
		return fmt.Errorf("%w is known to node %s", api.ErrNoLeader, b.views.Self)
	case b.views.Self:
		return toAPIError(b.views.Raft.Transfer(ctx, to))
	}
	c, err := b.peers.LeaderClient()
	if err != nil {
		return err
	}
	return api.Reached(c.Transfer(ctx, to))
}

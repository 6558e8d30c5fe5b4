package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// removeVoterViaLeader removes a node from the Raft configuration, if it is in it. A member that
// joins again has lost its data, and with it the votes and entries that it had acknowledged.
func (q *Quorum) removeVoterViaLeader(ctx context.Context, id string) error {
	members, err := q.views.Raft.Members()
	if err != nil || !slices.ContainsFunc(members, func(m consensus.Member) bool { return m.ID == id }) {
		return err
	}
	if leader, _ := q.views.Raft.Leader(); leader == q.views.Self {
		return q.RemoveVoter(ctx, id)
	}
	c, err := q.peers.LeaderClient()
	if err != nil {
		return err
	}
	return api.ClassifyForwardError(c.RemoveVoter(ctx, id))
}

// RemoveVoter removes a voter from the Raft configuration. The leader checks the quorum again,
// whatever the caller has checked: without one, the new configuration would never commit.
func (q *Quorum) RemoveVoter(ctx context.Context, id string) error {
	if leader, _ := q.views.Raft.Leader(); leader != q.views.Self || id == leader {
		return fmt.Errorf("%w: node %s cannot remove voter %s; a different leader has to do that", api.ErrNoLeader, q.views.Self, id)
	}
	voters, unhealthy, err := q.checkVoters(ctx, q.views.Committed())
	if err != nil {
		return err
	}
	if lost := QuorumObstacle(voters, unhealthy, id); lost != "" {
		return fmt.Errorf("%w: without node %s the other voters would lose quorum, because %s: start or repair them first, check 'orchctl status', then run the command again",
			api.ErrBadRequest, id, lost)
	}
	q.log.Warn("removing Raft voter: the node is rejoining or being removed by force", "member", id)
	return toAPIError(q.views.Raft.Remove(ctx, id))
}

// demoteVoter makes a live node step down and removes it as a voter before its key is revoked, so
// that the others no longer depend on it. It fails, and changes nothing, if they would have no
// quorum without it.
func (q *Quorum) demoteVoter(ctx context.Context, v *fsm.State, id string) error {
	voters, unhealthy, err := q.checkVoters(ctx, v)
	if err != nil {
		return err
	}
	if lost := QuorumObstacle(voters, unhealthy, id); lost != "" {
		return fmt.Errorf("%w: without node %s the other voters would lose quorum, because %s: start or repair them first; if they are permanently lost, stop orchd on %s or disconnect it, then run 'orchctl recover' here",
			api.ErrBadRequest, id, lost, id)
	}
	if q.views.Leader() == id {
		if err := q.forceStepDown(ctx, id, transferTarget(voters, unhealthy, id, q.views.Self)); err != nil {
			return fmt.Errorf("%w: node %s is the leader and does not step down (%w): stop orchd there or disconnect it; once 'orchctl status' shows another leader, run the command again",
				api.ErrBadRequest, id, err)
		}
	}
	return q.removeVoterViaLeader(ctx, id)
}

// transferTarget picks the healthy voter to replace id as the leader, preferring this node.
func transferTarget(voters []string, reasons map[string]string, id, self string) string {
	best := ""
	for _, m := range voters {
		if _, unhealthy := reasons[m]; !unhealthy && m != id && (best == "" || m == self) {
			best = m
		}
	}
	return best
}

// stepDownTimeout bounds the leadership transfer by a node that may be compromised.
const stepDownTimeout = 3 * time.Second

// forceStepDown asks a leader to transfer leadership, and waits until this node sees another
// leader.
func (q *Quorum) forceStepDown(ctx context.Context, id, to string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, stepDownTimeout, errors.New("timed out"))
	defer cancel()
	if err := q.Transfer(ctx, to, ""); err != nil {
		return err
	}
	for {
		if leader := q.views.Leader(); leader != "" && leader != id {
			return nil
		}
		if !backoff.Sleep(ctx, leaderRetryInterval) {
			return context.Cause(ctx)
		}
	}
}

// Transfer transfers leadership to a node, or to any voter if to is empty.
func (q *Quorum) Transfer(ctx context.Context, to, by string) error {
	if by != "" { // record the event first, while the current leader can commit it
		c := fsm.Note{What: "transfer-asked", Node: to, Reason: "leadership transfer requested", By: by}
		_, err := q.proposer.Propose(ctx, c)
		if errors.Is(err, api.ErrUnknown) { // a retry may duplicate the event, but leadership is untouched
			return fmt.Errorf("%w: leadership is changing: %v", api.ErrNoLeader, err)
		}
		if err != nil {
			return err
		}
	}

	leader, _ := q.views.Raft.Leader()
	switch leader {
	case to:
		if to != "" {
			return nil
		}
		return fmt.Errorf("%w is known to node %s", api.ErrNoLeader, q.views.Self)
	case q.views.Self:
		return toAPIError(q.views.Raft.Transfer(ctx, to))
	}

	c, err := q.peers.LeaderClient()
	if err != nil {
		return err
	}

	return api.ClassifyForwardError(c.Transfer(ctx, to))
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/consensus"
	"orch/agent/cluster/datadir"
	"orch/fsm"
)

// Recoverer handles a lost quorum. It rebuilds the cluster from this node, or makes this node
// follow another node that does.
type Recoverer struct {
	cfg      Config
	identity *datadir.IdentityStore
	views    *Views
	peers    *Peers
	proposer *Proposer
	gossip   *Gossip
	clock    *Clock
	log      *slog.Logger
	nodeCtx  context.Context // done when the node stops
}

// Recovery reports this node's log position, the other members' positions, and what prevents a
// recovery here.
func (r *Recoverer) Recovery(ctx context.Context) (api.Recovery, error) {
	me := r.identity.Get()
	if me.ClusterID == "" {
		return api.Recovery{}, fmt.Errorf("%w: there is nothing to recover", api.ErrNotMember)
	}

	v := r.views.View()
	plan := api.Recovery{
		ClusterID: me.ClusterID, Node: me.NodeID, Epoch: me.Epoch, Services: len(v.Services), Rows: len(v.Containers),
		Members: []api.Survivor{},
	}
	plan.Leader, _ = r.views.Raft.Leader()
	plan.Position = r.logPosition()

	members, err := r.views.Raft.Members()
	if err != nil {
		return plan, err
	}

	for _, m := range members {
		if m.ID != me.NodeID {
			plan.Members = append(plan.Members, api.Survivor{ID: m.ID, Addr: m.Addr, Voter: m.Voter})
		}
	}

	rejectedBy := r.querySurvivors(ctx, plan.Members)
	self := slices.IndexFunc(members, func(m consensus.Member) bool { return m.ID == me.NodeID })
	switch {
	case rejectedBy != "":
		plan.Refused = fmt.Sprintf("node %s reports that this node has left, so the cluster continues without it: move the data directory away and join again",
			rejectedBy)
	default:
		plan.Refused = recoveryObstacle(plan, r.views.Raft.Fenced(), self >= 0 && members[self].Voter)
	}
	if self < 0 && plan.Refused == "" {
		plan.Refused = "this node is not in its own Raft configuration: recover a node that is, and this one will be added again"
	}

	return plan, nil
}

func (r *Recoverer) logPosition() api.LogPosition {
	term, index := r.views.Raft.LastEntry()
	return api.LogPosition{Term: term, Index: index, Applied: r.views.Raft.Status().Applied}
}

// querySurvivors fills in the other members' log positions. A member that does not respond counts
// as lost. If one responds that this node is out of the cluster, its ID is returned.
func (r *Recoverer) querySurvivors(ctx context.Context, members []api.Survivor) (rejectedBy string) {
	var mu sync.Mutex
	ctx, cancel := r.peers.WithTimeout(ctx, checkInterval)
	defer cancel()

	var wg sync.WaitGroup
	for i := range members {
		m := &members[i]
		wg.Go(func() {
			c, err := r.peers.Client(m.ID)
			if err != nil {
				return
			}

			report, err := c.Report(ctx)
			if errors.Is(err, api.ErrLeft) || errors.Is(err, api.ErrRemoved) {
				mu.Lock()
				rejectedBy = m.ID
				mu.Unlock()
			}

			m.Reachable, m.Leader = err == nil && report.Node == m.ID, report.Leader
			m.Position = api.LogPosition{Term: report.LastTerm, Index: report.LastIndex, Applied: report.AppliedIndex}
		})
	}
	wg.Wait()

	return rejectedBy
}

// recoveryObstacle returns why the cluster must not be recovered from this node, or "". fenced
// means that this node's disk rejects writes.
func recoveryObstacle(plan api.Recovery, fenced, isVoter bool) string {
	switch {
	case plan.Leader != "":
		return fmt.Sprintf("node %s is the leader: the cluster has a quorum and needs no recovery", plan.Leader)
	case fenced:
		return fmt.Sprintf("the disk of node %s is not writable (see 'orchctl status' there): free space on it or repair it, then run 'orchctl recover' again",
			plan.Node)
	}

	voters, responding := 0, 0
	if isVoter {
		voters, responding = 1, 1
	}

	best := plan.Position
	bestNode, follower := plan.Node, api.Survivor{}
	for _, m := range plan.Members {
		if m.Voter {
			voters++
			if m.Reachable {
				responding++
			}
		}

		if m.Reachable && best.Less(m.Position) {
			best, bestNode = m.Position, m.ID
		}
		if m.Reachable && m.Leader != "" && m.Leader != plan.Node { // a member that still follows this node has only not noticed the failure
			follower = m
		}
	}

	switch {
	case fsm.Majority(responding, voters):
		return fmt.Sprintf("%d of %d voters respond, which is a quorum, so they can elect a leader; 'orchctl status' on each shows what prevents that",
			responding, voters)
	case follower.ID != "":
		return fmt.Sprintf("node %s follows the leader %s, so the cluster may have a quorum that this node cannot reach; if node %s failed only a moment ago, run 'orchctl recover' again",
			follower.ID, follower.Leader, follower.Leader)
	case bestNode != plan.Node:
		return fmt.Sprintf("node %s has a newer log (term %d, index %d): run 'orchctl recover' there", bestNode, best.Term, best.Index)
	}

	return ""
}

// recordTimeout bounds the writes after a recovery: a single-node election and one entry for each
// lost node.
const recordTimeout = 20 * time.Second

// Recover makes this node a cluster of its own, and asks the survivors to follow.
//
// It first records its intent in node.json, and takes effect when Raft's files are rewritten. If it
// is interrupted before that, nothing has changed, and the old cluster continues if its majority
// returns. If it is interrupted afterwards, this node is the cluster, and announces that at its
// next start at the latest.
func (r *Recoverer) Recover(ctx context.Context, req api.RecoverRequest, by string) (api.Recovery, error) {
	r.identity.Transition.Lock()
	defer r.identity.Transition.Unlock()

	plan, err := r.Recovery(ctx)
	switch {
	case err != nil:
		return plan, err
	case ctx.Err() != nil: // members that could not be queried in time are not lost
		return plan, fmt.Errorf("nothing was recovered: %w", context.Cause(ctx))
	case plan.Refused != "":
		return plan, fmt.Errorf("%w: %s", api.ErrBadRequest, plan.Refused)
	case req.ClusterID != plan.ClusterID || req.Term != plan.Position.Term || req.Index != plan.Position.Index:
		return plan, fmt.Errorf("%w: cluster %s, term %d, index %d does not match this node (cluster %s, term %d, index %d): run 'orchctl recover' again",
			api.ErrBadRequest, req.ClusterID, req.Term, req.Index, plan.ClusterID,
			plan.Position.Term, plan.Position.Index)
	}

	ctx, cancel := r.detachContext(ctx)
	defer cancel()

	plan.Epoch = nextEpoch(plan.Epoch, r.clock.Now())
	const advice = "nothing was changed, and the cluster continues as before if a majority returns: fix this, then run 'orchctl recover' again"
	if err := r.identity.Update(func(id *datadir.Identity) { id.Recovering = plan.Epoch }); err != nil {
		return plan, fmt.Errorf("%w; %s", err, advice)
	}

	r.log.Warn("recovering the cluster from this node alone", "cluster", plan.ClusterID, "term", plan.Position.Term, "index", plan.Position.Index,
		"epoch", plan.Epoch)

	recovered := false
	err = r.views.Raft.Recover(ctx, fsm.NewStore(), func() {
		recovered = true
		r.commitEpoch(plan.Epoch)
		// This must happen before there is a leader that could make them voters.
		r.makeSurvivorsFollow(ctx, plan)
	})

	if !recovered {
		if clearErr := r.identity.Update(func(id *datadir.Identity) { id.Recovering = 0 }); clearErr != nil {
			r.log.Warn("failed to clear the marker of an aborted recovery; the next start clears it", "reason", clearErr)
		}
		return plan, fmt.Errorf("%w; %s", err, advice)
	}

	r.gossip.announceEpoch(plan.Epoch)
	return plan, r.recordRecovery(ctx, plan, by, err)
}

// recordRecovery writes the recovery and the lost nodes to the state. err is an earlier error to
// include.
func (r *Recoverer) recordRecovery(ctx context.Context, plan api.Recovery, by string, err error) error {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()

	if r.views.Committed().Reboot.Active() {
		stop := fsm.StopReboot{Reason: fsm.RebootCanceled + " by a recovery", Code: fsm.CauseRequested, By: by}
		err = errors.Join(err, r.proposer.proposeOnceLeader(ctx, stop))
	}

	var lost []string
	for _, m := range plan.Members {
		if !m.Reachable {
			lost = append(lost, m.ID)
			err = errors.Join(err, r.markLeft(ctx, m.ID))
		}
	}

	reason := fmt.Sprintf("recovered on %s from term %d, index %d; excluded: %s",
		plan.Node, plan.Position.Term, plan.Position.Index, strings.Join(lost, ", "))
	err = errors.Join(err, r.proposer.proposeOnceLeader(ctx, fsm.Note{
		ID: fmt.Sprintf("recover-%d", plan.Epoch), What: "cluster-recovered", Node: plan.Node, Reason: reason, By: by,
	}))
	if err != nil {
		return fmt.Errorf("node %s is now the cluster, but the recovery was not fully recorded: %w; once 'orchctl status' there shows it as the leader, remove each lost node with 'orchctl node rm'",
			plan.Node, err)
	}

	return nil
}

// nextEpoch returns the epoch of a recovery at a time in milliseconds. If two survivors are
// recovered separately, the later one gets the higher epoch, and the other excludes itself when
// they meet.
func nextEpoch(last uint64, now int64) uint64 { return max(last+1, uint64(now)) }

// detachContext returns a context for work that must not stop halfway. It outlives the request and
// is done when the node stops.
func (r *Recoverer) detachContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(r.nodeCtx, cancel)
	return ctx, func() { stop(); cancel() }
}

// commitEpoch records that Raft's files belong to this recovery. That holds even if node.json
// cannot be written, and the next start detects it.
func (r *Recoverer) commitEpoch(epoch uint64) {
	r.identity.UpdateInMemory(func(id *datadir.Identity) { id.Clone = false }) // it is the cluster now; saved below

	if err := r.identity.SetEpoch(epoch); err != nil {
		r.log.Error("failed to record the recovery in "+datadir.IdentityFile+"; retrying every second", "reason", err)
		r.identity.UpdateInMemory(func(id *datadir.Identity) { id.Epoch = epoch }) // Recovering stays set for retrySaveEpoch
	}
	r.views.relayed.Store(nil)
}

// FinishInterrupted resolves an interrupted recovery, and must run before the node talks to others.
// The recovery was completed if and only if this node is alone in its Raft configuration.
func (r *Recoverer) FinishInterrupted() error {
	me := r.identity.Get()
	if me.Recovering == 0 {
		return nil
	}

	alone, err := r.views.isSingleNodeLog()
	if err != nil {
		return err
	}

	epoch := me.Epoch
	if alone {
		epoch = me.Recovering
		r.log.Warn("an interrupted recovery had already made this node the cluster; remove each lost node with 'orchctl node rm'",
			"epoch", epoch)
	} else {
		r.log.Warn("an interrupted recovery changed nothing; if the quorum is still lost, run 'orchctl recover' again")
	}

	if err := r.identity.SetEpoch(epoch); err != nil {
		r.log.Warn("failed to record the result of an interrupted recovery; retrying", "reason", err)
		r.identity.UpdateInMemory(func(id *datadir.Identity) { id.Epoch, id.Recovering = epoch, epoch })
	}

	return nil
}

// retrySaveEpoch records a completed recovery that could not be written before. Otherwise the next
// start would find other members in the configuration and conclude that it was aborted.
func (r *Recoverer) retrySaveEpoch() {
	me := r.identity.Get()
	if me.Recovering != 0 && me.Recovering == me.Epoch && r.identity.SetEpoch(me.Epoch) == nil {
		r.log.Info("recorded the recovery in "+datadir.IdentityFile, "epoch", me.Epoch)
	}
}

const (
	// followAttempts allows for retries, so that a lost response does not leave a survivor behind.
	followAttempts = 3
	// followTimeout bounds all attempts for one survivor, so that it cannot block the others.
	// Stopping its Raft may take one RPC timeout, which is 10 s in the wan profile.
	followTimeout = 15 * time.Second
)

// makeSurvivorsFollow asks all survivors concurrently. One that does not follow counts as lost.
func (r *Recoverer) makeSurvivorsFollow(ctx context.Context, plan api.Recovery) {
	var wg sync.WaitGroup
	for i := range plan.Members {
		m := &plan.Members[i]
		wg.Go(func() {
			m.Reachable = m.Reachable && r.requestFollow(ctx, m.ID, api.FollowRequest{ClusterID: plan.ClusterID, Node: plan.Node, Epoch: plan.Epoch})
		})
	}
	wg.Wait()
}

func (r *Recoverer) requestFollow(ctx context.Context, id string, req api.FollowRequest) bool {
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	c, err := r.peers.Client(id)
	for try := 0; c != nil && try < followAttempts; try++ {
		if err = c.Follow(ctx, req); err == nil {
			return true
		}
	}
	r.log.Warn("a survivor did not follow the recovery and is excluded", "member", id, "reason", err)
	return false
}

// markLeft records a lost member as left. It can return only by joining again.
func (r *Recoverer) markLeft(ctx context.Context, id string) error {
	for {
		m, ok := r.views.Store.View().Node(id)
		if !ok || m.Status == fsm.NodeLeft {
			return nil
		}
		err := r.proposer.proposeOnceLeader(ctx, fsm.SetNodeStatus{
			ID: id, Seen: m.Index, Status: fsm.NodeLeft, Reason: "lost, and excluded when the cluster was recovered",
		})
		if !errors.Is(err, fsm.ErrStale) {
			return err
		}
	}
}

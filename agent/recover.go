package agent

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
	"orch/agent/consensus"
	"orch/fsm"
)

// Recoverer makes a cluster of what is left of one that has lost its majority, and has this
// node follow where another does.
type Recoverer struct {
	cfg      Config
	identity *IdentityStore
	views    *Views
	peers    *Peers
	proposer *Proposer
	gossip   *Gossip
	clock    *Clock
	log      *slog.Logger
	nodeCtx  context.Context // ends when this node is to stop
}

// Recovery implements api.Recoverer: what this disk holds, and who else answers.
func (r *Recoverer) Recovery(ctx context.Context) (api.Recovery, error) {
	me := r.identity.Get()
	if me.ClusterID == "" {
		return api.Recovery{}, fmt.Errorf("%w: there is nothing to recover", api.ErrNotMember)
	}
	v := r.views.view()
	p := api.Recovery{ClusterID: me.ClusterID, Node: me.NodeID, Epoch: me.Epoch, Services: len(v.Services), Rows: len(v.Containers), Members: []api.Survivor{}}
	p.Leader, _ = r.views.Raft.Leader()
	p.Holds = r.logPosition()
	members, err := r.views.Raft.Members()
	if err != nil {
		return p, err
	}
	for _, m := range members {
		if m.ID != me.NodeID {
			p.Members = append(p.Members, api.Survivor{ID: m.ID, Addr: m.Addr, Voter: m.Voter})
		}
	}
	rejectedBy := r.querySurvivors(ctx, p.Members)
	self := slices.IndexFunc(members, func(m consensus.Member) bool { return m.ID == me.NodeID })
	switch {
	case rejectedBy != "":
		p.Refused = fmt.Sprintf("node %s answers that this node has left: the cluster goes on without it; move the data folder away and join anew", rejectedBy)
	default:
		p.Refused = recoveryObstacle(p, r.views.Raft.Fenced(), self >= 0 && members[self].Voter)
	}
	if self < 0 && p.Refused == "" {
		p.Refused = "this node is not in the configuration that it holds: recover one that is, and this one is taken in again"
	}
	return p, nil
}

func (r *Recoverer) logPosition() api.Holding {
	term, index := r.views.Raft.Holds()
	return api.Holding{Term: term, Index: index, Applied: r.views.Raft.Status().Applied}
}

// querySurvivors fills in what the other members hold; one that does not answer is lost. One that
// answers that this node is out of the cluster is not lost at all: its ID is returned.
func (r *Recoverer) querySurvivors(ctx context.Context, members []api.Survivor) (rejectedBy string) {
	var mu sync.Mutex
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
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
			m.Answers, m.Leader = err == nil && report.Node == m.ID, report.Leader
			m.Holds = api.Holding{Term: report.LastTerm, Index: report.LastIndex, Applied: report.AppliedIndex}
		})
	}
	wg.Wait()
	return rejectedBy
}

// recoveryObstacle says why a cluster must not be recovered here; fenced: this node's disk takes
// no writes; votes: it is a voter.
func recoveryObstacle(p api.Recovery, fenced, isVoter bool) string {
	switch {
	case p.Leader != "":
		return fmt.Sprintf("node %s leads: the cluster has its quorum, and nothing is to be recovered", p.Leader)
	case fenced:
		return fmt.Sprintf("the disk of node %s takes no writes, as 'orchctl status' there says: free space on it or mend it, then run 'orchctl recover' again", p.Node)
	}
	voters, responding := 0, 0
	if isVoter {
		voters, responding = 1, 1
	}
	best := p.Holds
	where, follower := p.Node, api.Survivor{}
	for _, m := range p.Members {
		if m.Voter {
			voters++
			if m.Answers {
				responding++
			}
		}
		if m.Answers && best.Less(m.Holds) {
			best, where = m.Holds, m.ID
		}
		if m.Answers && m.Leader != "" && m.Leader != p.Node { // that this node leads it has not noticed to be over
			follower = m
		}
	}
	switch {
	case fsm.Majority(responding, voters):
		return fmt.Sprintf("%d of %d voters answer, which is a quorum: they elect a leader by themselves; 'orchctl status' on each says what hinders them", responding, voters)
	case follower.ID != "":
		return fmt.Sprintf("node %s follows node %s, which leads: the cluster may have its quorum where this node does not hear it; if node %s was lost a moment ago, look again with 'orchctl recover'", follower.ID, follower.Leader, follower.Leader)
	case where != p.Node:
		return fmt.Sprintf("node %s holds more (term %d, index %d): run 'orchctl recover' there", where, best.Term, best.Index)
	}
	return ""
}

// recordTimeout bounds what is written to the table after a recovery: an election of one
// node, and an entry for each node that was lost.
const recordTimeout = 20 * time.Second

// Recover implements api.Recoverer. It begins with a note on this node's disk that says
// what is meant, and counts from the moment at which Raft's own disk says the same.
// Cut off before that it has changed nothing, and the old cluster goes on where its
// majority comes back; cut off after it, this node is the cluster, and says so to
// everybody, from its next start on at the latest.
func (r *Recoverer) Recover(ctx context.Context, o api.RecoverOrder, by string) (api.Recovery, error) {
	r.identity.Transition.Lock()
	defer r.identity.Transition.Unlock()
	p, err := r.Recovery(ctx)
	switch {
	case err != nil:
		return p, err
	case ctx.Err() != nil: // those that were not asked in time are not lost
		return p, fmt.Errorf("nothing was recovered: %w", context.Cause(ctx))
	case p.Refused != "":
		return p, fmt.Errorf("%w: %s", api.ErrBad, p.Refused)
	case o.ClusterID != p.ClusterID || o.Term != p.Holds.Term || o.Index != p.Holds.Index:
		return p, fmt.Errorf("%w: cluster %s, term %d, index %d is not what this node holds (cluster %s, term %d, index %d): look again with 'orchctl recover'",
			api.ErrBad, o.ClusterID, o.Term, o.Index, p.ClusterID, p.Holds.Term, p.Holds.Index)
	}
	ctx, cancel := r.detachContext(ctx)
	defer cancel()
	p.Epoch = nextEpoch(p.Epoch, r.clock.Now())
	const next = "nothing was changed, and a majority that comes back goes on as before: mend this, then give 'orchctl recover' again"
	if err := r.identity.Update(func(id *Identity) { id.Recovering = p.Epoch }); err != nil {
		return p, fmt.Errorf("%w; %s", err, next)
	}
	r.log.Warn("recovering the cluster from this node alone", "cluster", p.ClusterID, "term", p.Holds.Term, "index", p.Holds.Index, "epoch", p.Epoch)
	recovered := false
	err = r.views.Raft.Recover(ctx, fsm.NewStore(), func() {
		recovered = true
		r.commitEpoch(p.Epoch)
		// There must not be a leader yet who could give them a vote.
		r.makeSurvivorsFollow(ctx, p)
	})
	if !recovered {
		if left := r.identity.Update(func(id *Identity) { id.Recovering = 0 }); left != nil {
			r.log.Warn("the note of a recovery that did not come to pass stays until the next start", "reason", left)
		}
		return p, fmt.Errorf("%w; %s", err, next)
	}
	r.gossip.announceEpoch(p.Epoch)
	return p, r.recordRecovery(ctx, p, by, err)
}

// recordRecovery writes into the table what was recovered, and who is lost; err is what went
// wrong before.
func (r *Recoverer) recordRecovery(ctx context.Context, p api.Recovery, by string, err error) error {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	var lost []string
	for _, m := range p.Members {
		if !m.Answers {
			lost = append(lost, m.ID)
			err = errors.Join(err, r.markLeft(ctx, m.ID))
		}
	}
	what := fmt.Sprintf("recovered on %s from term %d, index %d; left behind: %s", p.Node, p.Holds.Term, p.Holds.Index, strings.Join(lost, ", "))
	err = errors.Join(err, r.proposer.proposeOnceLeader(ctx, fsm.Note{ID: fmt.Sprintf("recover-%d", p.Epoch), What: "cluster-recovered", Node: p.Node, Reason: what, By: by}))
	if err != nil {
		return fmt.Errorf("node %s is the cluster now, but not all of that is in its table: %w; when 'orchctl status' there names it as the leader, 'orchctl remove' takes out each node that is lost", p.Node, err)
	}
	return nil
}

// nextEpoch is the number of a recovery at a time in ms. Two survivors that are recovered
// without each other start from one number: of the two clusters the later one's is higher,
// and the other stands aside when they hear of each other.
func nextEpoch(last uint64, now int64) uint64 { return max(last+1, uint64(now)) }

// detachContext is for work that must not stop half-way: it goes on when the request that asked
// for it has ended, and ends with this node.
func (r *Recoverer) detachContext(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(r.nodeCtx, cancel)
	return ctx, func() { stop(); cancel() }
}

// commitEpoch notes that Raft's disk is of this recovery. Where node.json takes no writes it
// is so all the same, and the next start finds it out.
func (r *Recoverer) commitEpoch(epoch uint64) {
	if err := r.identity.SetEpoch(epoch); err != nil {
		r.log.Error("the recovery is not in "+IdentityFile+" yet; writing it is tried again each second", "reason", err)
		r.identity.UpdateInMemory(func(id *Identity) { id.Epoch = epoch }) // with Recovering as it is: see rewrite
	}
	r.views.relayed.Store(nil)
}

// FinishInterrupted decides, before anybody is spoken to, about a recovery that was cut off:
// Raft is on its disk alone if, and only if, it had come to pass.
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
		r.log.Warn("a recovery was cut off when this node had become the cluster; 'orchctl remove' takes out each node that is lost", "epoch", epoch)
	} else {
		r.log.Warn("a recovery was cut off before it had changed anything; where the majority is still lost, give 'orchctl recover' again")
	}
	if err := r.identity.SetEpoch(epoch); err != nil {
		r.log.Warn("what became of a recovery that was cut off is not written down yet; that is tried again", "reason", err)
		r.identity.UpdateInMemory(func(id *Identity) { id.Epoch, id.Recovering = epoch, epoch })
	}
	return nil
}

// retrySaveEpoch writes down a recovery that has come to pass, where the disk did not take it: when
// this node starts anew it may not be alone any more, and would take it for one that had not.
func (r *Recoverer) retrySaveEpoch() {
	me := r.identity.Get()
	if me.Recovering != 0 && me.Recovering == me.Epoch && r.identity.SetEpoch(me.Epoch) == nil {
		r.log.Info("the recovery is in "+IdentityFile+" now", "epoch", me.Epoch)
	}
}

const (
	// followAttempts: an answer that was lost is no reason to leave a survivor behind.
	followAttempts = 3
	// followTimeout bounds all tries at one survivor, of which none may keep the others
	// waiting for ever. To stop its Raft may take a message's time-out, 10 s in the wan profile.
	followTimeout = 15 * time.Second
)

// makeSurvivorsFollow has the survivors follow, all at once. One that does not is lost as well.
func (r *Recoverer) makeSurvivorsFollow(ctx context.Context, p api.Recovery) {
	var wg sync.WaitGroup
	for i := range p.Members {
		m := &p.Members[i]
		wg.Go(func() {
			m.Answers = m.Answers && r.requestFollow(ctx, m.ID, api.FollowOrder{ClusterID: p.ClusterID, Node: p.Node, Epoch: p.Epoch})
		})
	}
	wg.Wait()
}

func (r *Recoverer) requestFollow(ctx context.Context, id string, o api.FollowOrder) bool {
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	c, err := r.peers.Client(id)
	for try := 0; c != nil && try < followAttempts; try++ {
		if err = c.Follow(ctx, o); err == nil {
			return true
		}
	}
	r.log.Warn("a survivor does not follow, and is left behind", "member", id, "reason", err)
	return false
}

// markLeft notes a lost member as left: it may come back as a new one only.
func (r *Recoverer) markLeft(ctx context.Context, id string) error {
	for {
		m, ok := r.views.Store.View().Node(id)
		if !ok || m.Status == fsm.NodeLeft {
			return nil
		}
		err := r.proposer.proposeOnceLeader(ctx, fsm.SetNodeStatus{ID: id, Seen: m.Index, Status: fsm.NodeLeft, Reason: "lost, and left behind when the cluster was recovered"})
		if !errors.Is(err, fsm.ErrStale) {
			return err
		}
	}
}

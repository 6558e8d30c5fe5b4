package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// rejoin is Join on a member: it tells this node that another is at addr.
func (j *Joiner) rejoin(ctx context.Context, addr string) (api.Admission, error) {
	member, err := j.memberAddr(addr)
	if err != nil {
		return api.Admission{}, err
	}

	contactCtx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()

	missing, err := j.locator.introduce(contactCtx, member.String())
	if err == nil && len(missing) == 0 {
		err = j.waitUntilVoter(ctx, j.identity.ClusterID())
	}
	return api.Admission{
		ClusterID: j.identity.ClusterID(), Nodes: j.views.KnownNodes(), Epoch: j.identity.Epoch(), Missing: missing,
	}, err
}

// introduce makes this node and the one at addr known to each other, and returns the IDs of the nodes that are
// still missing. If the others are a quorum, it waits until their addresses are recorded.
func (l *Locator) introduce(ctx context.Context, addr string) ([]string, error) {
	other, err := l.findMemberAt(ctx, addr)
	if err != nil {
		return nil, err
	}

	if err := l.admitClone(ctx); err != nil {
		return nil, err
	}

	for {
		v, err := l.observe()
		if err != nil {
			return nil, err
		}

		s, err := l.search(ctx, v)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", api.ErrBadRequest, err)
		}

		location, isFound := s.found[other.ID]
		if isFound && !sameAddress(location.Node, other) {
			return nil, fmt.Errorf("%w: node %s runs at both %s and %s: one of the machines is a clone; switch it off",
				api.ErrBadRequest, other.ID, location.Node.APIAddr, other.APIAddr)
		}

		needsMoreNodes := len(s.missing()) > 0 && !fsm.Majority(s.countVoters())
		if isFound && (s.isRecorded() || needsMoreNodes) {
			return s.missing(), nil
		}

		if isFound {
			l.confirmFound(ctx, s)
		}

		if !backoff.Sleep(ctx, introduceInterval) {
			return nil, fmt.Errorf("%w has recorded the new addresses yet, although node %s responds at %s: "+
				"check that the nodes' ports are open between the new addresses, and run the command again",
				api.ErrNoLeader, other.ID, addr)
		}
	}
}

// introduceInterval is the pause between two searches while a user is waiting.
const introduceInterval = 250 * time.Millisecond

// findMemberAt returns the other member that runs at addr, and adds the addresses that it knows to the search.
func (l *Locator) findMemberAt(ctx context.Context, addr string) (fsm.Node, error) {
	v, err := l.observe()
	if err != nil {
		return fsm.Node{}, err
	}

	location, err := l.query(ctx, addr, api.LocateRequest{APIAddr: v.self.APIAddr, Clone: l.identity.Get().Clone})
	switch {
	case errors.Is(err, api.ErrBadRequest):
		return fsm.Node{}, fmt.Errorf("%s: %w", addr, err)
	case err != nil:
		return fsm.Node{}, fmt.Errorf("%w, and no member of it responds at %s (%v): give the present address of one; "+
			"to move this node to another cluster, run 'orchctl leave' first", api.ErrMember, addr, err)
	case location.Node.ID == v.self.ID:
		return fsm.Node{}, fmt.Errorf("%w, and %s is node %s itself: give the address of another member",
			api.ErrMember, addr, v.self.ID)
	case location.Epoch < v.epoch:
		return fsm.Node{}, fmt.Errorf("%w, which was recovered without node %s: give the address of another member",
			api.ErrMember, location.Node.ID)
	}

	l.addCandidates(append(location.Peers, location.Node.APIAddr)...)
	return location.Node, nil
}

// confirmFound lets the nodes that were found elect a leader at their new addresses.
func (l *Locator) confirmFound(ctx context.Context, s searchResult) {
	l.confirm()
	for id, location := range s.found {
		if id != s.self.ID {
			// The caller repeats this until there is a leader.
			_, _ = l.query(ctx, location.Node.APIAddr, api.LocateRequest{APIAddr: s.self.APIAddr, Confirmed: true})
		}
	}
}

// isRecorded reports whether there is a leader, and the state has the addresses of the nodes that were found.
func (s searchResult) isRecorded() bool {
	for _, location := range s.found {
		if s.hasMoved(location.Node) {
			return false
		}
	}
	return s.leader != ""
}

func (s searchResult) missing() (ids []string) {
	for _, n := range s.nodes {
		if _, ok := s.found[n.ID]; !ok {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

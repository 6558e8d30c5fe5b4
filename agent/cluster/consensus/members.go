package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// ErrMember means that the requested membership change is not possible.
var ErrMember = errors.New("membership change rejected")

// Member is a server in the latest Raft configuration, which may not be committed yet.
type Member struct {
	ID     string
	Addr   string
	Voter  bool
	Leader bool
}

// Members returns the cluster's members as this node knows them. The result is empty if the node is
// in no cluster.
func (n *Node) Members() ([]Member, error) {
	f := n.raft.Load().GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, fmt.Errorf("read members: %w", err)
	}
	leader, _ := n.Leader()
	var all []Member
	for _, s := range f.Configuration().Servers {
		all = append(all, Member{
			ID: string(s.ID), Addr: string(s.Address),
			Voter: s.Suffrage == raft.Voter, Leader: string(s.ID) == leader,
		})
	}
	return all, nil
}

func (n *Node) findMember(id string) (m Member, ok bool, err error) {
	all, err := n.Members()
	if err != nil {
		return m, false, err
	}
	for _, m := range all {
		if m.ID == id {
			return m, true, nil
		}
	}
	return m, false, nil
}

// Membership changes are compared with the latest configuration, committed or not, so a change in
// progress counts as done. To be certain, call Barrier and check again.

// AddNonvoter adds a node that receives the log but does not vote, or changes its address. An
// existing voter stays a voter. It is idempotent.
func (n *Node) AddNonvoter(ctx context.Context, id, addr string) error {
	return n.addServer(ctx, id, addr, raft.Nonvoter)
}

// AddVoter makes a node a voter, adding it or changing its address if necessary. It is idempotent.
func (n *Node) AddVoter(ctx context.Context, id, addr string) error {
	return n.addServer(ctx, id, addr, raft.Voter)
}

func (n *Node) addServer(ctx context.Context, id, addr string, suffrage raft.ServerSuffrage) error {
	all, err := n.Members()
	if err != nil {
		return err
	}

	for _, m := range all {
		if m.Addr == addr && m.ID != id {
			return fmt.Errorf("%w: %s is the address of node %s; remove that node first, or give %s a different --raft-addr",
				ErrMember, addr, m.ID, id)
		}
		needsPromotion := suffrage == raft.Voter && !m.Voter
		if m.ID == id && m.Addr == addr && !needsPromotion && n.leading.Load() {
			return nil
		}
	}

	err = n.await(ctx, func(r *raft.Raft) raft.Future {
		if suffrage == raft.Voter {
			return r.AddVoter(raft.ServerID(id), raft.ServerAddress(addr), 0, enqueueTimeout)
		}
		return r.AddNonvoter(raft.ServerID(id), raft.ServerAddress(addr), 0, enqueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("add node %s: %w", id, err)
	}

	return nil
}

// Remove removes a node from the cluster. It succeeds if the node is not a member, and fails for
// the last voter. The caller must check that a quorum of the remaining voters is alive.
func (n *Node) Remove(ctx context.Context, id string) error {
	all, err := n.Members()
	if err != nil {
		return err
	}

	found, others := false, 0
	for _, m := range all {
		if m.ID == id {
			found = true
		} else if m.Voter {
			others++
		}
	}

	switch {
	case !n.leading.Load():
		return fmt.Errorf("remove node %s: %w", id, ErrNotLeader)
	case !found:
		return nil
	case others == 0:
		return fmt.Errorf("%w: %s is the last voter, and a cluster needs at least one", ErrMember, id)
	}

	err = n.await(ctx, func(r *raft.Raft) raft.Future {
		return r.RemoveServer(raft.ServerID(id), 0, enqueueTimeout)
	})
	if err != nil {
		return fmt.Errorf("remove node %s: %w", id, err)
	}

	return nil
}

// Transfer transfers leadership to the given voter, or to the most up-to-date one if to is empty.
// It returns when Raft has stepped down; Leadership reports the change shortly afterwards.
func (n *Node) Transfer(ctx context.Context, to string) error {
	if !n.leading.Load() {
		return fmt.Errorf("transfer leadership: %w", ErrNotLeader)
	}

	all, err := n.Members()
	if err != nil {
		return err
	}

	others := slices.DeleteFunc(all, func(m Member) bool { return !m.Voter || m.ID == n.cfg.ID })
	if len(others) == 0 {
		return fmt.Errorf("%w: there is no other voter to become the leader", ErrMember)
	}

	var addr string
	if to != "" {
		i := slices.IndexFunc(others, func(m Member) bool { return m.ID == to })
		if i < 0 {
			return fmt.Errorf("%w: cannot transfer leadership to %q; choose another voter (orchctl node ls lists them)", ErrMember, to)
		}
		addr = others[i].Addr
	}

	err = n.await(ctx, func(r *raft.Raft) raft.Future {
		if to == "" {
			return r.LeadershipTransfer()
		}
		return r.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(addr))
	})
	if err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}

	return nil
}

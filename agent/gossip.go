package agent

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"

	"orch/agent/control"
	"orch/agent/membership"
	"orch/fsm"
)

// Gossip is this node's part in the talk of who is there. It begins once there is a cluster.
type Gossip struct {
	cfg      Config
	identity *IdentityStore
	views    *Views
	auth     *Manager
	log      *slog.Logger
	list     atomic.Pointer[membership.List] // nil until then
}

func (g *Gossip) Run(ctx context.Context) error {
	if !g.identity.WaitJoined(ctx) {
		return nil
	}
	timings, err := membership.Profile(g.cfg.Profile)
	if err != nil {
		return err
	}
	at, err := netip.ParseAddrPort(g.cfg.GossipAddr)
	if err != nil {
		return fmt.Errorf("--gossip-addr %q: %w", g.cfg.GossipAddr, err)
	}
	list, err := membership.New(membership.Config{
		ID: g.cfg.NodeID, BindAddr: at.Addr().String(), BindPort: int(at.Port()), ClusterID: g.identity.ClusterID(),
		Keys: g.auth.GossipKeys(), Timings: timings, Allow: g.allowMember, Logger: g.cfg.Logger, Registry: g.cfg.Registry,
		Meta: g.nodeMeta(), Gone: g.isAddrAbandoned,
	})
	if err != nil {
		return err
	}
	g.list.Store(list)
	if err := list.SetKeys(g.auth.GossipKeys()); err != nil { // those of the table may have come between
		return err
	}
	return list.Run(ctx, func() []string {
		var addrs []string
		for _, o := range g.views.KnownNodes() {
			addrs = append(addrs, o.GossipAddr)
		}
		return addrs
	})
}

// SetKeys has gossip use other keys. Gossip that has not begun takes them then.
func (g *Gossip) SetKeys(keys [][]byte) error {
	if list := g.list.Load(); list != nil {
		return list.SetKeys(keys)
	}
	return nil
}

// nodeMeta is what this node tells the others of itself.
func (g *Gossip) nodeMeta() membership.Meta {
	return membership.Meta{API: g.cfg.APIAddr, Raft: g.cfg.RaftAddr, Proxy: g.cfg.ProxyAddr, Version: g.cfg.Version, Epoch: g.identity.Epoch()}
}

// allowMember says why a node has no place in this cluster's gossip: it is not in the
// table. A node that knows no table yet lets in everybody.
func (g *Gossip) allowMember(id, _ string) error {
	v := g.views.Store.View()
	if _, ok := v.Node(id); !ok && len(v.Nodes) > 0 {
		return fmt.Errorf("%w: %q", fsm.ErrNoSuchNode, id)
	}
	return nil
}

// isAddrAbandoned says whether nobody is expected to gossip at an address: who has been there has
// left, or is dead, which the table says better.
func (g *Gossip) isAddrAbandoned(addr string) bool {
	inUse := slices.ContainsFunc(g.views.KnownNodes(), func(o fsm.Node) bool {
		return o.GossipAddr == addr && o.Status != fsm.NodeLeft && o.Status != fsm.NodeDead
	})
	return !inUse
}

// announceEpoch tells which recovery this node is of, so that one that was left behind stands aside.
func (g *Gossip) announceEpoch(epoch uint64) {
	list := g.list.Load()
	if list == nil {
		return
	}
	meta := g.nodeMeta()
	meta.Epoch = epoch
	if err := list.SetMeta(meta); err != nil {
		g.log.Warn("others do not hear of the recovery", "reason", err)
	}
}

// newestEpoch is the newest one that gossip tells of, and who is of it.
func (g *Gossip) newestEpoch() (peer string, epoch uint64) {
	list := g.list.Load()
	if list == nil {
		return "", 0
	}
	var newest membership.Member
	for _, m := range list.Members() {
		if m.Meta.Epoch >= newest.Meta.Epoch {
			newest = m
		}
	}
	return newest.ID, newest.Meta.Epoch
}

// leave has the others call this node left rather than dead.
func (g *Gossip) leave(ctx context.Context) error {
	if list := g.list.Load(); list != nil {
		return list.Leave(ctx)
	}
	return nil
}

// Members implements control.Members.
func (g *Gossip) Members() []control.Member {
	list := g.list.Load()
	if list == nil {
		return nil
	}
	members := list.Members()
	out := make([]control.Member, len(members))
	for i, m := range members {
		out[i] = control.Member{ID: m.ID, Status: m.Status, Since: m.Since}
	}
	return out
}

// Kick implements control.Members.
func (g *Gossip) Kick() <-chan struct{} {
	if list := g.list.Load(); list != nil {
		return list.Kick()
	}
	return nil
}

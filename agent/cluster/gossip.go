package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/membership"
	"orch/agent/control"
	"orch/agent/lib/backoff"
	"orch/fsm"
)

// Gossip is this node's part in the gossip protocol.
type Gossip struct {
	cfg      Config
	identity *datadir.IdentityStore
	views    *Views
	auth     *auth.Manager
	log      *slog.Logger
	list     atomic.Pointer[membership.List] // nil until the node is in a cluster, and on a clone

	recordIfClone func() bool
}

// Run waits until the node is in a cluster, and then gossips until ctx is done. A clone stays silent.
func (g *Gossip) Run(ctx context.Context) error {
	if !g.identity.WaitJoined(ctx) {
		return nil
	}

	for g.waitForIdentity(ctx, func(id datadir.Identity) bool { return !id.Clone }) {
		err := g.runUntilClone(ctx)
		if errors.Is(err, membership.ErrDuplicate) && g.recordIfClone() {
			err = nil
		}
		if err != nil {
			return err
		}
		g.list.Store(nil)
	}
	return nil
}

// waitForIdentity returns false if ctx is done before the identity meets the condition.
func (g *Gossip) waitForIdentity(ctx context.Context, condition func(datadir.Identity) bool) bool {
	for ctx.Err() == nil && !condition(g.identity.Get()) {
		backoff.Sleep(ctx, checkInterval)
	}
	return ctx.Err() == nil
}

// runUntilClone gossips until ctx is done, or the Locator has found this process to be a clone.
func (g *Gossip) runUntilClone(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		g.waitForIdentity(ctx, func(id datadir.Identity) bool { return id.Clone })
		cancel()
	})
	defer watching.Wait()
	defer cancel()

	timings, err := membership.Profile(g.cfg.Profile)
	if err != nil {
		return err
	}

	at, err := netip.ParseAddrPort(g.cfg.GossipAddr)
	if err != nil {
		return fmt.Errorf("--gossip-addr %q: %w", g.cfg.GossipAddr, err)
	}

	advertised, err := netip.ParseAddrPort(g.cfg.advertised(g.cfg.GossipAddr))
	if err != nil {
		return fmt.Errorf("--advertise-addr %q: %w", g.cfg.AdvertiseAddr, err)
	}

	list, err := membership.New(membership.Config{
		ID: g.cfg.NodeID, BindAddr: at.Addr().String(), BindPort: int(at.Port()), ClusterID: g.identity.ClusterID(),
		Keys: g.auth.GossipKeys(), Timings: timings, Allow: g.allowMember, Logger: g.cfg.Logger, Registry: g.cfg.Registry,
		Meta: g.nodeMeta(), Gone: g.isAddrAbandoned, AdvertiseAddr: advertised.Addr().String(),
	})
	if err != nil {
		return err
	}

	g.list.Store(list)
	if err := list.SetKeys(g.auth.GossipKeys()); err != nil { // the keys may have changed in the meantime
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

// SetKeys changes the gossip keys. Before gossip has started it does nothing, because Run reads the
// keys then.
func (g *Gossip) SetKeys(keys [][]byte) error {
	if list := g.list.Load(); list != nil {
		return list.SetKeys(keys)
	}
	return nil
}

// nodeMeta returns the metadata that this node advertises.
func (g *Gossip) nodeMeta() membership.Meta {
	return membership.Meta{
		API: g.cfg.advertised(g.cfg.APIAddr), Raft: g.cfg.advertised(g.cfg.RaftAddr), Proxy: g.cfg.advertised(g.cfg.ProxyAddr),
		Version: g.cfg.Version, Epoch: g.identity.Epoch(),
	}
}

// allowMember rejects nodes that are not in the state. A node without a state allows all.
func (g *Gossip) allowMember(id, _ string) error {
	v := g.views.Store.View()
	if _, ok := v.Node(id); !ok && len(v.Nodes) > 0 {
		return fmt.Errorf("%w: %q", fsm.ErrNoSuchNode, id)
	}
	return nil
}

// isAddrAbandoned reports whether no live node has this gossip address. Gossip need not report such
// an address as unreachable, since the state shows the node as left or dead.
func (g *Gossip) isAddrAbandoned(addr string) bool {
	inUse := slices.ContainsFunc(g.views.KnownNodes(), func(o fsm.Node) bool {
		return o.GossipAddr == addr && o.Status != fsm.NodeLeft && o.Status != fsm.NodeDead
	})
	return !inUse
}

// announceEpoch advertises this node's recovery epoch, so that nodes with an older one exclude
// themselves.
func (g *Gossip) announceEpoch(epoch uint64) {
	list := g.list.Load()
	if list == nil {
		return
	}
	meta := g.nodeMeta()
	meta.Epoch = epoch
	if err := list.SetMeta(meta); err != nil {
		g.log.Warn("failed to announce the recovery", "reason", err)
	}
}

// newestEpoch returns the newest recovery epoch in gossip, and a node that has it.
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

// leave makes the other nodes see this one as left instead of dead.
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

// Hears reports whether gossip knows a node, and has not lost it.
func (g *Gossip) Hears(node string) bool {
	return slices.ContainsFunc(g.Members(), func(m control.Member) bool {
		return m.ID == node && (m.Status == "alive" || m.Status == "suspect")
	})
}

// Changed implements control.Members.
func (g *Gossip) Changed() <-chan struct{} {
	if list := g.list.Load(); list != nil {
		return list.Changed()
	}
	return nil
}

// Impaired returns why gossip is impaired and since when, or "".
func (g *Gossip) Impaired() (reason string, since time.Time) {
	if list := g.list.Load(); list != nil {
		return list.Impaired()
	}
	return "", time.Time{}
}

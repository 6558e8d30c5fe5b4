// Package cluster makes this node a member of a cluster. It gives access to the replicated state,
// commits commands through the leader, and implements init, join, leave, removal, recovery from a
// lost quorum and key rotation.
//
// An operation that is interrupted can be repeated, and none removes a voter that the quorum needs.
// The package knows nothing about running containers or routing requests.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/agent/api"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/consensus"
	"orch/agent/cluster/datadir"
	"orch/fsm"
)

// checkInterval is the period, and the timeout, of the background checks.
const checkInterval = time.Second

// Config describes this node. The string fields have the same meaning as in agent.Config.
type Config struct {
	NodeID, Version, DataDir, Profile              string
	Addr, APIAddr, RaftAddr, GossipAddr, ProxyAddr string
	AdvertiseAddr                                  string

	// Report returns this node's own report.
	Report func() api.Report
	// Stop stops the node after it has left the cluster.
	Stop context.CancelCauseFunc
	// Observer may be nil.
	Observer StateObserver

	Logger   *slog.Logger
	Registry *prometheus.Registry
}

// nodeRecord returns this node as the state records it. key is the digest of its public key.
func (c Config) nodeRecord(key string) fsm.Node {
	return fsm.Node{
		ID: c.NodeID, Addr: cmp.Or(c.AdvertiseAddr, c.Addr), APIAddr: c.advertised(c.APIAddr), RaftAddr: c.advertised(c.RaftAddr),
		GossipAddr: c.advertised(c.GossipAddr), ProxyAddr: c.advertised(c.ProxyAddr), Version: c.Version, Key: key,
	}
}

// Member is this node's membership in a cluster, as a set of components that are wired together.
type Member struct {
	Identity   *datadir.IdentityStore
	Auth       *auth.Manager
	Rejections *auth.Rejections

	Clock    *Clock
	Views    *Views
	Peers    *Peers
	Proposer *Proposer
	Gossip   *Gossip
	Quorum   *Quorum
	Locator  *Locator

	Admitter  *Admitter
	Joiner    *Joiner
	Leaver    *Leaver
	Keyring   *Keyring
	Recoverer *Recoverer

	// Timings are those of the Raft profile. OpenLog sets them.
	Timings consensus.Timings

	cfg   Config
	log   *slog.Logger
	relay *stateRelay
}

// Load reads the node's identity, keys and saved view, and starts nothing. It rejects another node's
// directory before it changes anything. nodeCtx is done when the node stops.
func Load(nodeCtx context.Context, dir *datadir.Dir, cfg Config) (*Member, error) {
	id, joined, err := dir.ReadIdentity(cfg.NodeID)
	if err != nil {
		return nil, err
	}
	if err := dir.CheckPermissions(); err != nil {
		return nil, err
	}

	if !joined {
		if err := dir.FinishSetAside(); err != nil {
			return nil, err
		}
	}

	m := newMember(nodeCtx, dir, fsm.NewPacedStore(new(signalPacer).pace), cfg)
	if joined {
		if err := m.Auth.Load(id); err != nil {
			return nil, err
		}
		m.Identity.Restore(id)
	}

	// The saved view is only a copy. Without it the node cannot serve until it has a quorum.
	if saved, err := dir.LoadView(); err != nil {
		m.log.Warn("failed to read the saved state; it will be recreated", "reason", err)
	} else if saved != nil && saved.ClusterID == id.ClusterID { // otherwise left by an interrupted join
		m.Views.Saved = saved
	}

	return m, nil
}

func newMember(nodeCtx context.Context, dir *datadir.Dir, store *fsm.Store, cfg Config) *Member {
	log := cfg.Logger.With("node", cfg.NodeID)
	identity, clock := datadir.NewIdentityStore(dir, store.Poke), newClock(time.Now())
	views := &Views{Self: cfg.NodeID, identity: identity, Store: store}
	keys, rejections := auth.NewManager(cfg.NodeID, dir, views.View, log), auth.NewRejections(log, time.Now)
	keys.KnownNodes = views.KnownNodes

	peers := newPeers(views, keys, clock, cfg.Report)
	proposer := &Proposer{views: views, peers: peers, clock: clock, log: log}
	gossip := &Gossip{cfg: cfg, identity: identity, views: views, auth: keys, log: log}
	quorum := &Quorum{views: views, peers: peers, proposer: proposer, log: log}
	admitter := &Admitter{
		cfg: cfg, identity: identity, views: views, peers: peers, proposer: proposer, quorum: quorum, auth: keys,
		rejections: rejections, clock: clock, log: log,
	}

	m := &Member{
		Identity: identity, Auth: keys, Rejections: rejections,
		Clock: clock, Views: views, Peers: peers, Proposer: proposer, Gossip: gossip, Quorum: quorum, Admitter: admitter,
		Joiner: &Joiner{
			cfg: cfg, identity: identity, views: views, proposer: proposer, admitter: admitter, auth: keys, clock: clock, log: log,
		},
		Leaver: &Leaver{
			cfg: cfg, identity: identity, views: views, peers: peers, proposer: proposer, quorum: quorum, gossip: gossip,
			clock: clock, log: log, stopNode: cfg.Stop,
		},
		Keyring: &Keyring{self: cfg.NodeID, identity: identity, views: views, peers: peers, proposer: proposer, auth: keys, clock: clock},
		Recoverer: &Recoverer{
			cfg: cfg, identity: identity, views: views, peers: peers, proposer: proposer, gossip: gossip, clock: clock, log: log,
			nodeCtx: nodeCtx,
		},
		cfg: cfg, log: log, relay: &stateRelay{views: views, peers: peers, log: log},
	}

	m.Locator = m.newLocator()
	m.Joiner.locator = m.Locator
	gossip.recordIfClone = m.Locator.recordIfClone
	return m
}

// OpenLog opens the Raft log and port. The caller closes Views.Raft.
func (m *Member) OpenLog() (err error) {
	if m.Timings, err = consensus.Profile(m.cfg.Profile); err != nil {
		return err
	}

	m.Peers.delay = m.Timings.PeerDelay

	layer, err := m.Auth.ListenRaft(m.cfg.RaftAddr, m.Rejections.HandshakeReporter("raft"))
	if err != nil {
		return err
	}

	if addr, err := netip.ParseAddrPort(m.cfg.advertised(m.cfg.RaftAddr)); err == nil && m.cfg.AdvertiseAddr != "" {
		layer = advertisedLayer{layer, addr}
	}

	machine := &stateMachine{Store: m.Views.Store, clock: m.Clock, observer: m.cfg.Observer}
	raft, err := consensus.Open(consensus.Config{
		ID: m.cfg.NodeID, Addr: m.cfg.RaftAddr, Layer: layer, Dir: m.cfg.DataDir, Timings: m.Timings,
		Logger: m.cfg.Logger, Registry: m.cfg.Registry, VerifyCommand: fsm.VerifyChecksum,
	}, machine)
	if err != nil {
		layer.Close() // the error of Open is the one that matters
		return err
	}

	atStart := raft.Status()
	machine.lastTerm.Store(atStart.Term)
	machine.lastIndex.Store(atStart.LastIndex)
	m.Views.Raft = raft
	m.Peers.electionTime = max(leaderlessGrace, 3*m.Timings.Election)
	m.Peers.markBehind()
	m.Auth.SetLeaderSource(func() string { id, _ := raft.Leader(); return id })
	return nil
}

// RelayState fetches the state from the leader's API whenever the log is stalled, until ctx is done.
func (m *Member) RelayState(ctx context.Context) error { return m.relay.run(ctx) }

// Register updates this node's record after a start with a new address or version.
func (m *Member) Register(ctx context.Context) error {
	r := &registration{cfg: m.cfg, auth: m.Auth, views: m.Views, peers: m.Peers, proposer: m.Proposer, log: m.log}
	return r.runAndReclaim(ctx)
}

// WatchFatalErrors returns an error when the store cannot apply the log, or the log belongs to
// another cluster. The node must then stop, or it would diverge.
func (m *Member) WatchFatalErrors(ctx context.Context) error {
	store := m.Views.Store
	changed, unsubscribe := store.Subscribe()
	defer unsubscribe()

	for {
		if err := store.Fatal(); errors.Is(err, fsm.ErrCorrupt) {
			return fmt.Errorf("%w: the log in %s is damaged: if the other nodes are healthy, run 'orchd reset' to resync this node from them",
				err, m.cfg.DataDir)
		} else if err != nil {
			return err
		}

		if have, want := store.View().ClusterID, m.Identity.ClusterID(); have != "" && want != "" && have != want {
			return fmt.Errorf("%w: %s belongs to cluster %s, but its log to cluster %s: move the directory away and join again",
				datadir.ErrUnusable, m.cfg.DataDir, want, have)
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// TransferLeadership hands leadership to another voter before this node stops, which saves an
// election. It does nothing on a follower, and only logs a failure.
func (m *Member) TransferLeadership(ctx context.Context) {
	if !m.Views.IsLeader() || len(m.Views.Store.View().Nodes) < 2 {
		return
	}
	if err := m.Views.Raft.Transfer(ctx, ""); err != nil {
		m.log.Warn("failed to transfer leadership; the other nodes will elect a leader", "reason", err)
		return
	}
	m.log.Info("leadership transferred")
}

package agent

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"orch/agent/api"
	"orch/agent/consensus"
	"orch/agent/control"
	"orch/agent/inside"
	"orch/agent/worker"
	"orch/fsm"
	"orch/proxy"
)

// Limits of a node's start and stop.
const (
	// probeInterval is how often the leader asks each container's health API.
	probeInterval = time.Second
	// handOver bounds the transfer of leadership at the end of a leader.
	handOver = 2 * time.Second
	// drainTimeout is what requests in flight get at the end of a node, of the 10 s
	// that a service manager waits.
	drainTimeout = 6 * time.Second
	// serveAnyway is how long a node that has a last view waits for its cluster
	// before it serves from that: serving depends on no quorum.
	serveAnyway = 3 * time.Second
)

// Run is one life of a node: it returns when everything it started has ended, nil
// after a SIGTERM or when the node has left its cluster.
func Run(ctx context.Context, cfg Config) (err error) {
	if err := cfg.Validate(); err != nil {
		return err
	}
	var before *forerunner
	if cfg.Relieve {
		if before, err = takeOver(ctx, &cfg); err != nil {
			return err
		}
		defer before.line.Close()
	}
	cfg.Sockets = cfg.Sockets.Forget(cfg.public()...)
	n := &Node{cfg: cfg, log: cfg.Logger.With("node", cfg.NodeID), clock: newClock(time.Now()), before: before}
	data, err := openFolder(cfg.DataDir)
	if err != nil {
		return err
	}
	defer data.Close()
	if err := n.load(data); err != nil {
		return err
	}
	unmeasure, err := n.trust.measure(cfg.Registry)
	if err != nil {
		return fmt.Errorf("register metrics: %w", err)
	}
	defer unmeasure()
	eng, err := newEngine(cfg)
	if err != nil {
		return err
	}
	defer eng.Close()
	told := ctx
	ctx, n.leaving = context.WithCancelCause(ctx)
	defer n.leaving(nil)
	n.life = ctx
	if err := n.open(); err != nil {
		return err
	}
	n.names = openNames(n)
	defer n.names.Close()
	n.wire(eng)
	if err := n.recovery.finish(); err != nil {
		return errors.Join(err, n.raft.Close(context.Background()))
	}
	listeners, err := n.listen()
	if err != nil {
		return errors.Join(err, n.raft.Close(context.Background()))
	}
	n.log.Info("orchd runs", "version", cfg.Version, "api", cfg.APIAddr, "proxy", cfg.ProxyAddr, "engine", eng.Name(), "cluster", n.seat.clusterID())
	err = n.serve(ctx, listeners)
	if n.successor.came() {
		return errors.Join(err, eng.Close(), data.Close(), n.successor.finish(told))
	}
	if left := context.Cause(ctx); errors.Is(left, errLeft) {
		cluster := n.seat.clusterID()
		n.guard.remove()
		inside.Remove(cfg.DataDir)
		if err := removeImages(context.WithoutCancel(ctx), eng, cluster); err != nil {
			n.log.Warn("images that were brought for the cluster are left in the engine", "reason", err)
		}
		aside, aerr := data.setAside(cluster)
		n.log.Info("left the cluster; its data were set aside, and containers that still run are removed by 'orchd purge --data-dir' with that folder", "cluster", cluster, "folder", aside)
		err = errors.Join(err, aerr)
	}
	return err
}

// load reads what outlived the last run; a folder of another node is refused before
// anything in it is touched.
func (n *Node) load(data *folder) error {
	id, ok, err := data.identity(n.cfg.NodeID)
	if err != nil {
		return err
	}
	store := fsm.NewStore()
	n.refusals, n.moved = newRefusals(n.log, time.Now), newMoved(store.Poke)
	n.seat = newSeat(data, store.Poke)
	n.views = &views{self: n.cfg.NodeID, seat: n.seat, store: store}
	n.trust = newTrust(n.cfg.NodeID, data, n.view, n.log)
	n.trust.known = n.known
	if err := data.checkSecrets(); err != nil {
		return err
	}
	if ok {
		if err := n.trust.load(id); err != nil {
			return err
		}
		n.seat.resume(id)
	}
	if n.last, err = data.loadView(); err != nil {
		// Only a copy: the log has it all. Without a quorum this node can not serve
		// before it has one again.
		n.log.Warn("last view not readable; it is made anew", "reason", err)
		n.last = nil
	}
	if n.last != nil && n.last.ClusterID != id.ClusterID {
		n.last = nil // of a join that was cut off
	}
	return nil
}

// open opens the log.
func (n *Node) open() error {
	timings, err := consensus.Profile(n.cfg.Profile)
	if err != nil {
		return err
	}
	m := &machine{Store: n.store, clock: n.clock}
	layer, err := n.trust.listenRaft(n.cfg.RaftAddr, n.refusals.heard("raft"))
	if err != nil {
		return err
	}
	n.stable = timings.Stable
	n.raft, err = consensus.Open(consensus.Config{
		ID: n.cfg.NodeID, Addr: n.cfg.RaftAddr, Layer: layer, Dir: n.cfg.DataDir, Timings: timings,
		Logger: n.cfg.Logger, Registry: n.cfg.Registry,
	}, m)
	if err != nil {
		layer.Close() // Open has said what matters
		return err
	}
	found := n.raft.Status()
	m.lastTerm.Store(found.Term)
	m.lastIndex.Store(found.LastIndex)
	n.views.raft = n.raft
	leader := func() string { id, _ := n.raft.Leader(); return id }
	n.trust.leader.Store(&leader)
	return nil
}

// wire makes the rooms and gives each what it needs of the others. None starts by it.
func (n *Node) wire(eng containerEngine) {
	n.wireMembers()
	n.wireContainers(eng)
}

// wireMembers makes what a node needs of the others, and they of it.
func (n *Node) wireMembers() {
	cfg, log := n.cfg, n.log
	n.peers = newPeers(n.views, n.trust, n.clock, func() api.Report { return n.Report() })
	n.relay = &relay{views: n.views, peers: n.peers, log: log}
	n.gossip = &gossip{cfg: cfg, seat: n.seat, views: n.views, trust: n.trust, log: log}
	n.proposals = &proposals{views: n.views, peers: n.peers, clock: n.clock, log: log}
	n.ballot = &ballot{views: n.views, peers: n.peers, proposals: n.proposals, log: log}
	n.admission = &admission{cfg: cfg, seat: n.seat, views: n.views, peers: n.peers, proposals: n.proposals, ballot: n.ballot, trust: n.trust, refusals: n.refusals, clock: n.clock, log: log}
	n.entrance = &entrance{cfg: cfg, seat: n.seat, views: n.views, proposals: n.proposals, admission: n.admission, trust: n.trust, clock: n.clock, log: log}
	n.exit = &exit{cfg: cfg, seat: n.seat, views: n.views, peers: n.peers, proposals: n.proposals, ballot: n.ballot, gossip: n.gossip, clock: n.clock, log: log, end: n.leaving}
	n.keyring = &keyring{self: cfg.NodeID, seat: n.seat, views: n.views, peers: n.peers, proposals: n.proposals, trust: n.trust, clock: n.clock}
	n.recovery = &recovery{cfg: cfg, seat: n.seat, views: n.views, peers: n.peers, proposals: n.proposals, gossip: n.gossip, clock: n.clock, log: log, life: n.life}
	n.archives = &archives{cfg: cfg, seat: n.seat, views: n.views, peers: n.peers}
}

// wireContainers makes what looks after containers, and requests to them.
func (n *Node) wireContainers(eng containerEngine) {
	cfg, log := n.cfg, n.log
	n.backups = newBackups(n.archives, log)
	n.name = newName(cfg, n.views, n.peers, log)
	n.guard = &guard{cfg: cfg, seat: n.seat, views: n.views, inside: n.names.Block(), log: log}
	n.stock = newStock(n, eng)
	n.certificates = newCertificates(n)
	n.control = control.New(control.Config{
		Node: cfg.NodeID, Stable: n.stable, Interval: probeInterval, Now: n.clock.now, Jitter: rand.Float64, GossipKey: n.newGossipKey, Issuer: n.certificates, Logger: cfg.Logger, Registry: cfg.Registry,
		DialAddr: func(v *fsm.State, row fsm.Container) string {
			addr, _ := dialAddr(v, row, cfg.NodeID)
			return addr
		},
		Exec: commands(eng, n.seat.clusterID),
	}, n.store, leaderOnly{n.proposals}, n.gossip, n.peers, voters{n.raft})
	n.probes = &probes{views: n.views, control: n.control}
	n.suspects = newSuspects(n.probes, n.peers, log)
	requests := cfg.Requests.config()
	requests.Node, requests.Logger, requests.Registry = cfg.NodeID, log, cfg.Registry
	turns := newTurns(cfg.NodeID, time.Now(), n.Propose, n.view)
	n.proxy = proxy.New(requests, turns, n.suspects)
	n.successor = newSuccessor(n, turns)
	n.volumes = newNodeVolumes(n)
	n.worker = worker.New(worker.Config{
		Node: cfg.NodeID, HostIP: cfg.Addr, Proxy: n.insideProxy(), NamesFor: n.lookup, Allowed: cfg.AllowMounts, ClusterID: n.seat.clusterID, VolumeDir: cfg.VolumeDir,
		FilesDir: filepath.Join(cfg.DataDir, filesFolder), WordsDir: filepath.Join(cfg.DataDir, wordsFolder),
		CaughtUp: n.peers.caughtUp, Reveal: n.reveal, Image: n.stock.keeper.ID, Spare: spares(eng), Classify: classify,
		PrepareVolumes: n.volumes.prepare, Alone: n.alone, Moved: n.moved.note, Logger: cfg.Logger, Registry: cfg.Registry,
	}, orders{n.views}, n.proposals, workerEngine{eng})
	n.volumes.worker = n.worker
	n.https = &https{cfg: cfg, views: n.views, proxy: n.proxy, log: log}
	n.hands = &hands{self: cfg.NodeID, seat: n.seat, views: n.views, peers: n.peers, engine: eng, worker: n.worker}
	n.loads = &load{self: cfg.NodeID, cluster: n.seat.clusterID, views: n.views, proxy: n.proxy, before: n.before, engine: eng, log: log}
	n.breaker = &breaker{self: cfg.NodeID, seat: n.seat, views: n.views, peers: n.peers, ballot: n.ballot, engine: eng, log: log}
	n.output = &output{self: cfg.NodeID, views: n.views, peers: n.peers, worker: n.worker}
	n.condition = &condition{
		cfg: cfg, seat: n.seat, views: n.views, peers: n.peers, ballot: n.ballot, keyring: n.keyring, trust: n.trust, clock: n.clock, gossip: n.gossip,
		guard: n.guard, names: n.names, https: n.https, worker: n.worker, proxy: n.proxy, before: n.before, keeper: n.stock.keeper, backups: n.backups, name: n.name,
	}
}

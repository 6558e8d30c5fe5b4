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
	// transferTimeout bounds the transfer of leadership at the end of a leader.
	transferTimeout = 2 * time.Second
	// drainTimeout is what requests in flight get at the end of a node, of the 10 s
	// that a service manager waits.
	drainTimeout = 6 * time.Second
	// serveSavedViewAfter is how long a node that has a last view waits for its cluster
	// before it serves from that: serving depends on no quorum.
	serveSavedViewAfter = 3 * time.Second
)

// Run is one life of a node: it returns when everything it started has ended, nil
// after a SIGTERM or when the node has left its cluster.
func Run(ctx context.Context, cfg Config) (err error) {
	if err := cfg.Validate(); err != nil {
		return err
	}
	var predecessor *Predecessor
	if cfg.Relieve {
		if predecessor, err = TakeOver(ctx, &cfg); err != nil {
			return err
		}
		defer predecessor.conn.Close()
	}
	cfg.Sockets = cfg.Sockets.Forget(cfg.publicAddrs()...)
	n := &Node{cfg: cfg, log: cfg.Logger.With("node", cfg.NodeID), clock: newClock(time.Now()), predecessor: predecessor}
	data, err := Open(cfg.DataDir)
	if err != nil {
		return err
	}
	defer data.Close()
	if err := n.load(data); err != nil {
		return err
	}
	unregister, err := n.auth.RegisterMetrics(cfg.Registry)
	if err != nil {
		return fmt.Errorf("register metrics: %w", err)
	}
	defer unregister()
	eng, err := newEngine(cfg)
	if err != nil {
		return err
	}
	defer eng.Close()
	parentCtx := ctx
	ctx, n.stop = context.WithCancelCause(ctx)
	defer n.stop(nil)
	n.ctx = ctx
	if err := n.open(); err != nil {
		return err
	}
	n.discovery = openDiscovery(n)
	defer n.discovery.Close()
	n.wire(eng)
	if err := n.Recoverer.FinishInterrupted(); err != nil {
		return errors.Join(err, n.raft.Close(context.Background()))
	}
	listeners, err := n.listen()
	if err != nil {
		return errors.Join(err, n.raft.Close(context.Background()))
	}
	n.log.Info("orchd runs", "version", cfg.Version, "api", cfg.APIAddr, "proxy", cfg.ProxyAddr, "engine", eng.Name(), "cluster", n.identity.ClusterID())
	err = n.serve(ctx, listeners)
	if n.successor.TookOver() {
		return errors.Join(err, eng.Close(), data.Close(), n.successor.Finish(parentCtx))
	}
	if left := context.Cause(ctx); errors.Is(left, ErrLeft) {
		cluster := n.identity.ClusterID()
		n.firewall.remove()
		inside.Remove(cfg.DataDir)
		if err := removeImages(context.WithoutCancel(ctx), eng, cluster); err != nil {
			n.log.Warn("images that were brought for the cluster are left in the engine", "reason", err)
		}
		aside, asideErr := data.SetAside(cluster)
		n.log.Info("left the cluster; its data were set aside, and containers that still run are removed by 'orchd purge --data-dir' with that folder", "cluster", cluster, "folder", aside)
		err = errors.Join(err, asideErr)
	}
	return err
}

// load reads what outlived the last run; a folder of another node is refused before
// anything in it is touched.
func (n *Node) load(data *Dir) error {
	id, ok, err := data.ReadIdentity(n.cfg.NodeID)
	if err != nil {
		return err
	}
	store := fsm.NewStore()
	n.rejections, n.restarts = NewRejections(n.log, time.Now), newLocalRestarts(store.Poke)
	n.identity = NewIdentityStore(data, store.Poke)
	n.Views = &Views{Self: n.cfg.NodeID, identity: n.identity, Store: store}
	n.auth = NewManager(n.cfg.NodeID, data, n.View, n.log)
	n.auth.KnownNodes = n.KnownNodes
	if err := data.CheckPermissions(); err != nil {
		return err
	}
	if ok {
		if err := n.auth.Load(id); err != nil {
			return err
		}
		n.identity.Restore(id)
	}
	if n.Saved, err = data.LoadView(); err != nil {
		// Only a copy: the log has it all. Without a quorum this node can not serve
		// before it has one again.
		n.log.Warn("last view not readable; it is made anew", "reason", err)
		n.Saved = nil
	}
	if n.Saved != nil && n.Saved.ClusterID != id.ClusterID {
		n.Saved = nil // of a join that was cut off
	}
	return nil
}

// open opens the log.
func (n *Node) open() error {
	timings, err := consensus.Profile(n.cfg.Profile)
	if err != nil {
		return err
	}
	m := &stateMachine{Store: n.Store, clock: n.clock}
	layer, err := n.auth.ListenRaft(n.cfg.RaftAddr, n.rejections.HandshakeReporter("raft"))
	if err != nil {
		return err
	}
	n.stabilizationTime = timings.Stable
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
	n.Views.Raft = n.raft
	leader := func() string { id, _ := n.raft.Leader(); return id }
	n.auth.leader.Store(&leader)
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
	n.peers = newPeers(n.Views, n.auth, n.clock, func() api.Report { return n.Report() })
	n.relay = &stateRelay{views: n.Views, peers: n.peers, log: log}
	n.gossip = &Gossip{cfg: cfg, identity: n.identity, views: n.Views, auth: n.auth, log: log}
	n.Proposer = &Proposer{views: n.Views, peers: n.peers, clock: n.clock, log: log}
	n.Quorum = &Quorum{views: n.Views, peers: n.peers, proposer: n.Proposer, log: log}
	n.Admitter = &Admitter{cfg: cfg, identity: n.identity, views: n.Views, peers: n.peers, proposer: n.Proposer, quorum: n.Quorum, auth: n.auth, rejections: n.rejections, clock: n.clock, log: log}
	n.Joiner = &Joiner{cfg: cfg, identity: n.identity, views: n.Views, proposer: n.Proposer, admitter: n.Admitter, auth: n.auth, clock: n.clock, log: log}
	n.Leaver = &Leaver{cfg: cfg, identity: n.identity, views: n.Views, peers: n.peers, proposer: n.Proposer, quorum: n.Quorum, gossip: n.gossip, clock: n.clock, log: log, stopNode: n.stop}
	n.Keyring = &Keyring{self: cfg.NodeID, identity: n.identity, views: n.Views, peers: n.peers, proposer: n.Proposer, auth: n.auth, clock: n.clock}
	n.Recoverer = &Recoverer{cfg: cfg, identity: n.identity, views: n.Views, peers: n.peers, proposer: n.Proposer, gossip: n.gossip, clock: n.clock, log: log, nodeCtx: n.ctx}
	n.snapshotService = &snapshotService{cfg: cfg, identity: n.identity, views: n.Views, peers: n.peers}
}

// wireContainers makes what looks after containers, and requests to them.
func (n *Node) wireContainers(eng containerEngine) {
	cfg, log := n.cfg, n.log
	n.backups = newBackupSchedule(n.snapshotService, log)
	n.failover = newDNSFailover(cfg, n.Views, n.peers, log)
	n.firewall = &firewallSync{cfg: cfg, identity: n.identity, views: n.Views, discoveryBlock: n.discovery.Block(), log: log}
	n.imageService = newImageService(n, eng)
	n.certificateService = newCertificateService(n)
	n.control = control.New(control.Config{
		Node: cfg.NodeID, Stable: n.stabilizationTime, Interval: probeInterval, Now: n.clock.Now, Jitter: rand.Float64, GossipKey: n.NewGossipKey, Issuer: n.certificateService, Logger: cfg.Logger, Registry: cfg.Registry,
		DialAddr: func(v *fsm.State, row fsm.Container) string {
			addr, _ := dialAddr(v, row, cfg.NodeID)
			return addr
		},
		Exec: healthCommandRunner(eng, n.identity.ClusterID),
	}, n.Store, leaderOnlyProposer{n.Proposer}, n.gossip, n.peers, raftVoters{n.raft})
	n.probeService = &probeService{views: n.Views, control: n.control}
	n.suspects = newSuspectReporter(n.probeService, n.peers, log)
	requests := cfg.Requests.proxyConfig()
	requests.Node, requests.Logger, requests.Registry = cfg.NodeID, log, cfg.Registry
	turns := newTurnSource(cfg.NodeID, time.Now(), n.Propose, n.View)
	n.proxy = proxy.New(requests, turns, n.suspects)
	n.successor = newSuccessor(n, turns)
	n.volumes = newNodeVolumes(n)
	n.worker = worker.New(worker.Config{
		Node: cfg.NodeID, HostIP: cfg.Addr, Proxy: n.containerProxyAddr(), NamesFor: n.containerDNS, Allowed: cfg.AllowMounts, ClusterID: n.identity.ClusterID, VolumeDir: cfg.VolumeDir,
		FilesDir: filepath.Join(cfg.DataDir, FilesDir), WordsDir: filepath.Join(cfg.DataDir, CrashLogDir),
		CaughtUp: n.peers.WaitCaughtUp, Reveal: n.Unseal, Image: n.imageService.store.ID, Spare: spareCreator(eng), Classify: classifyEngineError,
		PrepareVolumes: n.volumes.prepare, Alone: n.LeaderLost, Moved: n.restarts.record, Logger: cfg.Logger, Registry: cfg.Registry,
	}, CommittedViews{n.Views}, n.Proposer, workerEngineAdapter{eng})
	n.volumes.worker = n.worker
	n.https = &httpsListener{cfg: cfg, views: n.Views, proxy: n.proxy, log: log}
	n.execService = &execService{self: cfg.NodeID, identity: n.identity, views: n.Views, peers: n.peers, engine: eng, worker: n.worker}
	n.sampler = &loadSampler{self: cfg.NodeID, clusterID: n.identity.ClusterID, views: n.Views, proxy: n.proxy, predecessor: n.predecessor, engine: eng, log: log}
	n.faultInjector = &faultInjector{self: cfg.NodeID, identity: n.identity, views: n.Views, peers: n.peers, quorum: n.Quorum, engine: eng, log: log}
	n.logService = &logService{self: cfg.NodeID, views: n.Views, peers: n.peers, worker: n.worker}
	n.statusReporter = &statusReporter{
		cfg: cfg, identity: n.identity, views: n.Views, peers: n.peers, quorum: n.Quorum, keyring: n.Keyring, auth: n.auth, clock: n.clock, gossip: n.gossip,
		firewall: n.firewall, discovery: n.discovery, https: n.https, worker: n.worker, proxy: n.proxy, predecessor: n.predecessor, images: n.imageService.store, backups: n.backups, failover: n.failover,
	}
}

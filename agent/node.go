package agent

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"time"

	"orch/agent/api"
	"orch/agent/auth"
	"orch/agent/backup"
	"orch/agent/cluster"
	"orch/agent/control"
	"orch/agent/datadir"
	"orch/agent/discovery"
	"orch/agent/failover"
	"orch/agent/handover"
	"orch/agent/watchdog"
	"orch/agent/wireguard"
	"orch/agent/worker"
	"orch/fsm"
	"orch/proxy"
)

// healthCheckInterval is how often the leader checks each container's health.
const healthCheckInterval = time.Second

// Node is one running orchd: its components, and what connects them.
type Node struct {
	cfg Config
	log *slog.Logger
	// ctx is done when the node stops. It is for work that outlives a request.
	ctx  context.Context
	stop context.CancelCauseFunc // cancels ctx

	member *cluster.Member

	// Containers.
	control  *control.Control
	worker   *worker.Worker
	images   *imageService
	volumes  *nodeVolumes
	mounts   *mountService
	restarts *localRestarts
	watchdog *watchdog.Client
	leases   *leaseRenewer
	firewall *firewallSync
	tunnel   *wireguard.Tunnel

	// Requests.
	proxy        *proxy.Proxy
	turns        *turnSource
	https        *httpsListener
	certificates *certificateService
	suspects     *suspectReporter
	sampler      *loadSampler
	stats        *nodeStats
	responses    *responseReporter
	discovery    *discovery.Discovery // nil with the process engine
	failover     *failover.Updater    // nil without --dns-name

	redirect *portRedirect // makes undeclared ports reachable

	// The API.
	status    *statusReporter
	logs      *logService
	exec      *execService
	probes    *probeService
	faults    *faultInjector
	snapshots *snapshotService
	backups   *backup.Schedule // nil without --snapshot-to

	notifications *notifyService

	// The process.
	systemd     *systemdNotifier
	predecessor *handover.Predecessor // nil unless this process took over from another
	successor   *handover.Successor
}

// wire creates the components and connects them. It starts none.
func (n *Node) wire(eng containerEngine) {
	n.wireContainers(eng)
	n.wireRequests(eng)
	n.wireAPI(eng)
	n.wireProcess()
}

func (n *Node) wireContainers(eng containerEngine) {
	cfg, m := n.cfg, n.member
	n.images = newImageService(n, eng)
	n.certificates = newCertificateService(n)
	n.restarts = newLocalRestarts(m.Views.Store.Poke)
	n.firewall = &firewallSync{cfg: cfg, identity: m.Identity, views: m.Views, discoveryBlock: n.discovery.Block(), log: n.log}
	n.firewall.publishedPorts = n.openPublishedPorts
	n.tunnel = newTunnel(n)
	n.control = control.New(control.Config{
		Node: cfg.NodeID, Stable: m.Timings.Stable, Interval: healthCheckInterval, Now: m.Clock.Now, Jitter: rand.Float64,
		CheckFrom: m.Peers.CheckFrom, GossipKey: m.Keyring.NewGossipKey, Issuer: n.certificates, Logger: cfg.Logger, Registry: cfg.Registry,
		DialAddr: func(v *fsm.State, row fsm.Container) string {
			addr, _ := dialAddr(v, row, cfg.NodeID)
			return addr
		},
		Dial: control.DialWith(n.tunnel.Dial), Unseal: m.Keyring.Unseal,
		Exec: withSecrets(n.unlessFrozen(healthCommandRunner(eng, m.Identity.ClusterID)), m.Views.Store.View, m.Keyring.Unseal),
	}, m.Views.Store, leaderOnlyProposer{m.Proposer}, m.Gossip, m.Peers, raftVoters{m.Views.Raft})
	n.volumes = newNodeVolumes(n)
	n.mounts = newMountService(n)
	n.leases = newLeaseRenewer(n, eng)
	n.worker = worker.New(worker.Config{
		Node: cfg.NodeID, HostIP: cfg.Addr, Proxy: n.containerProxyAddr(), NamesFor: n.containerDNS, Allowed: cfg.AllowMounts,
		ClusterID: m.Identity.ClusterID, VolumeDir: cfg.VolumeDir,
		FilesDir: filepath.Join(cfg.DataDir, datadir.FilesDir), WordsDir: filepath.Join(cfg.DataDir, datadir.CrashLogDir),
		CaughtUp: n.prepareWorker, Reveal: m.Keyring.Unseal, Image: n.images.store.ID, Spare: spareCreator(eng),
		Classify: classifyEngineError, PrepareVolumes: n.volumes.prepare, Alone: m.Views.LeaderLost, Moved: n.restarts.record,
		ExtractBundle: n.mounts.store.Extract, HasData: n.volumes.store.HasData, Logger: cfg.Logger, Registry: cfg.Registry,
		Pauser: workerPauser{eng}, Watchdog: workerWatchdog{n.leases},
	}, cluster.CommittedViews{Views: m.Views}, m.Proposer, workerEngineAdapter{eng})
	n.volumes.worker = n.worker
	n.volumes.commands = backupCommands{engine: eng, clusterID: m.Identity.ClusterID, unseal: m.Keyring.Unseal}
}

func (n *Node) wireRequests(eng containerEngine) {
	cfg, m := n.cfg, n.member
	n.probes = &probeService{views: m.Views, control: n.control}
	n.suspects = newSuspectReporter(n.probes, m.Peers, n.log)
	n.turns = newTurnSource(cfg.NodeID, time.Now(), m.Proposer.Propose, m.Views.View)
	proxyConfig := cfg.Requests.proxyConfig()
	proxyConfig.Node, proxyConfig.Logger, proxyConfig.Registry = cfg.NodeID, n.log, cfg.Registry
	proxyConfig.Nodes = &containerDialer{peers: m.Peers, log: n.log}
	proxyConfig.Dial = n.tunnel.Dial
	if n.discovery != nil {
		proxyConfig.IsLocalPeer = n.discovery.Allows
	}
	n.proxy = proxy.New(proxyConfig, n.turns, n.suspects)
	n.redirect = newPortRedirect(n)
	n.https = &httpsListener{cfg: cfg, views: m.Views, proxy: n.proxy, log: n.log}
	n.failover = newDNSFailover(cfg, m.Views, m.Peers, n.log)
	n.responses = newResponseReporter(n)
	n.stats = newNodeStats(n, eng)
	n.sampler = &loadSampler{
		self: cfg.NodeID, clusterID: m.Identity.ClusterID, views: m.Views, proxy: n.proxy, predecessor: n.predecessor, engine: eng,
		log: n.log,
	}
}

func (n *Node) wireAPI(eng containerEngine) {
	cfg, m := n.cfg, n.member
	n.snapshots = &snapshotService{cfg: cfg, identity: m.Identity, views: m.Views, peers: m.Peers}
	n.backups = newBackupSchedule(n.snapshots, n.log)
	n.logs = &logService{self: cfg.NodeID, views: m.Views, peers: m.Peers, worker: n.worker}
	n.exec = &execService{self: cfg.NodeID, identity: m.Identity, views: m.Views, peers: m.Peers, engine: eng, worker: n.worker}
	n.faults = &faultInjector{
		self: cfg.NodeID, identity: m.Identity, views: m.Views, peers: m.Peers, quorum: m.Quorum, engine: eng, log: n.log,
	}
	n.status = &statusReporter{
		cfg: cfg, identity: m.Identity, views: m.Views, peers: m.Peers, quorum: m.Quorum, keyring: m.Keyring, auth: m.Auth,
		clock: m.Clock, gossip: m.Gossip, firewall: n.firewall, discovery: n.discovery, https: n.https, worker: n.worker,
		proxy: n.proxy, predecessor: n.predecessor, images: n.images.store, backups: n.backups, failover: n.failover,
		redirect: n.redirect, leases: n.leases, tunnel: n.tunnel, restores: &n.volumes.restoreProgress,
	}
	n.notifications = newNotifyService(n)
}

func (n *Node) wireProcess() {
	n.systemd = &systemdNotifier{cfg: n.cfg, identity: n.member.Identity, ready: n.status.Ready, log: n.log}
	n.successor = handover.NewSuccessor(n.ctx, handover.Config{
		Proxy: n.proxy, Predecessor: n.predecessor, Sockets: n.cfg.Sockets, Listeners: n.systemd.publicListeners,
		StopNode: n.stop, LongestDrain: n.longestDrain, Unreported: n.turns.unreportedCounts, Logger: n.log,
	})
	n.systemd.successor = n.successor
}

// newAPIServer returns the API server, with each group of routes connected to its component.
func (n *Node) newAPIServer() *api.Server {
	m := n.member
	backend := api.Backend{
		State: m.Views, Proposer: m.Proposer, Upgrader: m.Proposer,
		Joiner: m.Joiner, Nodes: m.Leaver, Quorum: m.Quorum, Recoverer: m.Recoverer,
		Status: n.status, Logs: redactingLogs{n.logs, n.member.Keyring.Unseal},
		Executor: n.exec, Snapshots: n.snapshots, Prober: n.probes, Faults: n.faults,
		Admitter: m.Admitter, Users: m.Keyring, Keys: m.Keyring, Certificates: n.certificates,
		ImageResolver: n.images, ImageSource: n.images, ImageReceiver: n.images,
		Bundles: n.mounts, Mounts: n.mounts, Leases: n.leases,
	}
	return api.New(backend, n.log, api.WithIdentify(m.Auth.Identify), api.WithConnContext(auth.WithSocketUser),
		api.WithVolumePeer(n.volumes), api.WithVolumeAccess(n.volumeAccess()), api.WithRestoreAccess(n.restoreAccess()),
		api.WithPortRelay(portRelay(n.proxy)), api.WithStats(n.stats.source),
		api.WithNotifier(n.notifications),
		api.WithBackupAccess(n.volumes.backupAccess()))
}

// longestDrain returns how long open connections get to finish after a handover.
func (n *Node) longestDrain() time.Duration {
	longest := handover.DrainTimeout
	for _, s := range n.member.Views.View().Services {
		longest = max(longest, time.Duration(s.Spec.Drain))
	}
	return longest
}

package agent

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"time"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/agent/cluster"
	"orch/agent/cluster/auth"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/reboot"
	"orch/agent/cluster/remotecheck"
	"orch/agent/cluster/snapshot"
	"orch/agent/cluster/statehash"
	"orch/agent/control"
	"orch/agent/control/probe"
	"orch/agent/host/handover"
	"orch/agent/host/watchdog"
	"orch/agent/images"
	"orch/agent/lib/disk"
	"orch/agent/network"
	"orch/agent/network/certificates"
	"orch/agent/network/cloudflare"
	"orch/agent/network/failover"
	"orch/agent/network/routing"
	"orch/agent/ops/audit"
	"orch/agent/ops/chaos"
	"orch/agent/ops/logs"
	"orch/agent/ops/nodehealth"
	"orch/agent/ops/sampling"
	"orch/agent/ops/status"
	"orch/agent/runner"
	"orch/agent/runner/copying"
	"orch/agent/runner/engine/docker"
	"orch/agent/runner/exec"
	"orch/agent/runner/mounts"
	"orch/agent/storage"
	"orch/agent/storage/export"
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
	// stopRequest is done at a clean stop, but not at a failure, a handover or a leave.
	stopRequest context.Context
	started     bool // the node has opened its log and ports

	member  *cluster.Member
	machine *reboot.Machine
	reboots *reboot.Planner
	monitor *nodehealth.Monitor

	// Containers.
	control  *control.Control
	runner   *runner.Runner
	images   *images.Service
	volumes  *storage.Volumes
	mounts   *mounts.Service
	previews *routing.PreviewReporter
	restarts *routing.LocalRestarts
	watchdog *watchdog.Client
	network  *network.Network

	// Requests.
	proxy        *proxy.Proxy
	deferral     *network.PortDeferral
	turns        *routing.TurnSource
	routes       *routing.Updater
	publicAPI    *auth.PublicAPI
	https        *certificates.Listener
	certificates *certificates.Service
	suspects     *remotecheck.SuspectReporter
	failing      remotecheck.FailingReporter
	listening    remotecheck.ListeningReporter
	calls        remotecheck.CallReporter
	sampler      *sampling.LoadSampler
	stats        *sampling.Stats
	requestLog   *logs.RequestLog
	responses    *sampling.ResponseReporter
	failover     *failover.Updater // nil without --dns-name
	cloudflare   *cloudflare.Service

	// The API.
	status    *status.Reporter
	hasher    *statehash.Hasher
	logs      *logs.Service
	history   *logs.History
	audit     *audit.Log
	exec      *exec.Service
	copier    *copying.Service
	probes    *remotecheck.Service
	faults    *chaos.Injector
	snapshots *cluster.Snapshots
	recovery  *export.Service
	backups   *snapshot.Schedule // nil without --snapshot-to

	notifications *status.Notifications

	// The process.
	systemd     *systemdNotifier
	predecessor *handover.Predecessor // nil unless this process took over from another
	successor   *handover.Successor
}

// wire creates the components and connects them. It starts none.
func (n *Node) wire(eng containerEngine) {
	n.wireMachine()
	n.wireContainers(eng)
	n.wireRequests(eng)
	n.wireAPI(eng)
	n.wireProcess()
}

func (n *Node) wireMachine() {
	m := n.member
	n.machine = &reboot.Machine{
		Self: n.cfg.NodeID, Allowed: n.cfg.AllowReboot, Root: "/", View: m.Views.Committed, CatchUp: m.Peers.WaitCaughtUp,
		Propose: m.Proposer.Propose, Now: m.Clock.Now, Logger: n.log,
	}
	n.reboots = &reboot.Planner{Member: m}

	n.monitor = nodehealth.NewMonitor(nodehealth.Config{
		Self: n.cfg.NodeID, View: m.Views.View, IsRunning: m.Gossip.Hears,
		DialPeer: m.Auth.Dial, Dial: n.network.Tunnel.Dial, RowAddr: n.rowAddr,
		ConnectsFrom: m.Peers.ConnectsFrom,
		EngineDown: func() time.Time {
			_, since := n.runner.Impaired()
			return since
		},
		StopFails: func() time.Time {
			_, _, since := n.runner.FailingStop()
			return since
		},
		DockerRulesGone: n.network.DockerRulesGone,
		NeedsForwarding: n.network.NeedsForwarding, ForwardingFile: nodehealth.ForwardingFile,
	})
}

// rowAddr returns the address at which this node reaches a row.
func (n *Node) rowAddr(v *fsm.State, row fsm.Container) string {
	addr, _ := routing.DialAddr(v, row, n.cfg.NodeID)
	return addr
}

// measure returns what this node has measured, for status and notifications.
func (n *Node) measure() api.Measurements {
	measured := n.stats.Measure()
	measured.Faults = n.monitor.Faults()
	return measured
}

func (n *Node) wireContainers(eng containerEngine) {
	cfg := n.cfg
	m := n.member
	n.images = images.New(n.ctx, images.Config{
		DataDir: cfg.DataDir, UseRegistries: cfg.Registries != registriesOff, Member: m, Engine: eng,
		Settled: func() bool { return n.runner.Ready() }, Logger: n.log,
	})

	n.cloudflare = cloudflare.New(cloudflare.Config{
		State: m.Views.Committed, ClusterKey: m.Auth.ClusterKey, IsLeader: m.Views.IsLeader, Barrier: m.Views.Raft.Barrier,
		Propose: m.Proposer.ProposeHere, PeerAddresses: n.peerAddresses, PublicAddrs: cfg.clientAddrs(), Logger: n.log,
	})

	n.certificates = &certificates.Service{
		Version: cfg.Version, State: m.Views.Committed, ClusterKey: m.Auth.ClusterKey, PresentDNS: n.cloudflare.Present, Logger: n.log,
	}
	n.restarts = routing.NewLocalRestarts(m.Views.Store.Poke)

	runnerEngine := runnerEngineAdapter{eng}
	n.volumes = storage.New(storage.Config{
		Dir: cfg.VolumeDir, Member: m, Engine: eng, Watchdog: n.watchdog, RemoveAll: runnerEngine.RemoveAll, Logger: n.log,
	})
	n.mounts = mounts.New(m.Views, m.Peers, cfg.DataDir, cfg.AllowMounts, n.log)
	n.runner = runner.New(runner.Config{
		Node: cfg.NodeID, HostIP: cfg.Addr, Proxy: n.containerProxyAddr(), DNSConfigFor: n.network.ContainerDNS, AllowedMounts: cfg.AllowMounts,
		JoinNetwork: n.network.JoinNetwork, ServiceBlock: n.network.Discovery.Block(), IsRegistered: m.IsRegistered,
		ClusterID: m.Identity.ClusterID, VolumeDir: cfg.VolumeDir,
		FilesDir: filepath.Join(cfg.DataDir, datadir.FilesDir), CrashLogDir: filepath.Join(cfg.DataDir, datadir.CrashLogDir),
		NetworksDir: filepath.Join(cfg.DataDir, datadir.NetworksDir),
		CaughtUp:    n.prepareRunner, Unseal: m.Keyring.Unseal, Image: n.images.Store.ID, CreateSpare: spareCreator(eng),
		PinImage: imagePinner(eng), StopAndKeep: keepingStopper(eng), KeptStore: keptStore(eng),
		Restarter: containerRestarter(eng), RecordDir: filepath.Join(cfg.DataDir, datadir.RestartsDir), BootID: disk.BootID("/"),
		FileFinder: fileFinder(eng), StartsDir: filepath.Join(cfg.DataDir, datadir.StartsDir),
		Classify: classifyEngineError, PrepareVolumes: n.volumes.Prepare, IsLeaderless: m.Views.LeaderLost, AddrChanged: n.restarts.Record,
		ExtractBundle: n.mounts.Store.Extract, Logger: cfg.Logger, Registry: cfg.Registry,
		CertificateEngine: certificateEngine(eng), CertificatePEM: n.certificates.PEM,
		HasData: n.volumes.Store.HasData, HasDataAt: n.volumes.Store.HasDataAt,
		Pauser: eng, Watchdog: n.volumes.Leases, RoutedView: m.Views.View,
	}, cluster.CommittedViews{Views: m.Views}, m.Proposer, runnerEngine)

	n.volumes.Runner = n.runner
	n.listening = remotecheck.ListeningReporter{
		Self: cfg.NodeID, View: m.Views.Committed, Listens: socketObserver(eng, m.Identity.ClusterID),
		Propose: m.Proposer.Propose, Logger: n.log,
	}
	n.previews = routing.NewPreviewReporter(routing.PreviewConfig{Node: cfg.NodeID, View: m.Views.View, Subscribe: m.Views.Subscribe, Propose: m.Proposer.Propose, Logger: n.log})
	n.exec = &exec.Service{Self: cfg.NodeID, Identity: m.Identity, Views: m.Views, Peers: m.Peers, Engine: eng,
		Runner: n.runner, Previews: n.previews, Propose: m.Proposer.Propose}
	n.copier = n.newCopier(eng)
	n.control = control.New(control.Config{
		Node: cfg.NodeID, Stable: m.Timings.Stable, Interval: healthCheckInterval, Now: m.Clock.Now, Jitter: rand.Float64,
		CheckFrom: m.Peers.CheckFrom, GossipKey: m.Keyring.NewGossipKey, Issuer: n.certificates, Logger: cfg.Logger, Registry: cfg.Registry,
		ObserveReboot: n.reboots.Observe, Reconciled: n.runner.Ready, HasImage: n.images.HasImage,
		PeerDelay:         m.Timings.PeerDelay,
		ListensOnLoopback: listenerDetector(eng, m.Identity.ClusterID, (*docker.Engine).ListensOnLoopback),
		ListensOnNetwork:  listenerDetector(eng, m.Identity.ClusterID, (*docker.Engine).ListensOnNetwork),
		ListensOnPort:     portObserver(eng, m.Identity.ClusterID),

		DialAddr: n.rowAddr, Dial: probe.DialWith(n.monitor.Dial),
		Unseal: m.Keyring.Unseal, Exec: n.exec.HealthCommandRunner(m.Keyring.Unseal),
	}, m.Views.Store, leaderOnlyProposer{m.Proposer}, m.Gossip, m.Peers, raftVoters{m.Views.Raft})
}

func (n *Node) wireRequests(eng containerEngine) {
	cfg, m := n.cfg, n.member
	n.probes = &remotecheck.Service{Views: m.Views, Control: n.control}
	n.suspects = remotecheck.NewSuspectReporter(n.probes, m.Peers, n.log)
	n.turns = routing.NewTurnSource(cfg.NodeID, time.Now(), m.Proposer.Propose, m.Views.View)

	proxyConfig := cfg.Requests.proxyConfig()
	proxyConfig.Node = cfg.NodeID
	proxyConfig.Logger = n.log
	proxyConfig.ClusterTime = func() time.Time { return time.UnixMilli(m.Clock.Now()) }
	proxyConfig.Registry = cfg.Registry
	proxyConfig.SpoolDir = cfg.DataDir
	proxyConfig.Nodes = &routing.ContainerDialer{Peers: m.Peers}
	proxyConfig.ClientAddresses = n.network.Clients
	n.publicAPI = m.Auth.PublicAPI()

	n.requestLog = logs.NewRequestLog(logs.RequestConfig{
		Self: cfg.NodeID, Dir: filepath.Join(cfg.DataDir, datadir.RequestsDir), Keep: time.Duration(cfg.LogsKeep),
		View: m.Views.View, Logger: n.log,
	})

	proxyConfig.RecordRequest = n.requestLog.Record
	proxyConfig.Diverter = n.publicAPI
	proxyConfig.Dial, proxyConfig.UsePreview = n.monitor.Dial, n.previews.Use

	if n.network.Discovery != nil {
		proxyConfig.IsLocalPeer, proxyConfig.AdmitCall = n.network.Discovery.Allows, n.network.AdmitCall
		proxyConfig.IsClosedPeer, proxyConfig.TrustsCall = n.network.IsClosed, n.network.TrustsCall
	}

	n.proxy = proxy.New(proxyConfig, n.turns, n.suspects)
	n.proxy.SetTable(proxy.Table{Unavailable: true}) // a request may arrive before the first table
	n.network.SetProxy(n.proxy)

	n.routes = &routing.Updater{
		Views: m.Views, Proxy: n.proxy, Predecessor: n.predecessor, Discovery: n.network.Discovery, Restarts: n.restarts,
		ClusterKey: m.Auth.ClusterKey, Certificates: n.certificates.ProxyCertificates, Logger: n.log,
	}

	n.https = &certificates.Listener{Addr: cfg.Requests.clusterTLSAddr(), Sockets: cfg.Sockets, Views: m.Views, Proxy: n.proxy, Logger: n.log}
	n.failover = network.NewDNSFailover(cfg.DNSName, cfg.DNSServer, cfg.DNSKey, m.Views, m.Peers, n.log)
	n.responses = sampling.NewResponseReporter(m, n.proxy, n.log)
	n.failing = remotecheck.FailingReporter{
		Self: cfg.NodeID, View: m.Views.View, FailingRows: n.proxy.FailingRows, Propose: m.Proposer.Propose,
		Logger: n.log,
	}
	n.calls = remotecheck.CallReporter{
		Self: cfg.NodeID, View: m.Views.View, Now: m.Clock.Now, CalledPorts: n.proxy.CalledPorts,
		Propose: m.Proposer.Propose, Logger: n.log,
	}

	n.stats = sampling.NewStats(sampling.StatsConfig{
		DataDir: cfg.DataDir, VolumeDir: cfg.VolumeDir, MaxSize: cmp.Or(cfg.StatsMaxSize, defaultStatsMaxSize).Bytes(),
		Member: m, Proxy: n.proxy, Runner: n.runner, OpenUsage: eng.OpenUsage, AnonymousMemory: eng.AnonymousMemory,
		Logger: n.log,
	})

	n.sampler = &sampling.LoadSampler{
		Self: cfg.NodeID, ClusterID: m.Identity.ClusterID, Views: m.Views, Proxy: n.proxy, Predecessor: n.predecessor, Engine: eng,
		Logger: n.log,
	}
}

func (n *Node) wireAPI(eng containerEngine) {
	cfg, m := n.cfg, n.member
	n.snapshots = &cluster.Snapshots{Version: cfg.Version, Identity: m.Identity, Views: m.Views, Peers: m.Peers}
	n.backups = n.snapshots.NewSchedule(snapshot.Config{
		To: cfg.SnapshotTo, Every: cfg.SnapshotEvery, Keep: cfg.SnapshotKeep, Logger: n.log, Registry: cfg.Registry,
	})
	n.recovery = export.New(export.Config{Member: m, Storage: n.volumes, ImageService: n.images, Bundles: n.mounts, Logger: n.log})
	n.logs = &logs.Service{Self: cfg.NodeID, Views: m.Views, Peers: m.Peers, Runner: n.runner}

	n.history = logs.NewHistory(logs.Config{
		Self: cfg.NodeID, Dir: filepath.Join(cfg.DataDir, datadir.LogsDir), Keep: time.Duration(cfg.LogsKeep), MaxSize: cfg.LogsMaxSize.Bytes(),
		Engine: eng, Timed: cfg.Engine == "docker", Containers: n.runner.Containers, Saved: n.logs.SavedOutput,
		DeleteSaved: n.runner.DeleteSavedOutput, View: m.Views.View, Peer: m.Peers.Client, Requests: n.requestLog,
		Unseal: m.Keyring.Unseal, Logger: n.log,
	})
	eng.BeforeRemoval(n.history.Keep)

	n.audit = audit.Open(audit.Config{
		Node: cfg.NodeID, Dir: filepath.Join(cfg.DataDir, datadir.AuditDir), Keep: time.Duration(cfg.AuditKeep), MaxSize: cfg.AuditMaxSize.Bytes(),
		View: m.Views.View, Client: m.Peers.Client, Logger: n.log,
	})

	m.Rejections.OnUntrusted = n.audit.RecordRejection
	n.faults = &chaos.Injector{
		Self: cfg.NodeID, Identity: m.Identity, Views: m.Views, Peers: m.Peers, Quorum: m.Quorum, Engine: eng, Logger: n.log,
	}

	n.status = &status.Reporter{
		Self: cfg.NodeID, Version: cfg.Version, PublicAddrs: cfg.clientAddrs(), DNSName: cfg.DNSName,
		Identity: m.Identity, Views: m.Views, Peers: m.Peers, Quorum: m.Quorum, Keyring: m.Keyring, Auth: m.Auth, Machine: n.machine,
		Clock: m.Clock, Gossip: m.Gossip, Network: n.network, Volumes: n.volumes, Runner: n.runner,
		Proxy: n.proxy, Predecessor: n.predecessor, Images: n.images.Store, Backups: n.backups, Failover: n.failover,
		DNSProvider: n.cloudflare.Impairments,
		Measure:     n.measure,
		Hasher:      n.hasher,
		Deferral:    n.deferral,
		HTTPS:       certificates.Reporter{Service: n.certificates, Listener: n.https},
		Locator:     m.Locator,
		BindAddr:    cfg.Addr,

		EngineConfined: func() bool { return isConfined(eng, cfg.VolumeDir) },
	}

	n.notifications = status.NewNotifications(m, n.status, cfg.DataDir, n.log)
	n.reboots.Impairments = n.notifications.Problems
}

func (n *Node) wireProcess() {
	n.systemd = &systemdNotifier{cfg: n.cfg, identity: n.member.Identity, ready: n.status.Ready, log: n.log}
	n.successor = handover.NewSuccessor(n.ctx, handover.Config{
		Proxy: n.proxy, Predecessor: n.predecessor, Sockets: n.cfg.Sockets, Listeners: n.systemd.publicListeners,
		StopNode: n.stop, LongestDrain: n.longestDrain, Unreported: n.turns.UnreportedCounts,
		OpenCalls: n.network.OpenCalls, EndCalls: n.network.EndCalls, CloseRevoked: n.member.Auth.CloseConnsOf,
		Logger: n.log,
	})
	n.systemd.successor = n.successor
}

// newAPIServer returns the API server, with each group of routes connected to its component.
func (n *Node) newAPIServer() *server.Server {
	m, relay := n.member, routing.PortRelay(n.proxy)
	backend := server.Backend{
		State: m.Views, Proposer: m.Proposer, Upgrader: m.Proposer,
		Joiner: m.Joiner, Nodes: m.Leaver, Quorum: m.Quorum, Recoverer: m.Recoverer, Reboots: n.reboots,
		Locator: m.Locator, Lag: m.Peers,
		Status: n.status, Logs: logs.Redacting{Service: n.logs, Unseal: m.Keyring.Unseal},
		Executor: n.exec, Snapshots: n.snapshots, Prober: n.probes, Faults: n.faults,
		Admitter: m.Admitter, Users: m.Keyring, Keys: m.Keyring, Unsealer: m.Keyring, Certificates: n.certificates, PublicAPI: n.status,
		ImageResolver: n.images, ImageSource: n.images, ImageReceiver: n.images, ImageChecker: n.images,
		JobLogs: n.logs, ImageVolumes: n.images, Unplaced: n.status, Reports: m.Peers, Chains: n.certificates,
		Bundles: n.mounts, Mounts: n.mounts, Leases: n.volumes.Leases, VolumePeer: n.volumes,
		Volumes: n.volumes.VolumeAccess(n.exec.OneOffs.Changes), Backups: n.volumes.BackupAccess(), Restores: n.volumes.RestoreAccess(),
		Previews: n.previews, PortRelay: &relay, Stats: &n.stats.Source, Notifier: n.notifications, Calls: n.network, DNS: n.cloudflare,
		WrittenFiles: mounts.WrittenFilesLister{
			Self: n.cfg.NodeID, View: m.Views.Committed, Client: m.Peers.Client, ListLocal: n.runner.WrittenFiles,
		},
		Closer: n.network, Isolation: n.network,
		Copier:  n.copier,
		Ports:   portOpener{n},
		Exports: n.recovery, LogSearch: n.history, Audit: n.audit, Forwarder: &routing.Forwarder{Self: n.cfg.NodeID, Peers: m.Peers, Dial: n.network.Tunnel.Dial},
	}

	return server.New(backend, n.log, server.WithIdentify(m.Auth.Identify), server.WithConnContext(auth.WithSocketUser))
}

// longestDrain returns how long every open connection may last after a handover.
func (n *Node) longestDrain() time.Duration {
	longest := handover.DrainTimeout
	for _, s := range n.member.Views.View().Services {
		longest = max(longest, time.Duration(s.Spec.Drain))
	}
	return longest
}

// containerProxyAddr returns the address at which local containers reach the proxy. They cannot
// reach a loopback address.
func (n *Node) containerProxyAddr() string {
	own := n.cfg.localProxyAddr()
	if a, err := netip.ParseAddrPort(own); err == nil && a.Addr().IsLoopback() && n.network.Discovery.ProxyAddress() != "" {
		return n.network.Discovery.ProxyAddress()
	}
	return own
}

// runDiscovery serves DNS and the services' listeners. During a handover both processes do so, on
// the same addresses.
func (n *Node) runDiscovery(ctx context.Context) error {
	if n.network.Discovery == nil {
		return nil
	}
	return n.successor.RunUntilReplaced(ctx, func(servingCtx context.Context) error { return n.network.Discovery.Run(servingCtx, ctx) })
}

func (n *Node) newCopier(eng containerEngine) *copying.Service {
	d, _ := eng.(*docker.Engine) // nil for processes
	return &copying.Service{
		Self: n.cfg.NodeID, Views: n.member.Views, Peers: n.member.Peers, Runner: n.runner, Previews: n.previews,
		OneOffs: &n.exec.OneOffs, Docker: d, SpoolDir: n.cfg.VolumeDir,
	}
}

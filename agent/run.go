package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/agent/cluster/statehash"
	"orch/agent/host/handover"
	"orch/agent/images"
	"orch/agent/lib/textfile"
	"orch/agent/network"
	"orch/agent/network/wireguard"
)

// transferTimeout bounds a leadership transfer, and the closing of the Raft log.
const transferTimeout = 2 * time.Second

// Run runs a node until ctx is done, the node leaves its cluster or another process takes over. It
// returns nil in those cases, after everything that it started has stopped.
func Run(ctx context.Context, cfg Config) error {
	return network.ExplainMissingAddress(new(Node).run(ctx, cfg))
}

func (n *Node) run(ctx context.Context, cfg Config) (err error) {
	cfg, err = cfg.waitForAddr(ctx, Config.Complete)
	if errors.Is(err, errStoppedWaiting) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := cfg.Validate(); err != nil {
		return err
	}

	n.log = cfg.Logger.With("node", cfg.NodeID)
	n.deferral = network.LoadPortDeferral(cfg.DataDir)
	if !cfg.TakeOver {
		return n.startAndServe(ctx, cfg)
	}

	if err := cfg.checkKeyFiles(); err != nil {
		return err
	}
	if n.predecessor, err = handover.TakeOver(ctx, cfg.Socket, cfg.wantedSockets(n.deferral)); err != nil {
		return err
	}
	defer n.predecessor.Close()

	cfg.Sockets = n.predecessor.Sockets
	err = n.startAndServe(ctx, cfg)
	if !n.started && ctx.Err() == nil && cfg.StartFailed != nil {
		return cfg.StartFailed(n.predecessor, err)
	}
	return err
}

func checkKeyPair(certFile, keyFile string) error {
	cert, certErr := textfile.ReadFile(certFile)
	key, keyErr := textfile.ReadFile(keyFile)
	if err := cmp.Or(certErr, keyErr); err != nil {
		return err
	}

	_, err := tls.X509KeyPair(cert, key)
	return err
}

// checkKeyFiles finds faults that the running orchd tolerates, but that would keep any release from starting.
func (c Config) checkKeyFiles() error {
	if c.Requests.TLSCert != "" {
		if err := checkKeyPair(c.Requests.TLSCert, c.Requests.TLSKey); err != nil {
			return fmt.Errorf("--tls-cert, --tls-key: %w", err)
		}
	}

	dir := datadir.Dir{Path: c.DataDir}
	if _, _, err := dir.ReadIdentity(c.NodeID); err != nil {
		return err
	}
	return dir.CheckPermissions()
}

// startAndServe opens the data directory and the ports, and runs the node's tasks.
func (n *Node) startAndServe(ctx context.Context, cfg Config) error {
	cfg.Sockets = cfg.Sockets.DropUnwanted(cfg.wantedSockets(n.deferral)...)
	n.cfg = cfg

	n.stopRequest = ctx
	n.ctx, n.stop = context.WithCancelCause(context.WithoutCancel(ctx))
	defer n.stop(nil)
	endStartup := context.AfterFunc(ctx, func() { n.stop(context.Cause(ctx)) }) // afterwards, stopOnRequest does this
	defer endStartup()

	dir, err := datadir.Open(cfg.DataDir)
	if err != nil {
		return err
	}
	defer dir.Close()

	n.hasher = statehash.NewHasher(cfg.Version)
	if n.member, err = cluster.Load(n.ctx, dir, n.clusterConfig()); err != nil {
		return err
	}

	unregister, err := n.member.Auth.RegisterMetrics(cfg.Registry)
	if err != nil {
		return fmt.Errorf("register metrics: %w", err)
	}
	defer unregister()

	eng, err := newEngine(cfg)
	if err != nil {
		return err
	}
	defer eng.Close()

	if n.watchdog, err = openWatchdog(cfg, eng, n.log); err != nil {
		return err
	}
	defer n.watchdog.Close()

	if err := n.member.OpenLog(); err != nil {
		return err
	}

	networkConfig := cfg.networkConfig(eng)
	networkConfig.Deferral, networkConfig.Predecessor = n.deferral, n.predecessor
	n.network = network.Open(networkConfig, n.member)
	defer n.network.Discovery.Close()

	n.wire(eng)
	if err := n.member.Recoverer.FinishInterrupted(); err != nil {
		return errors.Join(err, n.member.Views.Raft.Close(context.Background()))
	}

	listeners, err := n.listen()
	if err != nil {
		return errors.Join(err, n.member.Views.Raft.Close(context.Background()))
	}

	n.log.Info("orchd started", "version", cfg.Version, "api", cfg.APIAddr, "proxy", cfg.ProxyAddr, "engine", eng.Name(),
		"cluster", n.member.Identity.ClusterID())
	n.started = true
	endStartup()

	err = n.runTasks(listeners)
	n.audit.Close()
	n.watchdog.Close() // before a successor gets the data directory

	if n.successor.TookOver() {
		return errors.Join(err, eng.Close(), dir.Close(), n.successor.Finish(ctx))
	}
	if errors.Is(context.Cause(n.ctx), cluster.ErrLeft) {
		return errors.Join(err, n.finishLeave(dir, eng))
	}
	return err
}

// finishLeave runs once the node has stopped in order to leave its cluster.
func (n *Node) finishLeave(dir *datadir.Dir, eng containerEngine) error {
	asOnlyMember, obstacle := n.member.Leaver.ConfirmLeave()
	if asOnlyMember && n.cfg.RequestRestart != nil {
		for _, socket := range n.cfg.Sockets { // the next run in this process opens its own
			socket.Close()
		}
		n.cfg.RequestRestart()
	}
	if obstacle != nil {
		n.log.Warn("staying in the cluster, which has changed since the request to leave", "reason", obstacle)
		return nil
	}

	return n.cleanUpAfterLeave(dir, eng)
}

func (n *Node) clusterConfig() cluster.Config {
	c := n.cfg
	return cluster.Config{
		NodeID: c.NodeID, Version: c.Version, DataDir: c.DataDir, Profile: c.Profile, AdvertiseAddr: c.AdvertiseAddr,
		Addr: c.Addr, APIAddr: c.APIAddr, RaftAddr: c.RaftAddr, GossipAddr: c.GossipAddr, ProxyAddr: c.ProxyAddr,
		Report: func() api.Report { return n.status.Report() }, Stop: n.stop, Logger: c.Logger, Registry: c.Registry,
		Observer: n.hasher,
	}
}

// cleanUpAfterLeave removes the firewall rules, addresses and images of the cluster that this node
// has left, and sets its data aside.
func (n *Node) cleanUpAfterLeave(dir *datadir.Dir, eng containerEngine) error {
	clusterID := n.member.Identity.ClusterID()
	n.network.Firewall.Remove()
	if err := wireguard.Remove(dir.Path, clusterID, n.cfg.NodeID); err != nil {
		n.log.Warn("failed to remove the WireGuard tunnel", "reason", err)
	}
	if err := network.RemoveServiceAddresses(context.WithoutCancel(n.ctx), n.cfg.DataDir); err != nil {
		n.log.Warn("failed to remove the service addresses", "reason", err)
	}

	if err := removeProjectNetworks(context.WithoutCancel(n.ctx), eng, clusterID, n.cfg.NodeID); err != nil {
		n.log.Warn("failed to remove the networks of projects", "reason", err)
	}
	if err := images.RemoveAll(context.WithoutCancel(n.ctx), eng, clusterID); err != nil {
		n.log.Warn("failed to remove the cluster's images", "reason", err)
	}

	backupDir, err := dir.SetAside(clusterID)
	if err != nil {
		return err
	}

	n.log.Info(fmt.Sprintf("left the cluster and set its data aside; remove remaining containers with 'orchd purge --data-dir %s'", backupDir),
		"cluster", clusterID, "folder", backupDir)
	return nil
}

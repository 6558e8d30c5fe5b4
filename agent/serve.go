package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"

	"orch/agent/api"
)

// nodeListeners of a node; the proxy's is opened when there is something to serve.
type nodeListeners struct{ api, socket, handover, metrics net.Listener }

func (n *Node) listen() (l nodeListeners, err error) {
	closeAll := func() {
		for _, x := range []net.Listener{l.api, l.socket, l.handover, l.metrics} {
			if x != nil {
				x.Close()
			}
		}
	}
	open := func(flag, addr string, into *net.Listener) {
		if err != nil {
			return
		}
		if *into, err = net.Listen("tcp", addr); err != nil {
			err = fmt.Errorf("--%s: %w; stop what uses it, or choose another address", flag, err)
		}
	}
	open("api-addr", n.cfg.APIAddr, &l.api)
	open("metrics-addr", n.cfg.MetricsAddr, &l.metrics)
	if err == nil {
		err = n.cfg.Requests.checkPorts(n.cfg.ProxyAddr, n.cfg.Sockets)
	}
	if err == nil {
		l.socket, err = ListenSocket(n.cfg.Socket, n.cfg.SocketGroup)
	}
	if err == nil { // before it says that it has started: a reload may follow at once
		l.handover, err = ListenSocket(n.cfg.Socket+SocketSuffix, "")
	}
	if err != nil {
		closeAll()
		return l, err
	}
	l.api = n.auth.SecureAPI(l.api, n.rejections.HandshakeReporter("api"))
	return l, nil
}

// serve runs every room until ctx ends or one fails, then stops them in the order in
// which they need each other: leadership and requests first, the log last.
func (n *Node) serve(ctx context.Context, l nodeListeners) error {
	rooms, stopRooms := context.WithCancel(context.WithoutCancel(ctx))
	defer stopRooms()
	manager := &systemdNotifier{cfg: n.cfg, identity: n.identity, ready: n.Ready, successor: n.successor, log: n.log}
	n.successor.listeners = manager.publicListeners
	introduction := &registration{cfg: n.cfg, auth: n.auth, views: n.Views, peers: n.peers, proposer: n.Proposer, log: n.log}
	base, baseCtx := errgroup.WithContext(rooms) // what the others stand on
	base.Go(func() error {
		return api.NewServer(n, n.log, api.WithIdentify(n.auth.Identify), api.WithConnContext(WithSocketUser),
			api.WithVolumePeer(n.volumes), api.WithVolumeAccess(n.volumeAccess())).Run(baseCtx, l.api, l.socket)
	})
	base.Go(func() error { return n.serveMetrics(baseCtx, l.metrics) })
	base.Go(func() error { return manager.run(baseCtx) })
	base.Go(func() error { return n.identity.Dir.PersistViews(baseCtx, n.Views, n.log) })
	base.Go(func() error { return n.watchFatalErrors(baseCtx) })
	base.Go(func() error { return n.gossip.Run(baseCtx) })
	base.Go(func() error { return n.suspects.run(baseCtx) })
	base.Go(func() error {
		return n.Views.serve(baseCtx, n.proxy, n.predecessor, n.restarts, n.certificateService, n.discovery)
	})
	base.Go(func() error { return n.Recoverer.WatchEpoch(baseCtx) })
	base.Go(func() error { return introduction.run(baseCtx) })
	base.Go(func() error { return n.ReportMemory(baseCtx) })
	base.Go(func() error { return n.relay.run(baseCtx) })
	base.Go(func() error { return n.firewall.run(baseCtx) })
	base.Go(func() error { return n.imageService.store.Run(baseCtx) })
	base.Go(func() error { return n.auth.Run(baseCtx, n.Subscribe, n.gossip.SetKeys) })
	if n.backups != nil {
		base.Go(func() error { return n.backups.Run(baseCtx) })
	}
	if n.failover != nil {
		base.Go(func() error { return n.failover.Run(baseCtx) })
	}

	work, workCtx := errgroup.WithContext(ctx)
	context.AfterFunc(baseCtx, func() { n.stop(context.Cause(baseCtx)) })
	work.Go(func() error { return n.control.Run(workCtx, n.raft.Leadership()) })
	work.Go(func() error { return n.worker.Run(workCtx) })
	work.Go(func() error { return n.volumes.run(workCtx) })
	work.Go(func() error { return n.sampler.sampleInFlight(workCtx) })
	work.Go(func() error { return n.sampler.sampleCPU(workCtx) })
	work.Go(func() error { return n.successor.Wait(workCtx, l.handover) })
	work.Go(func() error {
		return n.successor.RunUntilReplaced(workCtx, func(ctx context.Context) error { return n.serveRequests(ctx, manager.listenPublic) })
	})
	if n.predecessor != nil {
		work.Go(func() error { return n.successor.RunUntilReplaced(workCtx, n.predecessor.Run) })
	}
	work.Go(func() error { return n.https.run(workCtx, manager.listenPublic) })
	work.Go(func() error { return n.runDiscovery(workCtx) })
	work.Go(func() error { return n.Leaver.WaitUntilRemoved(workCtx) })
	work.Go(func() error { // a leader that ends hands over before anything of it stops
		<-workCtx.Done()
		n.stopping.Store(true)
		return n.transferLeadership()
	})
	err := work.Wait()
	if n.successor.TookOver() {
		n.successor.turns.handOver()
	}
	stopRooms()
	err = errors.Join(err, base.Wait())
	n.peers.Close()
	end, cancel := context.WithTimeout(context.Background(), transferTimeout)
	defer cancel()
	return errors.Join(err, n.raft.Close(end))
}

func (n *Node) transferLeadership() error {
	if !n.IsLeader() || len(n.Store.View().Nodes) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), transferTimeout)
	defer cancel()
	if err := n.raft.Transfer(ctx, ""); err != nil {
		n.log.Warn("leadership not handed over; the others will elect", "reason", err)
		return nil
	}
	n.log.Info("leadership handed over")
	return nil
}

// watchFatalErrors ends the node when its store can apply nothing more: going on would be to
// diverge.
func (n *Node) watchFatalErrors(ctx context.Context) error {
	changed, end := n.Store.Subscribe()
	defer end()
	for {
		if err := n.Store.Fatal(); err != nil {
			return n.explainCorruptLog(err)
		}
		if have, want := n.Store.View().ClusterID, n.identity.ClusterID(); have != "" && want != "" && have != want {
			return fmt.Errorf("%w: %s is of cluster %s, the log in it of cluster %s: move the folder away and join anew", ErrUnusable, n.cfg.DataDir, want, have)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// serveRequests opens the public port once this node has reconciled: requests come to
// a table that is true. A node that finds no cluster, or no engine, serves from its last
// view, and is not ready before it has.
//
// Where the port is open already, and there is no cluster yet, whoever comes is told so.
func (n *Node) serveRequests(ctx context.Context, open func(addr string) (net.Listener, error)) error {
	var timeout <-chan time.Time
	noCluster := make(chan struct{})
	if inherited, err := n.cfg.Sockets.Listen(n.cfg.ProxyAddr); inherited != nil && err == nil {
		inherited.Close()
		if n.identity.ClusterID() == "" {
			close(noCluster)
		}
	}
	if n.Saved != nil {
		timeout = time.After(serveSavedViewAfter)
	}
	if n.identity.ClusterID() == "" { // then the one before serves nothing either
		n.predecessor.StopAccepting()
	}
	select {
	case <-ctx.Done():
		return nil
	case <-n.worker.Reconciled():
	case <-noCluster:
	case <-timeout:
		n.log.Warn("serving from the last view, without being ready", "index", n.Saved.Changed, "reason", n.notReadyReason())
	}
	public, err := n.cfg.Requests.listen(n.cfg.ProxyAddr, open)
	if err != nil {
		return err
	}
	n.serving.Store(true)
	n.log.Info("serving requests", "addr", n.cfg.ProxyAddr, "tls", len(public) > 1)
	n.predecessor.StopAccepting()
	return n.proxy.Run(ctx, public...)
}

func (n *Node) serveMetrics(ctx context.Context, l net.Listener) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(n.cfg.Registry, promhttp.HandlerOpts{}))
	mux.Handle("GET /", api.Dashboard(n))
	mux.Handle("GET /-/", api.Signs(n))
	s := &http.Server{Handler: api.OnlyHere(mux), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second, WriteTimeout: 30 * time.Second}
	stop := context.AfterFunc(ctx, func() { s.Close() })
	defer stop()
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve metrics: %w", err)
	}
	return nil
}

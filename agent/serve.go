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

// listeners of a node; the proxy's is opened when there is something to serve.
type listeners struct{ api, socket, next, metrics net.Listener }

func (n *Node) listen() (l listeners, err error) {
	closeAll := func() {
		for _, x := range []net.Listener{l.api, l.socket, l.next, l.metrics} {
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
		err = n.cfg.Requests.probe(n.cfg.ProxyAddr, n.cfg.Sockets)
	}
	if err == nil {
		l.socket, err = listenSocket(n.cfg.Socket, n.cfg.SocketGroup)
	}
	if err == nil { // before it says that it has started: a reload may follow at once
		l.next, err = listenSocket(n.cfg.Socket+nextSocket, "")
	}
	if err != nil {
		closeAll()
		return l, err
	}
	l.api = n.trust.secureAPI(l.api, n.refusals.heard("api"))
	return l, nil
}

// serve runs every room until ctx ends or one fails, then stops them in the order in
// which they need each other: leadership and requests first, the log last.
func (n *Node) serve(ctx context.Context, l listeners) error {
	rooms, stopRooms := context.WithCancel(context.WithoutCancel(ctx))
	defer stopRooms()
	manager := &manager{cfg: n.cfg, seat: n.seat, ready: n.Ready, successor: n.successor, log: n.log}
	n.successor.open = manager.public
	introduction := &introduction{cfg: n.cfg, trust: n.trust, views: n.views, peers: n.peers, proposals: n.proposals, log: n.log}
	base, baseCtx := errgroup.WithContext(rooms) // what the others stand on
	base.Go(func() error {
		return api.NewServer(n, n.log, api.WithIdentify(n.trust.identify), api.WithConnContext(peerName),
			api.WithVolumePeer(n.volumes), api.WithVolumeAccess(n.volumeAccess())).Run(baseCtx, l.api, l.socket)
	})
	base.Go(func() error { return n.serveMetrics(baseCtx, l.metrics) })
	base.Go(func() error { return manager.run(baseCtx) })
	base.Go(func() error { return n.seat.folder.keepView(baseCtx, n.views, n.log) })
	base.Go(func() error { return n.fatal(baseCtx) })
	base.Go(func() error { return n.gossip.run(baseCtx) })
	base.Go(func() error { return n.suspects.run(baseCtx) })
	base.Go(func() error { return n.views.serve(baseCtx, n.proxy, n.before, n.moved, n.certificates, n.names) })
	base.Go(func() error { return n.recovery.standsAside(baseCtx) })
	base.Go(func() error { return introduction.run(baseCtx) })
	base.Go(func() error { return n.reportMemory(baseCtx) })
	base.Go(func() error { return n.relay.run(baseCtx) })
	base.Go(func() error { return n.guard.run(baseCtx) })
	base.Go(func() error { return n.stock.keeper.Run(baseCtx) })
	base.Go(func() error { return n.trust.follow(baseCtx, n.Subscribe, n.gossip.setKeys) })
	if n.backups != nil {
		base.Go(func() error { return n.backups.Run(baseCtx) })
	}
	if n.name != nil {
		base.Go(func() error { return n.name.Run(baseCtx) })
	}

	work, workCtx := errgroup.WithContext(ctx)
	context.AfterFunc(baseCtx, func() { n.leaving(context.Cause(baseCtx)) })
	work.Go(func() error { return n.control.Run(workCtx, n.raft.Leadership()) })
	work.Go(func() error { return n.worker.Run(workCtx) })
	work.Go(func() error { return n.volumes.run(workCtx) })
	work.Go(func() error { return n.loads.countBusy(workCtx) })
	work.Go(func() error { return n.loads.countWork(workCtx) })
	work.Go(func() error { return n.successor.await(workCtx, l.next) })
	work.Go(func() error {
		return n.successor.beside(workCtx, func(ctx context.Context) error { return n.serveRequests(ctx, manager.open) })
	})
	if n.before != nil {
		work.Go(func() error { return n.successor.beside(workCtx, n.before.run) })
	}
	work.Go(func() error { return n.https.run(workCtx, manager.open) })
	work.Go(func() error { return n.runNames(workCtx) })
	work.Go(func() error { return n.exit.departs(workCtx) })
	work.Go(func() error { // a leader that ends hands over before anything of it stops
		<-workCtx.Done()
		n.stopping.Store(true)
		return n.handOver()
	})
	err := work.Wait()
	if n.successor.came() {
		n.successor.turns.relieve()
	}
	stopRooms()
	err = errors.Join(err, base.Wait())
	n.peers.close()
	end, cancel := context.WithTimeout(context.Background(), handOver)
	defer cancel()
	return errors.Join(err, n.raft.Close(end))
}

func (n *Node) handOver() error {
	if !n.leads() || len(n.store.View().Nodes) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), handOver)
	defer cancel()
	if err := n.raft.Transfer(ctx, ""); err != nil {
		n.log.Warn("leadership not handed over; the others will elect", "reason", err)
		return nil
	}
	n.log.Info("leadership handed over")
	return nil
}

// fatal ends the node when its store can apply nothing more: going on would be to
// diverge.
func (n *Node) fatal(ctx context.Context) error {
	poke, end := n.store.Subscribe()
	defer end()
	for {
		if err := n.store.Fatal(); err != nil {
			return n.damaged(err)
		}
		if have, want := n.store.View().ClusterID, n.seat.clusterID(); have != "" && want != "" && have != want {
			return fmt.Errorf("%w: %s is of cluster %s, the log in it of cluster %s: move the folder away and join anew", ErrFolder, n.cfg.DataDir, want, have)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-poke:
		}
	}
}

// serveRequests opens the public port once this node has reconciled: requests come to
// a table that is true. A node that finds no cluster, or no engine, serves from its last
// view, and is not ready before it has.
//
// Where the port is open already, and there is no cluster yet, whoever comes is told so.
func (n *Node) serveRequests(ctx context.Context, open func(addr string) (net.Listener, error)) error {
	var anyway <-chan time.Time
	told := make(chan struct{})
	if held, err := n.cfg.Sockets.Listen(n.cfg.ProxyAddr); held != nil && err == nil {
		held.Close()
		if n.seat.clusterID() == "" {
			close(told)
		}
	}
	if n.last != nil {
		anyway = time.After(serveAnyway)
	}
	if n.seat.clusterID() == "" { // then the one before serves nothing either
		n.before.relieve()
	}
	select {
	case <-ctx.Done():
		return nil
	case <-n.worker.Reconciled():
	case <-told:
	case <-anyway:
		n.log.Warn("serving from the last view, without being ready", "index", n.last.Changed, "reason", n.behind())
	}
	public, err := n.cfg.Requests.listen(n.cfg.ProxyAddr, open)
	if err != nil {
		return err
	}
	n.serving.Store(true)
	n.log.Info("serving requests", "addr", n.cfg.ProxyAddr, "tls", len(public) > 1)
	n.before.relieve()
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

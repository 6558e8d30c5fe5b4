package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/agent/cluster/auth"
	"orch/agent/host/handover"
	"orch/agent/network"
	"orch/agent/ops/status"
)

// nodeListeners are opened at startup. The proxy's is opened when there is something to serve.
type nodeListeners struct{ api, publicAPI, socket, handover, metrics net.Listener }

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
	if err == nil && !n.deferral.Active() {
		err = n.cfg.Requests.checkPorts(n.cfg.ProxyAddr, n.cfg.listenPublic)
	}
	if err == nil {
		l.socket, err = auth.ListenSocket(n.cfg.Socket, n.cfg.SocketGroup)
	}
	if err == nil { // before systemd is notified, because a reload may follow at once
		l.handover, err = auth.ListenSocket(n.cfg.Socket+handover.SocketSuffix, "")
	}
	if err != nil {
		closeAll()
		return l, err
	}

	l.api = n.member.Auth.SecureAPI(l.api, n.member.Rejections.HandshakeReporter("api"))
	l.publicAPI = n.publicAPI.Listen(n.member.Rejections.HandshakeReporter("api"))
	return l, nil
}

// serveSavedViewAfter is how long a node with a saved view waits for its cluster before it serves
// from that view. Serving must not depend on a quorum.
const serveSavedViewAfter = 3 * time.Second

// serveRequests opens the public port once this node has reconciled, so that requests meet a correct
// routing table. A node that cannot reach its cluster or its engine serves from its saved view, but
// is not ready.
//
// If the port is inherited and the node is not in a cluster, it responds at once to say so.
func (n *Node) serveRequests(ctx context.Context) error {
	var timeout <-chan time.Time
	noCluster := make(chan struct{})
	if inherited, err := n.cfg.Sockets.Listen(n.cfg.ProxyAddr); inherited != nil && err == nil {
		inherited.Close()
		if n.member.Identity.ClusterID() == "" {
			close(noCluster)
		}
	}

	if n.member.Views.Saved != nil {
		timeout = time.After(serveSavedViewAfter)
	}
	if n.member.Identity.ClusterID() == "" { // the predecessor has nothing to serve either
		n.predecessor.StopAccepting()
	}

	select {
	case <-ctx.Done():
		return nil
	case <-n.runner.Reconciled():
	case <-noCluster:
	case <-timeout:
		n.log.Warn("serving from the saved state, but not ready", "index", n.member.Views.Saved.Changed, "reason", n.status.NotReadyReason())
	}

	n.routes.Update() // the runner may have seen the state before the routing table has

	if n.deferral.Active() {
		n.log.Info("leaving the HTTP and HTTPS ports to Docker until 'orchctl apply --take-over'")
		n.status.Serving.Store(true)
		n.predecessor.StopAccepting()
		return n.proxy.Run(ctx) // for the service addresses and published ports
	}

	public, err := n.openPublicPorts()
	if err != nil {
		return err
	}

	n.predecessor.StopAccepting()
	return n.proxy.Run(ctx, public...)
}

func (n *Node) openPublicPorts() ([]net.Listener, error) {
	public, err := n.cfg.Requests.listen(n.cfg.ProxyAddr, n.systemd.listenPublic)
	if err != nil {
		return nil, err
	}
	n.status.SetServing(public[0].Addr())
	n.log.Info("serving requests", "addr", n.cfg.listenAddr(n.cfg.ProxyAddr), "tls", len(public) > 1)
	return public, nil
}

func (n *Node) serveHTTPS(ctx context.Context) error {
	if !n.deferral.Wait(ctx) {
		return nil
	}
	return n.https.Run(ctx, n.systemd.listenPublic)
}

func (n *Node) serveMetrics(ctx context.Context, l net.Listener) error {
	metrics := status.Metrics{
		Self: n.cfg.NodeID, View: n.member.Views.View, Now: n.member.Clock.Now,
		Status: func() api.Status { return n.status.Status(ctx) },
	}
	for _, collector := range []prometheus.Collector{metrics, n.stats} {
		if err := n.cfg.Registry.Register(collector); err != nil {
			l.Close()
			return fmt.Errorf("register metrics: %w", err)
		}
		defer n.cfg.Registry.Unregister(collector)
	}

	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(n.cfg.Registry, promhttp.HandlerOpts{}))
	mux.Handle("GET /", server.DashboardHandler(n.member.Views, n.status, n.status))
	mux.Handle("GET /-/", server.HealthHandler(n.status))

	s := &http.Server{
		Handler: server.RequireDirectHost(mux), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second,
		WriteTimeout: 30 * time.Second,
	}
	stop := context.AfterFunc(ctx, func() { s.Close() })
	defer stop()

	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("serve metrics: %w", err)
	}

	return nil
}

// portOpener implements server.PortOpener.
type portOpener struct{ node *Node }

func (o portOpener) OpenPorts(ctx context.Context, id string) error {
	n := o.node
	if id != n.cfg.NodeID {
		peer, err := n.member.Peers.Client(id)
		if err != nil {
			return err
		}
		return peer.OpenPorts(ctx, id)
	}
	if err := n.deferral.End(n.checkDeferredPorts, n.openDeferredPorts); err != nil {
		return fmt.Errorf("%w: node %s cannot open its ports: %w", api.ErrBadRequest, id, err)
	}
	n.member.Views.Store.Poke() // the service addresses get their listeners
	return nil
}

// checkDeferredPorts requires the TLS port even without a certificate, because the node may open it at any time.
func (n *Node) checkDeferredPorts() error {
	if err := n.status.Ready(); err != nil {
		return err
	}
	for _, addr := range []string{n.cfg.ProxyAddr, n.cfg.Requests.TLSAddr} {
		if addr == tlsOff {
			continue
		}
		l, err := n.cfg.listenPublic(addr)
		if err != nil {
			return fmt.Errorf("%w; stop what uses it ('docker ps' or 'ss -ltnp' shows it)", err)
		}
		network.ReleasePort(l)
	}
	return nil
}

func (n *Node) openDeferredPorts() error {
	public, err := n.openPublicPorts()
	for _, l := range public {
		err = errors.Join(err, n.proxy.AddListener(n.ctx, l))
	}
	return err
}

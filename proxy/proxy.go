// Package proxy is the data plane of a node: it picks a container for each request
// by the replicated turn, claims it, sends the request and settles.
//
// It owns turns in hand (leases), the pool of upstreams, and the count of requests
// served. It promises that a request never waits for the leader except where its
// service asks for exact turns, that no claim lands on a row after a table without
// it has been set, and that a row answers a request at most once: it gets one
// again only on a new connection, where it ended an idle one without a word. It imports
// nothing of ours and knows nothing of Raft, Docker or gossip.
package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Proxy serves requests on one node.
type Proxy struct {
	cfg       Config
	grpcCfg     Config // cfg for calls of gRPC, which may be silent as long as answers
	limits    headerLimits // of a request's head
	source    Turns
	suspects  Suspects
	dialer    net.Dialer
	transport *http.Transport
	recentTransport    *http.Transport // on connections that are surely open
	h2cTransport     *http.Transport // for rows that speak HTTP/2
	metrics   *proxyMetrics
	clients   connRegistry
	pipes     pipePool
	requestBufs     sync.Pool     // *work
	copyBufs   sync.Pool     // *[copySize]byte
	unrouted  rowStats      // answers to requests that no service was found for
	requestCount      atomic.Uint64 // requests, for the access log's sample
	retryBudget    retryBudget        // of requests that are sent again
	accessLog    chan accessLogEntry    // that wait to be logged
	routing   atomic.Pointer[routingTable]
	shuttingDown    atomic.Bool             // Run is about to return
	tlsEndpoint    atomic.Pointer[tlsEndpoint] // where TLS is spoken; nil for nowhere
	newListeners      chan net.Listener       // for Run

	mu sync.Mutex // one SetTable at a time; guards what follows
	pool    map[rowKey]*upstream
	turns   map[string]*turnAllocator
	queues   map[string]*waitQueue
	seqs    map[string]*atomic.Uint64 // of commands of turns, for the life of the proxy
	stats   map[statsKey]*rowStats
	startRefiller   func(*turnAllocator) // starts keeping a service's turns, once Run is on
}

// New returns a proxy; Run starts it.
func New(cfg Config, source Turns, suspects Suspects) *Proxy {
	cfg = cfg.withDefaults()
	p := &Proxy{cfg: cfg, source: source, suspects: suspects, pool: map[rowKey]*upstream{}, turns: map[string]*turnAllocator{}, queues: map[string]*waitQueue{}, seqs: map[string]*atomic.Uint64{}, stats: map[statsKey]*rowStats{}, accessLog: make(chan accessLogEntry, accessLogBuffer), newListeners: make(chan net.Listener)}
	p.dialer = net.Dialer{Timeout: cfg.DialTimeout, KeepAlive: 15 * time.Second}
	p.transport = &http.Transport{
		DialContext:            p.connect,
		MaxIdleConnsPerHost:    maxIdlePerUpstream,
		IdleConnTimeout:        upstreamIdleTimeout,
		ExpectContinueTimeout:  continueTimeout,
		DisableCompression:     true, // what the client asked for is what the row is asked for
		MaxResponseHeaderBytes: maxHeaderBytes,
		ReadBufferSize:         16 << 10,
		WriteBufferSize:        16 << 10,
	}
	p.retryBudget.tokens.Store(minRetriesPerSecond * retryBurstSeconds)
	p.recentTransport = p.transport.Clone()
	p.recentTransport.IdleConnTimeout = safeIdleMillis * time.Millisecond
	p.grpcCfg = cfg
	p.grpcCfg.BodyTimeout, p.grpcCfg.MinBodyRate = cfg.QuietTimeout, 0
	p.h2cTransport = p.transport.Clone()
	p.h2cTransport.Protocols = new(http.Protocols)
	p.h2cTransport.Protocols.SetUnencryptedHTTP2(true)
	p.h2cTransport.HTTP2 = &http.HTTP2Config{SendPingTimeout: upstreamPingTimeout, PingTimeout: upstreamPingTimeout}
	p.limits = headerLimits{cfg.MaxHead, cfg.MaxFields, cfg.MaxTarget}
	p.requestBufs.New = func() any { return newRequestBuffers(&p.limits) }
	p.copyBufs.New = func() any { return new([copySize]byte) }
	p.metrics = newMetrics(p)
	p.clients.start, p.clients.wakeup = time.Now(), make(chan struct{}, 1)
	p.SetTable(Table{})
	if cfg.Registry != nil {
		cfg.Registry.MustRegister(p.metrics)
	}
	return p
}

// Run serves on every listener until ctx ends; then it accepts nothing more, lets
// what is in flight end within the drain timeout, or until Relieved says, reports what was
// served, and returns.
func (p *Proxy) Run(ctx context.Context, listeners ...net.Listener) error {
	// Requests in flight still take turns while they drain.
	refillCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var refillers sync.WaitGroup
	p.mu.Lock()
	p.startRefiller = func(t *turnAllocator) { refillers.Go(func() { t.runRefiller(refillCtx) }) }
	for _, t := range p.turns {
		p.startRefiller(t)
	}
	p.mu.Unlock()
	stopAccessLog := p.startAccessLog()
	err := p.serve(ctx, listeners)
	stopAccessLog()
	p.mu.Lock()
	p.startRefiller = func(*turnAllocator) {}
	p.mu.Unlock()
	stop()
	refillers.Wait()
	p.transport.CloseIdleConnections()
	p.recentTransport.CloseIdleConnections()
	p.h2cTransport.CloseIdleConnections()
	p.pipes.close()
	p.mu.Lock()
	for _, u := range p.pool {
		u.idle.close()
	}
	p.mu.Unlock()
	return err
}

// Also has Run serve on another listener. It waits for Run to have begun, and closes the listener
// where ctx ends before.
func (p *Proxy) Also(ctx context.Context, l net.Listener) error {
	select {
	case p.newListeners <- l:
		return nil
	case <-ctx.Done():
		return errors.Join(context.Cause(ctx), l.Close())
	}
}

// serve returns when every connection has been closed.
func (p *Proxy) serve(ctx context.Context, listeners []net.Listener) error {
	abortCtx, stop := context.WithCancelCause(context.WithoutCancel(ctx)) // ends what outlives the drain timeout
	defer stop(nil)
	g, ctx := errgroup.WithContext(ctx)
	server := p.newHTTPServer(abortCtx)
	http2Conns := newConnListener()
	g.Go(func() error { return wrapServeError(server.Serve(http2Conns)) })
	g.Go(func() error { p.clients.sweep(abortCtx, p); return nil })
	var own []net.Listener
	var accepting sync.WaitGroup
	startListener := func(l net.Listener) {
		serviceListener, forService := l.(Door)
		if forService {
			l = serviceListener.Listener
		}
		secure, tls := l.(*tlsListener)
		if tls {
			p.registerTLSListener(secure)
		} else if p.cfg.NetHTTP && !forService {
			g.Go(func() error { return wrapServeError(server.Serve(l)) })
			return
		}
		own = append(own, l)
		accepting.Add(1)
		g.Go(func() error { return p.acceptLoop(ctx, abortCtx, l, serviceListener.Service, http2Conns, accepting.Done) })
	}
	for _, l := range listeners {
		startListener(l)
	}
	for ctx.Err() == nil {
		select {
		case l := <-p.newListeners:
			startListener(l)
		case <-ctx.Done():
		}
	}
	takeover, takenOver := context.Cause(ctx).(Relieved)
	p.clients.takenOver.Store(takenOver)
	p.shuttingDown.Store(!takenOver) // new clients are to go to other nodes, or to the next process here
	for _, l := range own {
		interruptAccept(l)
	}
	accepting.Wait() // the others are served in any case
	drain, cancel := takeover.Until, context.CancelFunc(func() {})
	if !takenOver {
		drain, cancel = context.WithTimeout(context.WithoutCancel(ctx), p.cfg.DrainTimeout)
	}
	defer cancel()
	serverDone := make(chan struct{})
	go func() {
		defer close(serverDone)
		if server.Shutdown(drain) != nil {
			server.Close()
		}
	}()
	if !p.clients.drain(drain, &p.metrics.conns) {
		p.cfg.Logger.Warn("requests cut off at the end of the drain")
	}
	<-serverDone
	stop(errDraining)
	p.clients.abortAll()
	return g.Wait()
}

// upstreamPingTimeout is how long a row that speaks HTTP/2 may be silent until it is asked whether it is there,
// and how long it has to say so: the one connection to it is used for all requests.
const upstreamPingTimeout = 15 * time.Second

var errDraining = errors.New("the node shuts down")

// newHTTPServer is net/http's, for the connections that it serves.
func (p *Proxy) newHTTPServer(abortCtx context.Context) *http.Server {
	all := new(http.Protocols)
	all.SetHTTP1(true)
	all.SetHTTP2(true)
	all.SetUnencryptedHTTP2(true)
	return &http.Server{
		Protocols: all, ConnContext: withListenerService,
		Handler: http.HandlerFunc(p.ServeHTTP), ReadHeaderTimeout: p.cfg.HeadTimeout, IdleTimeout: p.cfg.IdleTimeout, MaxHeaderBytes: p.cfg.MaxHead,
		ErrorLog:    slog.NewLogLogger(p.cfg.Logger.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context { return abortCtx },
	}
}

func wrapServeError(err error) error {
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve requests: %w", err)
}

// Mode is the source of turns in force for a service.
type Mode struct {
	Service string
	Source  Source
	Since   time.Time // of local turns; zero otherwise
}

// Status returns the modes of all services.
func (p *Proxy) Status() []Mode {
	var out []Mode
	r := p.routing.Load()
	for _, s := range r.table.Services {
		m := Mode{Service: s.Name, Source: Source(s.Mode)}
		if since := r.services[s.Name].turns.localSince.Load(); since != 0 {
			m.Source, m.Since = Local, time.Unix(0, since)
		}
		out = append(out, m)
	}
	return out
}

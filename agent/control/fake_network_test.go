package control

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"orch/fsm"
)

// fakeNetwork holds the containers of a synctest bubble: real HTTP servers behind in-memory
// connections, so that waiting on them uses virtual time.
type fakeNetwork struct {
	mu          sync.Mutex
	containers  map[string]*fakeContainer
	cut         map[string]bool // addresses that the leader does not reach
	blackholed  map[string]bool // addresses that accept the leader's connections but never respond
	probes      map[string]int  // requests to health APIs, by address
	unknownHost string          // the containers respond with 404 for it
	// application, if set, responds for every container.
	application func(c *fakeContainer, w http.ResponseWriter, r *http.Request)
}

// Values of health.host that the containers treat specially.
const (
	unknownHost   = "typo.test"
	slowHost      = "slow.test"
	slowHostDelay = 200 * time.Millisecond
)

func newFakeNetwork() *fakeNetwork {
	return &fakeNetwork{containers: map[string]*fakeContainer{}, cut: map[string]bool{}, blackholed: map[string]bool{},
		probes: map[string]int{}, unknownHost: unknownHost}
}

func (n *fakeNetwork) locked(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

// dial connects the leader to a container.
func (n *fakeNetwork) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	n.mu.Lock()
	cut, blackholed := n.cut[addr], n.blackholed[addr]
	n.mu.Unlock()
	if blackholed {
		ours, _ := net.Pipe()
		return ours, nil
	}
	if cut {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.EHOSTUNREACH}
	}
	return n.dialLocal(ctx, network, addr)
}

// dialLocal connects the owning node to a container.
func (n *fakeNetwork) dialLocal(ctx context.Context, network, addr string) (net.Conn, error) {
	n.mu.Lock()
	c := n.containers[addr]
	n.mu.Unlock()
	if c == nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	}
	return c.connect(ctx)
}

// fakeContainer is one HTTP server.
type fakeContainer struct {
	n       *fakeNetwork
	addr    string
	conns   chan net.Conn
	server  *http.Server
	closed  chan struct{}
	done    chan struct{}
	started time.Time

	mu             sync.Mutex
	broken         bool // responds with 500
	paused         bool // does not respond
	hasDefaultPath bool // serves the default health path, as acts does
}

// start starts a container at addr, replacing any existing one.
func (n *fakeNetwork) start(addr string) *fakeContainer {
	n.stop(addr)
	c := &fakeContainer{n: n, addr: addr, conns: make(chan net.Conn), closed: make(chan struct{}), done: make(chan struct{})}
	c.started = time.Now()
	c.server = &http.Server{Handler: c}
	n.locked(func() { n.containers[addr] = c })
	go func() {
		defer close(c.done)
		_ = c.server.Serve(c)
	}()
	return c
}

// stop stops a container as SIGKILL would.
func (n *fakeNetwork) stop(addr string) {
	n.mu.Lock()
	c := n.containers[addr]
	delete(n.containers, addr)
	n.mu.Unlock()
	if c != nil {
		_ = c.server.Close()
		<-c.done
	}
}

func (n *fakeNetwork) stopAll() {
	n.mu.Lock()
	var all []string
	for a := range n.containers {
		all = append(all, a)
	}
	n.mu.Unlock()
	for _, a := range all {
		n.stop(a)
	}
}

func (n *fakeNetwork) container(addr string) *fakeContainer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.containers[addr]
}

func (n *fakeNetwork) probeCount(addr string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.probes[addr]
}

func (c *fakeContainer) connect(ctx context.Context) (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case c.conns <- theirs:
		return ours, nil
	case <-c.closed:
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Accept, Close and Addr implement net.Listener.
func (c *fakeContainer) Accept() (net.Conn, error) {
	select {
	case conn := <-c.conns:
		return conn, nil
	case <-c.closed:
		return nil, net.ErrClosed
	}
}

func (c *fakeContainer) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.closed:
	default:
		close(c.closed)
	}
	return nil
}

func (c *fakeContainer) Addr() net.Addr { return &net.TCPAddr{} }

func (c *fakeContainer) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *fakeContainer) setFaults(broken, paused bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken, c.paused = broken, paused
}

func (c *fakeContainer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.n.mu.Lock()
	c.n.probes[c.addr]++
	isUnknownHost := r.Host == c.n.unknownHost
	application := c.n.application
	c.n.mu.Unlock()
	if application != nil {
		application(c, w, r)
		return
	}
	if r.Host == slowHost {
		select {
		case <-r.Context().Done():
		case <-time.After(slowHostDelay):
		}
	}
	c.mu.Lock()
	broken, paused, hasDefaultPath := c.broken, c.paused, c.hasDefaultPath
	c.mu.Unlock()
	switch {
	case isUnknownHost:
		w.WriteHeader(http.StatusNotFound)
	case !broken && !paused && r.URL.Path == "/api/v1/_health":
		if !hasDefaultPath {
			w.WriteHeader(http.StatusNotFound)
		}
	case paused:
		select {
		case <-r.Context().Done():
		case <-c.closed:
		}
	case broken || r.URL.Path != "/health":
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// fakeRunner reconciles the containers of one node with its rows.
type fakeRunner struct {
	c    *fakeCluster
	node string
	// fails returns why a row cannot be started, or "" to start it.
	fails func(row fsm.Container) (reason string, portTaken bool)
	// broken are the images whose containers respond with 500.
	broken []string
	// startDelay is how long a start takes.
	startDelay time.Duration
}

// startRunners runs them until stop is called.
func (c *fakeCluster) startRunners(runners ...*fakeRunner) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for _, o := range runners {
		wg.Go(func() { o.run(ctx) })
	}
	return func() {
		cancel()
		wg.Wait()
		c.net.stopAll()
	}
}

func (c *fakeCluster) startDefaultRunners(nodes ...string) (stop func()) {
	var all []*fakeRunner
	for _, n := range nodes {
		all = append(all, &fakeRunner{c: c, node: n, startDelay: 50 * time.Millisecond})
	}
	return c.startRunners(all...)
}

func (w *fakeRunner) run(ctx context.Context) {
	changed, unsubscribe := w.c.store.Subscribe()
	defer unsubscribe()
	running := map[rowKey]string{} // addresses of the containers that it has started
	for {
		for _, row := range w.c.View().RowsOn(w.node) {
			w.reconcileRow(ctx, row, running)
		}
		w.removeOrphans(running)
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

func (w *fakeRunner) reconcileRow(ctx context.Context, row fsm.Container, running map[rowKey]string) {
	observe := func(p fsm.Phase, reason string, taken bool) {
		_, _ = w.c.Propose(ctx, fsm.Observe{Node: w.node, Service: row.Service, Number: row.Number,
			Generation: row.Generation, Phase: p, Reason: reason, PortTaken: taken})
	}
	k := rowKeyOf(row)
	switch {
	case row.Desired == fsm.Stopped:
		w.c.net.stop(rowAddr(row))
		delete(running, k)
		observe(fsm.Stopped, "", false)
		w.c.locked(func() { w.c.stopped[k] = time.Now() })
	case row.Observed == fsm.Pending && running[k] == "":
		w.c.net.stop(rowAddr(row))
		select {
		case <-ctx.Done():
			return
		case <-time.After(w.startDelay):
		}
		if w.fails != nil {
			if reason, taken := w.fails(row); reason != "" {
				observe(fsm.Stopped, reason, taken)
				return
			}
		}
		started := w.c.net.start(rowAddr(row))
		started.setFaults(slices.Contains(w.broken, row.Image), false)
		started.locked(func() { started.hasDefaultPath = row.Image == "photos" })
		running[k] = rowAddr(row)
		observe(fsm.Running, "", false)
	}
}

// removeOrphans stops the started containers that no longer have a row.
func (w *fakeRunner) removeOrphans(running map[rowKey]string) {
	v := w.c.View()
	for k, addr := range running {
		row, ok := v.Container(k.service, k.number)
		if ok && row.Node == w.node && row.Generation == k.generation {
			continue
		}
		if !ok || row.Node != w.node {
			w.c.net.stop(addr)
		}
		delete(running, k)
	}
}

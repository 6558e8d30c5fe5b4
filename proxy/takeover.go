package proxy

import "context"

// TakenOver is the cancellation cause for a shutdown that clients should not notice, because
// another process now serves the same ports. In-flight requests continue until Until is done.
type TakenOver struct {
	Until context.Context
	// UndeclaredUntil, if not nil, ends the connections between nodes to undeclared ports earlier.
	UndeclaredUntil context.Context
}

func (TakenOver) Error() string { return "another process has taken over" }

// AddServed adds requests that another process of this node served for a service, so that they are
// included in this proxy's reports.
func (p *Proxy) AddServed(service string, n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.turns[service]; t != nil {
		t.served.Add(n)
	}
}

// Follow is like SetTable, for a table from the process that has taken over. That table omits the
// TLS material because it contains private keys, so this proxy keeps its own.
func (p *Proxy) Follow(t Table) {
	if r := p.routing.Load(); r != nil {
		t.Names = r.table.Names
	}
	p.SetTable(t)
}

// relayContext returns the context that ends a connection between nodes.
func (p *Proxy) relayContext(to ContainerPort) context.Context {
	if s := p.routing.Load().services[to.Service]; s != nil && to.Port == s.Port {
		return p.relayCtx
	}
	return p.undeclaredCtx
}

// dialNode connects to a container of another node. The stream is closed when its relayContext is done.
func (p *Proxy) dialNode(ctx context.Context, node string, to ContainerPort) (Stream, error) {
	stream, err := p.cfg.Nodes.DialContainer(ctx, node, to)
	if err != nil {
		return nil, err
	}
	return &nodeStream{stream, context.AfterFunc(p.relayContext(to), func() { stream.Close() })}, nil
}

// nodeStream is a stream that a context closes, unless it is closed first.
type nodeStream struct {
	Stream
	stopWatching func() bool
}

func (s *nodeStream) Close() error {
	s.stopWatching()
	return s.Stream.Close()
}

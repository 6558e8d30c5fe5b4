package proxy

import "context"

// TakenOver is the cancellation cause for a shutdown that clients should not notice, because
// another process now serves the same ports. In-flight requests continue until Until is done.
type TakenOver struct{ Until context.Context }

func (TakenOver) Error() string { return "another process has taken over" }

// AddServed adds requests that another process of this node served for a service, so that they are
// included in this proxy's reports.
func (p *Proxy) AddServed(service string, n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.turns[service]; t != nil {
		t.AddServed(n)
	}
}

// Follow is like SetTable, for a table from the process that has taken over. That table omits the
// TLS material because it contains private keys, so this proxy keeps its own.
func (p *Proxy) Follow(t Table) {
	if r := p.routing.Load(); r != nil {
		t.TLS = r.table.TLS
	}
	p.SetTable(t)
}

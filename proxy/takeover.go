package proxy

import "context"

// Relieved is the cause of an end that no client is to feel: another process serves at the
// same ports. What is in flight here goes on until Until ends.
type Relieved struct{ Until context.Context }

func (Relieved) Error() string { return "another process has taken over" }

// AddServed counts requests of a service that another process of this node has served, so
// that they are reported with those served here.
func (p *Proxy) AddServed(service string, n uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if t := p.turns[service]; t != nil {
		t.served.Add(n)
	}
}

// Follow is SetTable, for a table of the process that has taken over. What that has for TLS it
// does not pass on: there are keys in it, and this one has its own.
func (p *Proxy) Follow(t Table) {
	if r := p.routing.Load(); r != nil {
		t.Names = r.table.Names
	}
	p.SetTable(t)
}

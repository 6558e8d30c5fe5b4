package proxy

import (
	"context"
	"net"
)

// Procs returns the GOMAXPROCS that the first release used on a machine with that many cores.
//
// Deprecated: Keep the runtime's default, as orchd does.
func Procs(cores int) int { return cores + 1 }

// Deprecated: Use [InheritedListener].
type Kept = InheritedListener

// Deprecated: Use [ServiceListener].
type Door = ServiceListener

// Deprecated: Use [Proxy.AddListener].
func (p *Proxy) Also(ctx context.Context, l net.Listener) error { return p.AddListener(ctx, l) }

// Deprecated: Use [TakenOver].
type Relieved = TakenOver

// Deprecated: Use [Proxy.TableIndex].
func (p *Proxy) Serving() uint64 { return p.TableIndex() }

// Deprecated: Use [NewTLSListener].
func Secure(l net.Listener, certFile string, keyFile string) (net.Listener, error) {
	return NewTLSListener(l, certFile, keyFile)
}

// Deprecated: Use [RedirectOff].
const RedirectNobody = RedirectOff

// Deprecated: Use [RedirectAuto].
const RedirectNames = RedirectAuto

// Deprecated: Use [RedirectAlways].
const RedirectAll = RedirectAlways

// Deprecated: Use [RedirectMode].
type Redirects = RedirectMode

// Deprecated: Use [TLSMaterial].
type Names = TLSMaterial

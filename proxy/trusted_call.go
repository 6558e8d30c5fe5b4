package proxy

import (
	"net/netip"
	"sync/atomic"
)

// trustedCall is a connection whose caller could set forwarding headers when it connected; see Config.TrustsCall.
// A kept connection loses that trust when the cluster changes, as when a project is isolated.
type trustedCall struct {
	proxy     *Proxy
	peer      netip.Addr
	service   string
	checkedAt atomic.Uint64 // the index of the table at the last check
	revoked   atomic.Bool
}

// newTrustedCall returns nil unless the caller is trusted.
func (p *Proxy) newTrustedCall(peer netip.Addr, service string) *trustedCall {
	index := p.TableIndex()
	if p.cfg.TrustsCall == nil || !p.cfg.TrustsCall(peer, service) {
		return nil
	}

	call := &trustedCall{proxy: p, peer: peer, service: service}
	call.checkedAt.Store(index)
	return call
}

// isTrustedCaller reports whether the peer's forwarding headers reach the service unchanged.
func (p *peerInfo) isTrustedCaller() bool {
	call := p.call
	if call == nil {
		return false
	}

	if index := call.proxy.TableIndex(); index != call.checkedAt.Load() && !call.revoked.Load() {
		if !call.proxy.cfg.TrustsCall(call.peer, call.service) {
			call.revoked.Store(true)
		}
		call.checkedAt.Store(index)
	}
	return !call.revoked.Load()
}

package proxy

import (
	"net/netip"
	"strings"
	"sync/atomic"

	"orch/proxy/http1"
)

// This file tells a container who its client is.

// peerInfo holds the client details that are the same for all requests on a connection.
type peerInfo struct {
	addr      netip.Addr
	ip        string
	forwarded string // for=…
	scheme    string
	// trustedProxies is Config.TrustedProxies if the peer is one of them, and otherwise nil.
	trustedProxies []netip.Prefix
	inside         bool         // it connected to a service discovery address
	call           *trustedCall // nil unless it was a trusted caller when it connected
}

func (p *Proxy) newPeerInfo(peer netip.Addr, secure bool) peerInfo {
	// A zone means nothing to a container. It stays for the trust check, where it matches no prefix,
	// because any link can have the same link-local address.
	addr := peer.WithZone("")
	info := peerInfo{addr: addr, ip: addr.String(), forwarded: forwardedFor(addr), scheme: "http"}

	if anyContains(p.cfg.TrustedProxies, peer) {
		info.trustedProxies = p.cfg.TrustedProxies
	}
	if secure {
		info.scheme = "https"
	}
	return info
}

func (p *peerInfo) isTrustedProxy() bool { return p.trustedProxies != nil }

// clientAddr returns the last address in the chain of proxies that is not a trusted one. Entries
// before it come from the client itself. The result is invalid if that entry is not an address.
func (p *peerInfo) clientAddr(h *http1.Header) netip.Addr {
	addr := p.addr
	if !p.isTrustedProxy() {
		return addr
	}

	for chain := h.Get("X-Forwarded-For"); chain != "" && anyContains(p.trustedProxies, addr); {
		comma := strings.LastIndexByte(chain, ',')
		addr, chain = parseForwardedAddr(strings.TrimSpace(chain[comma+1:])), chain[:max(comma, 0)]
	}
	return addr
}

func parseForwardedAddr(s string) netip.Addr {
	if strings.HasPrefix(s, "[") && strings.HasSuffix(s, "]") {
		s = s[1 : len(s)-1]
	}
	addr, err := netip.ParseAddr(s)
	if err != nil {
		withPort, _ := netip.ParseAddrPort(s) // some load balancers add the port
		addr = withPort.Addr()
	}
	return addr.Unmap()
}

// forwardedFor returns the for= parameter of Forwarded (RFC 7239). IPv6 addresses are quoted.
func forwardedFor(peer netip.Addr) string {
	switch {
	case !peer.IsValid():
		return "for=unknown"
	case peer.Is4():
		return "for=" + peer.String()
	}
	return `for="[` + peer.String() + `]"`
}

// appendForwarding appends all forwarding headers of the request to send upstream.
func (r *request) appendForwarding(b []byte, peer *peerInfo) []byte {
	if peer.isTrustedCaller() {
		// The caller may be the application's own proxy. Applications count hops, so this one adds none.
		if own := r.appendCallerForwarding(b); len(own) > len(b) {
			return own
		}
	}

	var sent sentForwarding
	if peer.isTrustedProxy() {
		b, sent = r.appendProxyForwarding(b)
	}

	b = r.appendForwardedFor(b, peer)
	if !sent.proto {
		b = http1.AppendField(b, "X-Forwarded-Proto", unsafeBytes(peer.scheme))
	}
	if !sent.host && len(r.Host) > 0 {
		b = http1.AppendField(b, "X-Forwarded-Host", r.Host)
	}

	// If a proxy names another host, the port in Host is only that of its own connection.
	if port := portOfHost(r.Host); len(port) > 0 && !sent.port && !sent.host {
		b = http1.AppendField(b, "X-Forwarded-Port", port)
	}
	if !sent.realIP {
		b = r.appendRealIP(b, peer)
	}

	return r.appendForwarded(b, peer)
}

// appendCallerForwarding appends the request's forwarding headers unchanged.
func (r *request) appendCallerForwarding(b []byte) []byte {
	for i := range r.Fields {
		if f := &r.Fields[i]; f.ID.IsForwarding() && !f.Drop {
			b = f.Append(b)
		}
	}
	return b
}

// sentForwarding says which headers a trusted proxy has sent, so that the node adds no second value.
type sentForwarding struct{ proto, host, port, realIP bool }

// appendProxyForwarding appends a trusted proxy's forwarding headers, except X-Forwarded-For.
func (r *request) appendProxyForwarding(b []byte) (_ []byte, sent sentForwarding) {
	for i := range r.Fields {
		f := &r.Fields[i]
		if !f.ID.IsForwarding() || f.ID == http1.FieldForwardedFor || f.Drop {
			continue
		}
		if (f.ID == http1.FieldForwardedProto && sent.proto) || (f.ID == http1.FieldForwardedHost && sent.host) {
			continue
		}

		b = f.Append(b)
		sent.proto = sent.proto || f.ID == http1.FieldForwardedProto
		sent.host = sent.host || f.ID == http1.FieldForwardedHost
		sent.port = sent.port || f.Is("X-Forwarded-Port")
		sent.realIP = sent.realIP || f.Is("X-Real-IP")
	}
	return b, sent
}

// appendForwardedFor appends X-Forwarded-For, which extends that of a trusted proxy.
func (r *request) appendForwardedFor(b []byte, peer *peerInfo) []byte {
	b = append(b, "X-Forwarded-For: "...)
	if peer.isTrustedProxy() {
		for i := range r.Fields {
			if f := &r.Fields[i]; f.ID == http1.FieldForwardedFor && !f.Drop && len(f.Value) > 0 {
				b = append(b, f.Value...)
				b = append(b, ", "...)
			}
		}
	}

	b = append(b, peer.ip...)
	return append(b, "\r\n"...)
}

// appendRealIP appends X-Real-IP, with the address that the access rules use.
func (r *request) appendRealIP(b []byte, peer *peerInfo) []byte {
	if !peer.isTrustedProxy() {
		return http1.AppendField(b, "X-Real-IP", unsafeBytes(peer.ip))
	}

	client := peer.clientAddr(&r.Header).WithZone("")
	if !client.IsValid() {
		return b
	}

	b = append(b, "X-Real-IP: "...)
	b = client.AppendTo(b)
	return append(b, "\r\n"...)
}

// appendForwarded appends this hop's Forwarded (RFC 7239).
func (r *request) appendForwarded(b []byte, peer *peerInfo) []byte {
	b = append(b, "Forwarded: "...)
	b = append(b, peer.forwarded...)

	if len(r.Host) > 0 {
		b = append(b, `;host="`...)
		b = append(b, r.Host...)
		b = append(b, '"')
	}

	b = append(b, ";proto="...)
	b = append(b, peer.scheme...)
	return append(b, "\r\n"...)
}

// portOfHost returns the port of a valid Host, which may have none.
func portOfHost(host []byte) []byte {
	i := len(host)
	for i > 0 && host[i-1] >= '0' && host[i-1] <= '9' {
		i--
	}
	if i == 0 || host[i-1] != ':' {
		return nil
	}
	return host[i:]
}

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

package proxy

import (
	"strings"

	"orch/proxy/http1"
)

// isEventStream reports whether contentType is that of server-sent events.
func isEventStream(contentType string) bool {
	mediaType, _, _ := strings.Cut(contentType, ";")
	return strings.EqualFold(strings.TrimSpace(mediaType), "text/event-stream")
}

// beginStream frees the request's slot, because its row has answered with an upgrade or an event
// stream, which may be idle for days. The row still has it in flight, so a drain waits for it.
func (rs *requestState) beginStream() error {
	open := &rs.service.balancer.streams
	if open.Add(1) > rs.proxy.cfg.halfOfConns() {
		open.Add(-1)
		return errTooManyStreams
	}

	rs.isStream = true
	rs.upstream.streams.Add(1) // before the release, so that inFlight never misses it
	rs.upstream.release()
	rs.service.queue.wakeFirst()
	return nil
}

func (rs *requestState) endStream(u *upstream) {
	rs.isStream = false
	rs.service.balancer.streams.Add(-1)
	u.streams.Add(-1)
}

// Streams returns how many of a service's requests in flight on this node are upgrades or event streams.
func (p *Proxy) Streams(service string) int {
	s := p.routing.Load().services[service]
	if s == nil {
		return 0
	}
	return int(s.balancer.streams.Load())
}

const webSocket = "websocket"

// upgradeAllowed reports whether a request without a body may ask the container to switch to
// protocol, which is the value of its Upgrade header. A list of protocols is never passed on.
func upgradeAllowed(method, protocol string) bool {
	if http1.EqualFold(protocol, webSocket) {
		return method == "GET" // RFC 6455, 4.1
	}
	name, version, versioned := strings.Cut(protocol, "/")
	if !http1.IsToken(name) || (versioned && !http1.IsToken(version)) {
		return false
	}
	return (method == "GET" || method == "POST") && !carriesHTTP(name)
}

// carriesHTTP reports whether a protocol is a transport for more HTTP requests. Those would reach
// the container without passing routes, limits and the block on internal paths.
func carriesHTTP(name string) bool {
	// Prefixes, because servers accept drafts and variants such as h2c-14 and HTTP-draft-04.
	for _, prefix := range [...]string{"h2", "h3", "http", "spdy", "tls", "ssl"} {
		if len(name) >= len(prefix) && http1.EqualFold(name[:len(prefix)], prefix) {
			return true
		}
	}
	return false
}

// appendUpgrade appends the headers that request or confirm a switch of protocols.
func appendUpgrade(b, protocol []byte) []byte {
	if http1.EqualFold(protocol, webSocket) {
		return append(b, "Connection: Upgrade\r\nUpgrade: websocket\r\n"...)
	}
	return http1.AppendField(append(b, "Connection: Upgrade\r\n"...), "Upgrade", protocol)
}

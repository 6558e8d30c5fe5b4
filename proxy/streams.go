package proxy

import "strings"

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

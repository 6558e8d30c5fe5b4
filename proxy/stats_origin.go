package proxy

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"orch/proxy/http1"
)

// originSampleInterval is the least time between two samples of a service.
const originSampleInterval = time.Second

// originSample is the scheme and Host of a recent request that a service has accepted. The leader's probes
// repeat them, because applications reject or report other names.
type originSample struct {
	responded atomic.Bool  // with any status
	next      atomic.Int64 // when the next sample is due, in registry milliseconds

	mu      sync.Mutex
	https   bool
	host    [maxHostLen + len(":65535")]byte
	hostLen int
}

// keepOrigin carries the sample over from the previous table, unless the service no longer speaks HTTP.
func (s *service) keepOrigin(previous *service) {
	if previous == nil || s.TCP {
		s.origin = &originSample{}
		return
	}
	s.origin = previous.origin
}

// sampleOrigin is called with the status of a container's response. A redirect or a static file does not show
// that a name is accepted, because a web server sends those without asking the application behind it.
func (rs *requestState) sampleOrigin(code int) {
	sample := rs.service.origin
	if !sample.responded.Load() {
		sample.responded.Store(true)
	}

	now := rs.proxy.clients.now.Load()
	if now < sample.next.Load() || code < http.StatusOK || code >= http.StatusMultipleChoices {
		return
	}
	if rs.host == "" || len(rs.host) > len(sample.host) || rs.isStaticFile() {
		return
	}
	sample.next.Store(now + originSampleInterval.Milliseconds())

	sample.mu.Lock()
	defer sample.mu.Unlock()

	sample.https = rs.isForwardedAsHTTPS()
	sample.hostLen = copy(sample.host[:], rs.host)
}

// isForwardedAsHTTPS reports whether the container was told that the client uses HTTPS.
func (rs *requestState) isForwardedAsHTTPS() bool {
	proto := rs.header.Get("X-Forwarded-Proto")
	if proto != "" && (rs.peer.isTrustedProxy() || rs.peer.isTrustedCaller()) {
		return http1.EqualFold(proto, "https")
	}
	return rs.peer.scheme == "https"
}

// Origins has an entry for each service that has responded to a request. It is the scheme and Host of a recent
// request that succeeded, such as "https://shop.example", or empty if none has. Any client can choose that Host.
func (p *Proxy) Origins() map[string]string {
	origins := map[string]string{}
	for name, s := range p.routing.Load().services {
		if s.origin.responded.Load() {
			origins[name] = s.origin.String()
		}
	}
	return origins
}

func (s *originSample) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.hostLen == 0 {
		return ""
	}
	if s.https {
		return "https://" + string(s.host[:s.hostLen])
	}
	return "http://" + string(s.host[:s.hostLen])
}

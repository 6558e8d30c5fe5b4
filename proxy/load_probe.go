package proxy

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"
)

// A load probe measures the queue inside a container. It is a request that waits there like any
// other, but does little work: the HTTP health check, or else a page that does not exist.

const (
	// loadProbePath has no leading dot, because nginx is often told to refuse such paths itself.
	loadProbePath = "/orch-load-probe"
	// maxProbeTime limits a probe. It is long, because an abandoned probe stays in the container's queue.
	maxProbeTime = 15 * time.Second
	// maxQueueDelay is how much longer than its baseline a probe may take.
	maxQueueDelay = 500 * time.Millisecond
	// maxVariation limits the further time that is allowed to a path which is slow even without a backlog.
	maxVariation = 1500 * time.Millisecond
	// hopelessProbeTime is the time from which a probe is slow whatever its baseline, if the row is losing
	// requests. A baseline is too high if its probe waited for a burst, or for the application to load.
	hopelessProbeTime = 6 * time.Second

	// The baseline rises after this many slow probes at minCapacity, which must span throttleCooldown.
	probesToRaiseBaseline = 3
)

// probeResult is the outcome of a load probe. Its status does not matter, because only the leader judges health.
type probeResult struct {
	took time.Duration
	// measured is set unless the connection failed, in which case took says nothing about the queue.
	measured bool
	// backlogFull is set if the row did not accept the connection in time.
	backlogFull bool
}

// probeLoad uses a new connection, because servers such as Puma serve their kept connections first.
func (p *Proxy) probeLoad(ctx context.Context, s *service, u *upstream) probeResult {
	ctx, cancel := context.WithTimeout(ctx, maxProbeTime)
	defer cancel()

	path, host := s.healthEndpoint(u)
	if path == "" {
		path, host = loadProbePath, s.firstHost()
	}

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+u.Addr+path, nil)
	if err != nil {
		return probeResult{}
	}
	req.Host = host

	transport := p.freshTransport
	if u.HTTP2 {
		transport = p.h2cTransport
	}

	began := time.Now()
	resp, err := transport.RoundTrip(req)
	took := time.Since(began)
	if err != nil {
		return probeResult{took: took, measured: ctx.Err() != nil, backlogFull: errors.Is(err, errDialTimeout)}
	}
	defer resp.Body.Close()

	// Servers log an error if the body is not read, but it may be a stream without an end.
	defer time.AfterFunc(throttleCheckInterval, cancel).Stop()
	io.Copy(io.Discard, io.LimitReader(resp.Body, maxHeaderBytes))

	return probeResult{took: took, measured: true}
}

// firstHost returns a host name that the service serves, or "". Applications reject or report other names.
func (s *service) firstHost() string {
	for _, route := range s.Routes {
		if host, _, _ := strings.Cut(route, "/"); host != "" {
			return strings.Replace(host, "*", "www", 1)
		}
	}
	return ""
}

func (s *service) hasHTTPCheck(u *upstream) bool {
	path, _ := s.healthEndpoint(u)
	return path != ""
}

// probeDeadline returns the time from which a probe is slow. A health check must also pass its own timeout.
func (s *service) probeDeadline(u *upstream) time.Duration {
	deadline := u.throttle.baseline.normal() + maxQueueDelay
	if s.hasHTTPCheck(u) {
		return min(deadline, s.HealthTimeout)
	}
	return deadline
}

// delayRatio returns how much of the allowed delay a probe has used that was not slow.
func (s *service) delayRatio(u *upstream, took time.Duration) float64 {
	deadline := s.probeDeadline(u)
	from := max(u.throttle.baseline.get(), deadline-maxQueueDelay)
	return float64(max(took-from, 0)) / float64(max(deadline-from, 1))
}

// probeBaseline is how long a row's probe takes without a backlog.
type probeBaseline struct {
	fastest time.Duration // 0 until a probe has been measured
	// fastestEver is never raised, because a raised baseline may include a queue.
	fastestEver time.Duration

	// These describe the current run of probes that were slow even at minCapacity.
	slowProbes  int
	slowSince   time.Time
	slowFastest time.Duration
}

// get returns the baseline. Until there is one, no probe exceeds it.
func (b *probeBaseline) get() time.Duration { return cmp.Or(b.fastest, maxProbeTime) }

// normal returns how long a probe may take without having queued. The time of a slow path varies, so
// together with maxQueueDelay it may take three times its baseline.
func (b *probeBaseline) normal() time.Duration {
	variation := max(2*b.fastestEver-maxQueueDelay, 0)
	return b.get() + min(variation, maxVariation)
}

// record notes the time of a probe.
func (b *probeBaseline) record(took time.Duration) {
	b.fastest = min(b.get(), max(took, time.Nanosecond))
	b.fastestEver = min(cmp.Or(b.fastestEver, maxProbeTime), b.fastest)
	b.slowProbes = 0
}

// recordSlowAtMinimum is record for a probe that throttling could not speed up. If that lasts, the
// path itself has become slower, and a row that can take more must not stay throttled.
func (b *probeBaseline) recordSlowAtMinimum(took time.Duration) {
	if b.slowProbes == 0 {
		b.slowSince = time.Now()
		b.slowFastest = took
	}
	b.slowProbes++
	b.slowFastest = min(b.slowFastest, took)

	if b.slowProbes >= probesToRaiseBaseline && time.Since(b.slowSince) >= throttleCooldown {
		b.fastest = b.slowFastest
		b.slowProbes = 0
	}
}

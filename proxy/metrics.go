package proxy

import (
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"orch/proxy/turns"
)

// proxyMetrics is the proxy's prometheus.Collector. Values are read at collection time.
type proxyMetrics struct {
	proxy *Proxy

	retries     atomic.Uint64
	ejections   atomic.Uint64
	limitHits   [numLimits]atomic.Uint64
	conns       atomic.Int64
	accepted    atomic.Uint64
	droppedLogs atomic.Uint64

	requests, seconds, turns, lease, inFlight, waiting                          *prometheus.Desc
	retried, ejectedDesc, limitHitsDesc, open, acceptedDesc, limitDesc, dropped *prometheus.Desc
	passedOver, skipped                                                         *prometheus.Desc
}

func newMetrics(p *Proxy) *proxyMetrics {
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("orch_proxy_"+name, help, labels, nil)
	}

	return &proxyMetrics{
		proxy:    p,
		requests: d("requests_total", "Total requests by service, container number (0 if the proxy responded) and status code (499 if the client disconnected first).", "service", "number", "code"),
		seconds:  d("request_seconds", "Time from receiving a request header to the end of the response.", "service"),
		turns:    d("turns_total", "Total turns used, by source: leased, exact or local.", "service", "source"),
		lease:    d("lease_size", "Number of turns in the most recent lease.", "service"),
		inFlight: d("in_flight", "Number of in-flight requests per container.", "service", "number", "generation"),
		waiting:  d("waiting", "Number of requests waiting for a container to start or to have spare capacity.", "service"),
		passedOver: d("passed_over_total",
			"Total requests that passed over the container whose turn it was, by reason: busy or failing.",
			"service", "reason"),
		skipped:       d("skipped", "Number of failing or unreachable containers that this node skips.", "service"),
		retried:       d("retries_total", "Total request retries, on another container or on a new connection to the same one."),
		ejectedDesc:   d("ejections_total", "Total times this node temporarily ejected a container after a failure."),
		limitHitsDesc: d("limits_total", "Total requests and connections rejected, by the limit they hit.", "limit"),
		open:          d("connections", "Number of open client connections."),
		acceptedDesc:  d("connections_total", "Total client connections accepted."),
		limitDesc:     d("limit", "Configured limits, in bytes, seconds or as a count.", "limit"),
		dropped:       d("access_log_dropped_total", "Total access log lines dropped because the writer was too slow."),
	}
}

// Describe implements prometheus.Collector.
func (m *proxyMetrics) Describe(c chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		m.requests, m.seconds, m.turns, m.lease, m.inFlight, m.waiting, m.retried, m.ejectedDesc,
		m.limitHitsDesc, m.open, m.acceptedDesc, m.limitDesc, m.dropped, m.passedOver, m.skipped,
	} {
		c <- d
	}
}

// Collect implements prometheus.Collector.
func (m *proxyMetrics) Collect(c chan<- prometheus.Metric) {
	count := func(d *prometheus.Desc, v uint64, labels ...string) {
		c <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		c <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}

	p := m.proxy
	p.mu.Lock()
	times := map[string]*[timeBuckets]uint64{}
	nanos := map[string]uint64{}
	for k, s := range p.stats {
		if times[k.service] == nil {
			times[k.service] = &[timeBuckets]uint64{}
		}

		for i := range s.codes {
			if n := s.codes[i].Load(); n > 0 {
				count(m.requests, n, k.service, strconv.Itoa(k.number), strconv.Itoa(i+100))
			}
		}

		for i := range s.times {
			times[k.service][i] += s.times[i].Load()
		}
		nanos[k.service] += s.nanos.Load()
	}

	for i := range p.unrouted.codes {
		if n := p.unrouted.codes[i].Load(); n > 0 {
			count(m.requests, n, "", "0", strconv.Itoa(i+100))
		}
	}

	for name, t := range p.turns {
		for _, s := range []turns.Source{turns.Leased, turns.Exact, turns.Local} {
			count(m.turns, t.Spent(s), name, string(s))
		}
		gauge(m.lease, float64(t.LeaseSize()), name)
	}

	for name, s := range p.routing.Load().services {
		gauge(m.waiting, float64(s.queue.waiting.Load()+s.queue.planned.Load()), name)
		skipped := s.countRows(func(u *upstream) bool { return u.isSkipped() || u.isUnreachable() })
		gauge(m.skipped, float64(skipped), name)
		count(m.passedOver, s.balancer.passedBusy.Load(), name, "busy")
		count(m.passedOver, s.balancer.passedFailing.Load(), name, "failing")
	}
	p.mu.Unlock()

	for _, l := range p.InFlight() {
		gauge(m.inFlight, float64(l.InFlight), l.Service, strconv.Itoa(l.Number), strconv.FormatUint(l.Generation, 10))
	}

	for name, b := range times {
		buckets := map[float64]uint64{}
		sum := uint64(0)
		for i, n := range b {
			sum += n
			if i < timeBuckets-1 {
				buckets[time.Duration(1<<(i+firstBucket)).Seconds()] = sum
			}
		}
		c <- prometheus.MustNewConstHistogram(m.seconds, sum, time.Duration(nanos[name]).Seconds(), buckets, name)
	}

	count(m.retried, m.retries.Load())
	count(m.ejectedDesc, m.ejections.Load())
	for i := noLimit + 1; i < numLimits; i++ {
		count(m.limitHitsDesc, m.limitHits[i].Load(), limitNames[i])
	}

	for name, v := range m.proxy.cfg.limitValues() {
		gauge(m.limitDesc, v, name)
	}

	gauge(m.open, float64(m.conns.Load()))
	count(m.acceptedDesc, m.accepted.Load())
	count(m.dropped, m.droppedLogs.Load())
}

// limitKind identifies a limit that a request or connection can hit.
type limitKind uint8

const (
	noLimit limitKind = iota
	limitConns
	limitInFlight
	limitQueue
	limitHold
	limitHeaderSize
	limitFields
	limitTarget
	limitBody
	limitHeaderTime
	limitBodyTime
	limitIdle
	limitResponseTime
	limitQuietTime
	limitClientGone
	limitDial
	limitRetry
	limitAllow
	limitAuth
	limitHashing
	limitRate
	limitEncoders
	limitPlannedHold
	limitStreams
	limitDeny
	limitBuffer
	numLimits
)

var limitNames = [numLimits]string{
	"", "connections", "in_flight", "queue", "hold", "head", "fields", "target", "body", "head_time", "body_time",
	"idle_time", "answer_time", "quiet_time", "gone_time", "dial_time", "retries", "allow", "basic_auth",
	"password_queue", "rate_limit", "compress", "planned_hold", "streams", "deny", "buffer",
}

// countLimit records that a limit was hit.
func (m *proxyMetrics) countLimit(l limitKind) {
	if l != noLimit {
		m.limitHits[l].Add(1)
	}
}

// limitValues returns the configured limits by metric label.
func (c *Config) limitValues() map[string]float64 {
	return map[string]float64{
		"connections": float64(c.MaxConns), "in_flight": float64(c.MaxInFlight), "queue": float64(c.MaxQueue),
		"head": float64(c.MaxHeaderBytes), "fields": float64(c.MaxHeaderFields), "target": float64(c.MaxTarget), "body_rate": float64(c.MinBodyRate),
		"head_time": c.HeaderTimeout.Seconds(), "body_time": c.BodyTimeout.Seconds(), "idle_time": c.IdleTimeout.Seconds(),
		"quiet_time": c.ResponseIdleTimeout.Seconds(), "gone_time": c.HalfCloseTimeout.Seconds(), "body_rate_after": c.MinBodyAfter.Seconds(), "dial_time": c.DialTimeout.Seconds(), "hold": c.Hold.Seconds(), "drain_time": c.DrainTimeout.Seconds(),
		"planned_hold": c.PlannedHold.Seconds(), "streams": float64(c.halfOfConns()),
	}
}

package acts

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// metrics are the Prometheus metrics of one process.
type metrics struct {
	registry *prometheus.Registry
	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
	inFlight prometheus.Gauge
	// thumbnails counts attempts, including those that produced no thumbnail.
	thumbnails prometheus.Counter

	writeTimeout time.Duration
}

func newMetrics() *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "acts",
			Name:      "requests_total",
			Help:      "Requests by method, route and status code. 499 means that the client disconnected or read too slowly, 599 that the server aborted the response.",
		}, []string{"method", "route", "code"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "acts",
			Name:      "request_duration_seconds",
			Help:      "Time until the response is complete, by route.",
			Buckets:   prometheus.ExponentialBuckets(0.0005, 2, 16),
		}, []string{"route"}),
		writeTimeout: slowClientTimeout,
		inFlight: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: "acts",
			Name:      "requests_in_flight",
			Help:      "Requests currently being served.",
		}),
		thumbnails: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "acts",
			Name:      "thumbnails_total",
			Help:      "Photos processed for a thumbnail, including those that produced none.",
		}),
	}

	m.registry.MustRegister(m.requests, m.duration, m.inFlight, m.thumbnails, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// instrument runs f and records the metrics for the request. Unknown methods are labelled "other",
// so that clients cannot create unlimited series.
func (m *metrics) instrument(route string, w http.ResponseWriter, r *http.Request, f func(*statusWriter)) {
	method := r.Method
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodDelete, http.MethodOptions, http.MethodPut, http.MethodPatch:
	default:
		method = "other"
	}

	begin, sw := time.Now(), &statusWriter{ResponseWriter: w, status: http.StatusOK, writeTimeout: m.writeTimeout}
	sw.extendDeadline()
	m.inFlight.Inc()
	defer func() {
		e := recover()
		m.inFlight.Dec()
		m.requests.WithLabelValues(method, route, strconv.Itoa(sw.metricCode(e != nil, r))).Inc()
		m.duration.WithLabelValues(route).Observe(time.Since(begin).Seconds())
		if e != nil { // the server closes the connection
			panic(e)
		}
	}()

	f(sw)
}

const (
	// codeClientClosed is recorded if the client disconnected or read too slowly, as in nginx.
	codeClientClosed = 499
	// codeAborted is recorded if the server aborted a response after it had started. It counts as a
	// 5xx, whatever status was sent.
	codeAborted = 599
)

// metricCode returns the status code to record. aborted is set if the handler panicked.
func (w *statusWriter) metricCode(aborted bool, r *http.Request) int {
	switch {
	case w.writeFailed, (aborted || w.status >= 500) && r.Context().Err() != nil: // the client never sees that 500
		return codeClientClosed
	case aborted:
		return codeAborted
	}
	return w.status
}

const (
	// slowClientTimeout is how long a client may take to accept one write of at most 32 KiB.
	slowClientTimeout = time.Minute
	// deadlineRefreshInterval is the age at which a write renews the write deadline.
	deadlineRefreshInterval = time.Second
)

// statusWriter records the response status, and disconnects clients that stop reading.
type statusWriter struct {
	http.ResponseWriter
	status       int
	started      bool // the status can no longer be changed
	writeFailed  bool // the client has disconnected or is too slow
	writeTimeout time.Duration
	extendedAt   time.Time
}

// responseStarted reports whether part of the response has been written. After that, a failure can
// only abort it.
func responseStarted(w http.ResponseWriter) bool {
	x, ok := w.(*statusWriter)
	return ok && x.started
}

// responseWriteFailed reports whether the client has stopped accepting the response.
func responseWriteFailed(w http.ResponseWriter) bool {
	x, ok := w.(*statusWriter)
	return ok && x.writeFailed
}

// extendDeadline gives the client time to accept the next write.
func (w *statusWriter) extendDeadline() {
	if now := time.Now(); now.Sub(w.extendedAt) > min(deadlineRefreshInterval, w.writeTimeout/2) {
		w.extendedAt = now
		http.NewResponseController(w.ResponseWriter).SetWriteDeadline(now.Add(w.writeTimeout)) // not supported by httptest.ResponseRecorder
	}
}

func (w *statusWriter) Write(b []byte) (int, error) {
	w.extendDeadline()
	w.started = true
	n, err := w.ResponseWriter.Write(b)
	w.writeFailed = w.writeFailed || err != nil
	return n, err
}

func (w *statusWriter) WriteHeader(status int) {
	w.extendDeadline()
	w.status, w.started = status, true
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (m *metrics) serve(ctx context.Context, l net.Listener) error {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{}))
	s := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second, WriteTimeout: 10 * time.Second}
	stop := context.AfterFunc(ctx, func() { s.Close() })
	defer stop()
	if err := s.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

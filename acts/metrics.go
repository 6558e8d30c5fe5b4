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

// metrics of one process, for Prometheus.
type metrics struct {
	registry *prometheus.Registry
	requests *prometheus.CounterVec
	duration *prometheus.HistogramVec
	inFlight prometheus.Gauge
	// thumbnails counts the work that they are, also where it came to nothing.
	thumbnails prometheus.Counter

	writeTimeout time.Duration
}

func newMetrics() *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "acts", Name: "requests_total", Help: "Requests by method, route and code; 499 where the client left or read too slowly, 599 where the answer broke off here."}, []string{"method", "route", "code"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "acts", Name: "request_duration_seconds", Help: "Time to the end of the answer, by route.", Buckets: prometheus.ExponentialBuckets(0.0005, 2, 16),
		}, []string{"route"}),
		writeTimeout: slowClientTimeout,
		inFlight:     prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "acts", Name: "requests_in_flight", Help: "Requests being answered."}),
		thumbnails:   prometheus.NewCounter(prometheus.CounterOpts{Namespace: "acts", Name: "thumbnails_total", Help: "Photos read and worked through for a thumbnail, those that gave none too."}),
	}
	m.registry.MustRegister(m.requests, m.duration, m.inFlight, m.thumbnails, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// instrument counts one request of a route; a method that HTTP does not know is "other",
// so that nobody can make series without end.
func (m *metrics) instrument(route string, w http.ResponseWriter, r *http.Request, f func(*statusWriter)) {
	method := r.Method
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodDelete, http.MethodOptions, http.MethodPut, http.MethodPatch:
	default:
		method = "other"
	}
	begin, x := time.Now(), &statusWriter{ResponseWriter: w, status: http.StatusOK, writeTimeout: m.writeTimeout}
	x.extendDeadline()
	m.inFlight.Inc()
	defer func() {
		e := recover()
		m.inFlight.Dec()
		m.requests.WithLabelValues(method, route, strconv.Itoa(x.metricCode(e != nil, r))).Inc()
		m.duration.WithLabelValues(route).Observe(time.Since(begin).Seconds())
		if e != nil { // the server ends the connection
			panic(e)
		}
	}()
	f(x)
}

const (
	// codeClientClosed is counted where a client left or read too slowly, as nginx does.
	codeClientClosed = 499
	// codeAborted is counted where an answer had begun and broke off by a fault of ours:
	// it counts among those of 5xx, whatever its status line said.
	codeAborted = 599
)

// metricCode is what a request is counted under; cut: its handler gave it up.
func (w *statusWriter) metricCode(aborted bool, r *http.Request) int {
	switch {
	case w.writeFailed, (aborted || w.status >= 500) && r.Context().Err() != nil: // nobody reads that 500
		return codeClientClosed
	case aborted:
		return codeAborted
	}
	return w.status
}

const (
	// slowClientTimeout is how long a client may take for what is written at once, 32 KiB
	// at most.
	slowClientTimeout = time.Minute
	// deadlineRefreshInterval is how old a deadline may be that a write goes on with.
	deadlineRefreshInterval = time.Second
)

// statusWriter remembers the status, and cuts off who does not read.
type statusWriter struct {
	http.ResponseWriter
	status       int
	started      bool // the answer: its status can not be another one any more
	writeFailed  bool // a part of it did not go out: the client is gone, or too slow
	writeTimeout time.Duration
	extended     time.Time
}

// responseStarted says whether some of an answer is out; what fails later can only break it off.
func responseStarted(w http.ResponseWriter) bool {
	x, ok := w.(*statusWriter)
	return ok && x.started
}

// responseWriteFailed says whether its client does not take it any more.
func responseWriteFailed(w http.ResponseWriter) bool {
	x, ok := w.(*statusWriter)
	return ok && x.writeFailed
}

// extendDeadline gives the client time for the next write.
func (w *statusWriter) extendDeadline() {
	if now := time.Now(); now.Sub(w.extended) > min(deadlineRefreshInterval, w.writeTimeout/2) {
		w.extended = now
		http.NewResponseController(w.ResponseWriter).SetWriteDeadline(now.Add(w.writeTimeout)) // a recorder in a test has none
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

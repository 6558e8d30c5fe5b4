package control

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"orch/agent/control/health"
	"orch/agent/control/probe"
	"orch/fsm"
	"orch/fsm/appspec"
)

// A side probe finds out something about a container that its health check does not show. It runs in the
// background, so that it delays no health check. It is sent only at a container's start or while its checks fail,
// because applications log it.

const (
	sideProbeInterval = 5 * time.Second
	servingInterval   = 30 * time.Second // for a container that was seen to serve
)

// sideProbe holds the latest result of one kind of side probe of a row. Assigning the zero value forgets it.
type sideProbe[T any] struct {
	next time.Time
	// shared is all that a running probe writes to.
	shared *sideProbeResult
}

type sideProbeResult struct {
	busy  atomic.Bool
	value atomic.Value
}

// latest returns the zero value until there is a result.
func (p *sideProbe[T]) latest() (result T) {
	if p.shared != nil {
		result, _ = p.shared.value.Load().(T)
	}
	return result
}

// startIfDue runs probe, unless the last run has not ended or began less than its interval ago.
func (p *sideProbe[T]) startIfDue(tasks *sync.WaitGroup, now time.Time, interval time.Duration, probe func() T) {
	if p.shared == nil {
		p.shared = &sideProbeResult{}
	}

	shared := p.shared
	if now.Before(p.next) || !shared.busy.CompareAndSwap(false, true) {
		return
	}

	p.next = now.Add(interval)
	tasks.Go(func() {
		defer shared.busy.Store(false)
		shared.value.Store(probe())
	})
}

func (h *healthChecker) startSideProbes(ctx context.Context, v *fsm.State, now time.Time) {
	for _, w := range h.watches {
		if w.history.Verdict == health.Unknown || w.nodeDown {
			continue
		}

		h.startStuckProbe(ctx, v, w, now)
		if w.history.Passes() {
			w.serving = sideProbe[health.Serving]{}
			h.startReachProbe(ctx, v, w, now)
			continue
		}

		h.startServingProbe(ctx, v, w, now)
		h.startLoopbackProbe(ctx, v, w, now)
	}
}

func (h *healthChecker) startServingProbe(ctx context.Context, v *fsm.State, w *rowWatch, now time.Time) {
	row := w.row
	sv, _ := v.Service(row.Service)
	startsNormally := !w.history.WasHealthy && !health.HasFailingRow(v, sv)
	if startsNormally || !health.MayFailOpen(v, sv, row) || w.rateLimit.isExceeded {
		return
	}

	interval := sideProbeInterval
	if w.serving.latest() == health.ServesSomething {
		interval = servingInterval
	}

	w.serving.startIfDue(&h.tasks, now, interval, func() health.Serving {
		return h.prober.Serving(ctx, h.pageTarget(ctx, v, row))
	})
}

func (h *healthChecker) pageTarget(ctx context.Context, v *fsm.State, row fsm.Container) probe.PageTarget {
	sv, _ := v.Service(row.Service)
	s := sv.SpecOf(row)
	seen := h.visitsOf(ctx, v, sv.Name)

	host := cmp.Or(statedHost(s), seen.host)
	isGuess := host == ""
	if isGuess && len(s.Hosts) > 0 {
		host = strings.Replace(s.Hosts[0], "*", "www", 1)
	}

	return probe.PageTarget{
		Addr: h.cfg.DialAddr(v, row), Protocol: s.Protocol, Host: host, MayClose: isGuess,
		HTTPS: seen.https || hasCertificate(v, host),
	}
}

// statedHost returns a name that a spec says its containers accept, or "".
func statedHost(s appspec.Spec) string {
	if s.Health.Host != "" {
		return s.Health.Host
	}

	for _, host := range s.Hosts {
		_, isRedirected := s.Redirect[host] // by the proxy, so the application never sees that name
		if !isRedirected && !strings.HasPrefix(host, "*") {
			return host
		}
	}
	return ""
}

func hasCertificate(v *fsm.State, host string) bool {
	name, _, _ := strings.Cut(appspec.NormalHost(host), ":")
	return slices.ContainsFunc(v.Certificates, func(c fsm.Certificate) bool {
		return len(c.Pair.Chain) > 0 && c.Covers(name)
	})
}

// The proxies know whether a service responds to its visitors, and under which name. The leader asks them when
// it needs that, and stores no name.

// freshVisits is the age up to which the nodes' reports are used for a probe.
const freshVisits = time.Second

// visits is what the proxies have seen of a service.
type visits struct {
	responded bool // to any request, with any status
	// host and https are those of a request that succeeded. A stranger may have chosen host, so no reason may quote it.
	host  string
	https bool
}

// originCache lets the probes of all rows share one round of reports.
type originCache struct {
	mu      sync.Mutex
	at      time.Time
	reports map[string]Report
}

// visitsOf queries the nodes, unless their reports are fresh.
func (h *healthChecker) visitsOf(ctx context.Context, v *fsm.State, service string) visits {
	cache := &h.origins
	cache.mu.Lock()
	defer cache.mu.Unlock()

	if time.Since(cache.at) >= freshVisits {
		cache.reports = h.collectReports(ctx, v)
		cache.at = time.Now()
	}
	return mergeVisits(cache.reports, service)
}

// mergeVisits prefers HTTPS if the nodes report different origins.
func mergeVisits(reports map[string]Report, service string) (seen visits) {
	best := ""
	for _, r := range reports {
		origin, responded := r.Origins[service]
		if responded {
			seen.responded = true
		}

		scheme, host, _ := strings.Cut(origin, "://")
		if origin > best && isValidHostHeader(host) {
			best = origin
			seen.host, seen.https = host, scheme == "https"
		}
	}
	return seen
}

// isValidHostHeader reports whether host is a DNS name or an IP address, with an optional port.
func isValidHostHeader(host string) bool {
	parsed, err := url.Parse("//" + host)
	if err != nil || parsed.Host != host {
		return false
	}

	name := parsed.Hostname()
	if _, err := netip.ParseAddr(name); err == nil {
		return true
	}
	return appspec.ValidHost(name) && !strings.HasPrefix(name, "*")
}

// The health check of an overloaded container waits behind its requests, and times out like that of a hung
// container. Only the overloaded container goes on serving requests, so the leader asks the proxies.

// successPoller fetches the nodes' reports in the background, so that a slow node delays no health check.
type successPoller struct {
	busy   atomic.Bool
	latest atomic.Pointer[polledReports]
}

type polledReports struct {
	askedAt int64 // cluster time, ms
	byNode  map[string]Report
}

// lastSuccess returns when (ms) a row last served a request of any node, or 0.
func (p *successPoller) lastSuccess(row fsm.Container) (last int64) {
	reports := p.latest.Load()
	if reports == nil {
		return last
	}

	for _, r := range reports.byNode {
		if age, served := r.SinceSuccess[row.Service][row.Number]; served {
			last = max(last, reports.askedAt-age.Milliseconds())
		}
	}
	return last
}

// pollSuccesses starts a poll if the checks of some row are timing out.
func (h *healthChecker) pollSuccesses(ctx context.Context, v *fsm.State) {
	if !h.hasTimeouts() {
		h.successes.latest.Store(nil)
		return
	}
	if !h.successes.busy.CompareAndSwap(false, true) {
		return
	}

	now := h.cfg.Now()
	h.tasks.Go(func() {
		defer h.successes.busy.Store(false)
		h.successes.latest.Store(&polledReports{now, h.collectReports(ctx, v)})
	})
}

func (h *healthChecker) hasTimeouts() bool {
	for _, w := range h.watches {
		if w.history.FirstTimeout != 0 {
			return true
		}
	}
	return false
}

// startStuckProbe finds out whether an HTTP check that times out would pass if it had more time. If it would not,
// while the home page responds at once, it waits for something else than a worker, such as a frozen database.
func (h *healthChecker) startStuckProbe(ctx context.Context, v *fsm.State, w *rowWatch, now time.Time) {
	if w.history.FirstTimeout == 0 || w.lastServed < w.history.FirstTimeout {
		return
	}

	sv, _ := v.Service(w.row.Service)
	row := w.row
	s, addr := sv.SpecOf(row), h.cfg.DialAddr(v, row)
	if s.HealthType() != appspec.HealthHTTP || checksOnOwner(s) || !health.MayFailOpen(v, sv, row) {
		return
	}

	w.stuck.startIfDue(&h.tasks, now, health.SuccessWindow, func() bool {
		err := ignoreMissingDefaultPath(h.prober.Check(ctx, addr, s, health.SuccessWindow))
		if err == nil || isRateLimited(err) {
			return false
		}

		// A missing page would not do, because nginx answers that itself while its backend is overloaded.
		status, err := h.prober.Page(ctx, h.pageTarget(ctx, v, row), "/", probe.ServingTimeout)
		return err == nil && status < 500 && status != probe.StatusClosed
	})
}

// Many servers listen on 127.0.0.1 by default, where nothing outside their container can reach them.

// loopbackCheck fails if a container listens only on its loopback address.
const loopbackCheck Check = "loopback"

const (
	// loopbackProbeAfter spares the containers that start quickly.
	loopbackProbeAfter = 3 * time.Second
	// loopbackLimit is the age at which such a container fails an update. Until then it may be a temporary
	// server, as databases run to set themselves up.
	loopbackLimit = time.Minute
)

func loopbackReason(s appspec.Spec) string {
	return fmt.Sprintf("it listens on port %d only at localhost (127.0.0.1), where no request arrives; "+
		"make it listen on 0.0.0.0", s.ContainerPort)
}

func (c *Control) checkLoopback(ctx context.Context, row fsm.Container, s appspec.Spec) error {
	if row.Node != c.cfg.Node {
		return c.cfg.CheckFrom(ctx, row, loopbackCheck)
	}
	if c.cfg.ListensOnLoopback == nil || !c.cfg.ListensOnLoopback(ctx, row, s.ContainerPort) {
		return nil
	}
	return &probe.Unhealthy{Reason: loopbackReason(s), Code: fsm.CauseLoopback}
}

// startLoopbackProbe asks the node of a starting container that does not answer where it listens.
func (h *healthChecker) startLoopbackProbe(ctx context.Context, v *fsm.State, w *rowWatch, now time.Time) {
	row := w.row
	neverResponded := !w.history.WasHealthy && !w.history.Responded()
	isDue := neverResponded && h.cfg.Now()-row.Since >= loopbackProbeAfter.Milliseconds()
	if !isDue || h.cfg.ListensOnLoopback == nil || v.AtLevel() < fsm.ResilienceLevel {
		w.loopback = sideProbe[bool]{}
		return
	}

	w.loopback.startIfDue(&h.tasks, now, sideProbeInterval, func() bool {
		ctx, cancel := context.WithTimeout(ctx, sideProbeInterval)
		defer cancel()

		sv, _ := v.Service(row.Service)
		failed, _ := isCheckFailure(h.checkLoopback(ctx, row, sv.SpecOf(row)))
		return failed
	})
}

// staysOnLoopback reports whether waiting for a new web container to become reachable is in vain.
func staysOnLoopback(sv fsm.Service, row fsm.Container, now int64) bool {
	isOld := now-row.Since >= loopbackLimit.Milliseconds()
	return row.Code == fsm.CauseLoopback && isOld && sv.SpecOf(row).Protocol != appspec.TCP
}

package control

import (
	"context"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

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

package sampling

import (
	"slices"
	"time"

	"orch/fsm"
	"orch/proxy"
)

type rolloutKey struct {
	service  string
	revision uint64
}

// responseWindow holds the responses that both versions of a service gave in the same short time.
type responseWindow struct {
	rolloutKey
	updated, old []proxy.BuildResponses
}

// windowStart holds a service's rows and the proxy's cumulative counts when a window began.
type windowStart struct {
	at     time.Time
	rows   []fsm.Container
	counts []proxy.BuildResponses
}

// windowUntil returns the responses between s and counts. The build of a superseded rollout may be
// just as bad as the new one, so it counts as the old version only if no good build is serving.
func (s windowStart) windowUntil(sv fsm.Service, counts []proxy.BuildResponses) responseWindow {
	w := responseWindow{rolloutKey: rolloutKey{sv.Name, sv.Newest().Number}}
	hasGood := slices.ContainsFunc(s.rows, func(c fsm.Container) bool { return c.Status && sv.BuildWasGood(c.Build) })
	for _, c := range counts {
		if c.Service != sv.Name {
			continue
		}
		switch c = s.increaseOf(c); {
		case c.Requests == 0:
		case c.Build == sv.Newest().Build:
			w.updated = append(w.updated, c)
		case !hasGood || sv.BuildWasGood(c.Build):
			w.old = append(w.old, c)
		}
	}
	return w
}

// increaseOf returns what c has gained since s, or nothing if the proxy has reset it in between.
func (s windowStart) increaseOf(c proxy.BuildResponses) proxy.BuildResponses {
	for _, was := range s.counts {
		if was.Service != c.Service || was.Build != c.Build || was.Node != c.Node {
			continue
		}
		if c.Failures < was.Failures || c.Requests-c.Failures < was.Requests-was.Failures || c.Latency < was.Latency {
			return proxy.BuildResponses{}
		}
		if c.Hung < was.Hung || c.Unavailable < was.Unavailable || otherFailures(c) < otherFailures(was) {
			return proxy.BuildResponses{}
		}
		c.Requests -= was.Requests
		c.Failures -= was.Failures
		c.Hung -= was.Hung
		c.Unavailable -= was.Unavailable
		c.Latency -= was.Latency
	}
	return c
}

func otherFailures(c proxy.BuildResponses) uint64 { return c.Failures - c.Hung - c.Unavailable }

// errorTotals returns the window as the default error limit sees it. A request that hung says nothing about
// the new version, whose first long polls to end are those that were given up. It does count against the old version,
// which may hang in an outage in which the new one fails at once.
func (w responseWindow) errorTotals(exceptNodes map[string]bool) fsm.ErrorTotals {
	updated := sumResponses(w.updated, exceptNodes)
	var unavailable int64
	for _, c := range w.updated {
		if !exceptNodes[c.Node] {
			updated.Requests -= int64(c.Hung)
			updated.Failures -= int64(c.Hung)
			unavailable += int64(c.Unavailable)
		}
	}
	return fsm.WindowErrors(updated, sumResponses(w.old, exceptNodes), unavailable)
}

// isSparse reports whether a lack of traffic explains that a version has not responded yet.
func (w responseWindow) isSparse() bool {
	updated, old := sumResponses(w.updated, nil).Requests, sumResponses(w.old, nil).Requests
	return min(updated, old) == 0 && updated+old < sparseRequests
}

func sumResponses(counts []proxy.BuildResponses, exceptNodes map[string]bool) (sum fsm.ResponseCounts) {
	for _, c := range counts {
		if !exceptNodes[c.Node] {
			sum.Requests += int64(c.Requests)
			sum.Failures += int64(c.Failures)
			sum.LatencyUS += c.Latency.Microseconds()
		}
	}
	return sum
}

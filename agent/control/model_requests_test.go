package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// The promises about the requests and connections that a new version gets.
const (
	promiseRequests = "a version that fails its requests replaces no further container, and is rolled back"
	promisePorts    = "a new container waits for the ports that had callers"
)

// Times in ms. failureLimit repeats the documented value.
const (
	failureLimit = 60_000
	// failureMargin allows for a pause between rounds, and for lost and delayed proposals.
	failureMargin  = 20_000
	responseWindow = 2000
	warmUpTime     = 80_000
	latePortTime   = 20_000
)

const (
	requestsPerWindow = 12 // from each node to each container
	// clearRequests is how many requests of each version leave no doubt.
	clearRequests = 60
	// undeclaredPort is neither declared nor checked.
	undeclaredPort = 9000
)

// requestHistory is what the proxies have seen.
type requestHistory struct {
	visited, inOutage map[string]bool  // by service
	metOutage         map[string]bool  // by image
	worseSince        map[string]int64 // the first window in which an image failed 50 points more than the old one

	reported   map[modelRollout]map[string]fsm.Comparison // by node
	clearSince map[modelRollout]int64                     // when the reports first left no doubt
}

// modelRollout identifies a revision, also across the removal of its service.
type modelRollout struct {
	image    string
	revision uint64
}

func rolloutOf(sv fsm.Service) modelRollout { return modelRollout{sv.Spec.Image, sv.Newest().Number} }

func newRequestHistory() requestHistory {
	return requestHistory{visited: map[string]bool{}, inOutage: map[string]bool{}, metOutage: map[string]bool{},
		worseSince: map[string]int64{}, reported: map[modelRollout]map[string]fsm.Comparison{},
		clearSince: map[modelRollout]int64{}}
}

// sendRequests gives a service steady traffic for the rest of the history.
func (m *clusterModel) sendRequests(sv fsm.Service, _ []string) {
	m.updates.requests.visited[sv.Name] = true
}

// failRequests begins the outage of a database that no health check queries. It is no fault, so it excuses nothing.
func (m *clusterModel) failRequests(sv fsm.Service, _ []string) {
	m.updates.requests.inOutage[sv.Name] = true
}

// respond returns what a container makes of one window's requests, and how many of them get a 503.
func (m *clusterModel) respond(c *modelContainer) (counts fsm.ResponseCounts, unavailable int64) {
	counts.Requests = requestsPerWindow
	switch {
	case hasTrait(c.spec.Image, warmsUp) && m.now < c.startedAt+warmUpTime:
		counts.Failures = counts.Requests
		unavailable = counts.Requests
	case hasTrait(c.spec.Image, failsAllRequests), m.updates.requests.inOutage[c.spec.Name]:
		counts.Failures = counts.Requests
	case hasTrait(c.spec.Image, failsSomeRequests):
		counts.Failures = counts.Requests / 3
	}
	return counts, unavailable
}

// reportResponses stands for the proxy and sampling.ResponseReporter. A lost report loses its window.
func (n *modelNode) reportResponses() {
	h := &n.m.updates.requests
	if len(h.visited) == 0 || n.m.now < n.nextWindow {
		return
	}

	n.nextWindow = n.m.now + responseWindow
	for _, sv := range n.view.Services {
		if !h.visited[sv.Name] || !fsm.CountsBuilds(n.view, sv) {
			continue
		}

		updated, old, unavailable := n.sendWindow(sv)
		if updated.Requests == 0 {
			continue
		}

		image := sv.Spec.Image
		h.metOutage[image] = h.metOutage[image] || h.inOutage[sv.Name]
		if h.worseSince[image] == 0 && excessFailures(updated, old) > 0.5 {
			h.worseSince[image] = n.m.now
		}

		total := sv.ReportOf(n.id)
		n.report(fsm.ReportResponses{Node: n.id, Service: sv.Name, Revision: sv.Newest().Number,
			Total:  total.Total.Add(fsm.CompareWindow(updated, old)),
			Errors: total.Errors.Add(fsm.WindowErrors(updated, old, unavailable))})
	}
}

// sendWindow leaves out the containers that a node cannot reach, as the reporter does.
func (n *modelNode) sendWindow(sv fsm.Service) (updated, old fsm.ResponseCounts, unavailable int64) {
	for _, row := range n.view.Rotation(sv.Name) {
		if n.m.conditionOf(n, row) != working {
			continue
		}

		counts, warmingUp := n.m.respond(n.m.node(row.Node).containerOf(row))
		sum := &old
		if row.Build == sv.Newest().Build {
			sum = &updated
			unavailable += warmingUp
		}
		sum.Requests += counts.Requests
		sum.Failures += counts.Failures
	}
	return updated, old, unavailable
}

// excessFailures returns how far the new version's share of failures is above the old one's, or 0 if one is unknown.
func excessFailures(updated, old fsm.ResponseCounts) float64 {
	if updated.Requests == 0 || old.Requests == 0 {
		return 0
	}
	return float64(updated.Failures)/float64(updated.Requests) - float64(old.Failures)/float64(old.Requests)
}

// followRequests adds up the reports that have arrived, and checks that a failing update does not outlast its time.
func (m *clusterModel) followRequests(command fsm.Command) {
	c, isReport := command.(fsm.ReportResponses)
	if !isReport {
		return
	}

	sv, _ := m.s.Service(c.Service)
	h, key := &m.updates.requests, rolloutOf(sv)
	if c.Revision != key.revision || sv.Newest().Outcome != fsm.Rolling {
		return
	}

	if h.reported[key] == nil {
		h.reported[key] = map[string]fsm.Comparison{}
	}
	h.reported[key][c.Node] = c.Total

	var sum fsm.Comparison
	for _, total := range h.reported[key] {
		sum = sum.Add(total)
	}
	isClear := min(sum.New.Requests, sum.Old.Requests) >= clearRequests && excessFailures(sum.New, sum.Old) > 0.6
	if isClear && h.clearSince[key] == 0 {
		h.clearSince[key] = m.now
	}

	if !m.clearlyFailsRequests(sv) {
		return
	}

	m.stats.checks[promiseRequests]++
	due := max(h.clearSince[key]+failureLimit, m.electedAt) + failureMargin
	if m.now > due {
		m.fail(promiseRequests, "%s has failed its requests for %d s", key.image, (m.now-h.clearSince[key])/1000)
	}
}

// clearlyFailsRequests reports whether the cluster has been told enough to know that an update fails its requests.
// An outage makes both versions look alike, and a rollback is the user's choice.
func (m *clusterModel) clearlyFailsRequests(sv fsm.Service) bool {
	h, image := &m.updates.requests, sv.Spec.Image
	isUpdate := sv.Newest().From == 0 && sv.Newest().Outcome == fsm.Rolling
	return isUpdate && hasTrait(image, failsAllRequests) && !h.metOutage[image] && h.clearSince[rolloutOf(sv)] != 0
}

func (m *clusterModel) checkFailingVersionIsHeld(command fsm.Command) {
	switch c := command.(type) {
	case fsm.Renew:
		sv, _ := m.s.Service(c.Row.Service)
		row, _ := m.s.Container(c.Row.Service, c.Row.Number)
		if m.clearlyFailsRequests(sv) && row.Build != c.Build {
			m.fail(promiseRequests, "%s replaces %s/%d", sv.Spec.Image, row.Service, row.Number)
		}

	case fsm.EndRollout:
		if sv, _ := m.s.Service(c.Service); c.Outcome == fsm.Good && m.clearlyFailsRequests(sv) {
			m.fail(promiseRequests, "%s is good", sv.Spec.Image)
		}
	}
}

// hasFailedRequests reports whether a version that does not recover has been worse than the old one for long enough.
func (m *clusterModel) hasFailedRequests(sv fsm.Service) bool {
	since := m.updates.requests.worseSince[sv.Spec.Image]
	if !hasTrait(sv.Spec.Image, failsAllRequests) || since == 0 || m.now < since+failureLimit {
		return false
	}

	m.stats.paths["rollback for failed requests"]++
	return true
}

// portHistory is about undeclaredPort.
type portHistory struct {
	called  map[string]int64 // when (ms) the service was added that has had a caller
	awaited map[string]bool  // the images that have had to wait for it
}

func newPortHistory() portHistory {
	return portHistory{called: map[string]int64{}, awaited: map[string]bool{}}
}

func (m *clusterModel) callPort(sv fsm.Service, args []string) {
	if n := m.node(args[0]); n.hasLeader() {
		m.propose(n.id, fsm.ReportCall{Node: n.id, Service: sv.Name, Port: undeclaredPort})
	}
}

func (m *clusterModel) followCalls(command fsm.Command) {
	if c, isCall := command.(fsm.ReportCall); isCall {
		sv, _ := m.s.Service(c.Service)
		m.updates.ports.called[sv.Name] = sv.Added
	}
}

func (m *clusterModel) listensOnCalledPort(row fsm.Container) bool {
	c := m.node(row.Node).containerOf(row)
	if c == nil || c.exited || hasTrait(c.spec.Image, lacksPort) {
		return false
	}
	return !hasTrait(c.spec.Image, opensPortLate) || m.now >= c.startedAt+latePortTime
}

// observePort is the PortObserver of every node.
func (m *clusterModel) observePort(_ context.Context, row fsm.Container, _ int) (listens, known bool, err error) {
	return m.listensOnCalledPort(row), true, nil
}

// checkPortFrom is Config.CheckFrom, which the model needs only for ports.
func (l *modelLeader) checkPortFrom(ctx context.Context, row fsm.Container, check Check) error {
	if !l.getsAnswer(l.m.node(row.Node)) {
		return errProbeUnavailable
	}

	port, _ := check.port()
	return l.health.checkPort(ctx, row, port)
}

// mustAwaitPort reports whether a row is new in a start-first update, and lacks a port on which callers reach another.
func (m *clusterModel) mustAwaitPort(row fsm.Container) bool {
	added, wasCalled := m.updates.ports.called[row.Service]
	if !wasCalled || row.Status || row.WasHealthy {
		return false
	}

	sv, _ := m.s.Service(row.Service)
	s, newest := sv.Spec, sv.Newest()
	_, hasOldVersion := sv.LastGood()
	isUpdate := hasOldVersion && newest.From == 0 && row.Build == newest.Build && !sv.BuildWasGood(row.Build)
	isExempt := m.stopsFirst(s) || s.Ready != nil || s.HasScope(appspec.ScopeReplica)
	if added != sv.Added || !isUpdate || isExempt {
		return false
	}
	return !m.listensOnCalledPort(row) && slices.ContainsFunc(m.s.Rotation(sv.Name), m.listensOnCalledPort)
}

// notePortWait is called for each health check.
func (m *clusterModel) notePortWait(row fsm.Container) {
	if m.mustAwaitPort(row) {
		m.stats.checks[promisePorts]++
		m.updates.ports.awaited[row.Image] = true
	}
}

func (m *clusterModel) checkPortIsAwaited(command fsm.Command) {
	c, setsStatus := command.(fsm.SetStatus)
	if !setsStatus || !c.Status {
		return
	}

	row, _ := m.s.Container(c.Row.Service, c.Row.Number)
	if m.mustAwaitPort(row) {
		m.fail(promisePorts, "%s/%d is healthy, but does not listen on port %d", row.Service, row.Number, undeclaredPort)
	}
	if m.updates.ports.awaited[row.Image] && hasTrait(row.Image, opensPortLate) {
		m.stats.paths["late port awaited"]++
	}
}

// hasLackedPort reports whether a version never opens a port that it had to wait for, and the reason names that.
func (m *clusterModel) hasLackedPort(sv fsm.Service, reason string) bool {
	image := sv.Spec.Image
	if !hasTrait(image, lacksPort) || !m.updates.ports.awaited[image] {
		return false
	}

	m.stats.paths["rollback for a closed port"]++
	return strings.Contains(reason, fmt.Sprint("port ", undeclaredPort))
}

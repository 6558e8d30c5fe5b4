package proxy

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// A container can pass its health check and still fail every request. Each node skips such a row, for
// as long as the other rows of its build show that the requests are not the cause.
//
// A server whose application is broken often still serves its static files. So files and pages are judged
// apart, and a skipped row keeps its turns for the kind of request that it serves.

const (
	// failuresToSkip is the number of consecutive failures after which a row is skipped.
	failuresToSkip = 5
	// maxPeerFailures is the share of failures on the other rows from which the cause counts as shared.
	maxPeerFailures = 0.1
	// minPatience is how long a client must have waited for its leaving to count as a failure.
	minPatience = 5 * time.Second

	// The time between the trial requests of a skipped row doubles from the first value to the second.
	minTrialInterval = 10 * time.Second
	maxTrialInterval = time.Minute

	// A row is reported once it has been skipped for reportAfter and has failed trialsToReport trials.
	reportAfter    = time.Minute
	trialsToReport = 2
)

// contentKind tells static files from all other requests.
type contentKind int

const (
	pageRequest contentKind = iota
	fileRequest
	contentKinds
)

func (rs *requestState) contentKind() contentKind {
	if rs.isStaticFile() {
		return fileRequest
	}
	return pageRequest
}

// FailingRow is a row that fails this node's requests while the other rows of its build serve them.
type FailingRow struct {
	Service    string
	Number     int
	Generation uint64
}

// FailingRows returns the rows that this node has skipped for a minute, and that have failed their trial requests.
func (p *Proxy) FailingRows() []FailingRow {
	var failing []FailingRow
	for _, s := range p.routing.Load().services {
		for _, u := range s.rows {
			if s.balancer.isConfirmedFailing(u) {
				failing = append(failing, FailingRow{s.Name, u.Number, u.Generation})
			}
		}
	}

	return failing
}

func (b *balancer) isConfirmedFailing(u *upstream) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return u.isSkipped() && time.Since(u.skip.since) >= reportAfter && u.skip.failedTrials >= trialsToReport
}

// attemptHistory holds the results of a row's last 63 attempts, the newest in the lowest bit. A set
// bit is a failure, except for the highest, which marks the start.
type attemptHistory struct{ bits atomic.Uint64 }

func (h *attemptHistory) add(failed bool) {
	const full = 1 << 63
	for {
		old := h.bits.Load()
		next := max(old, 1)<<1 | old&full
		if failed {
			next |= 1
		}

		if next == old || h.bits.CompareAndSwap(old, next) { // a row that is well writes nothing
			return
		}
	}
}

func (h *attemptHistory) count() (attempts, failures int) {
	results := max(h.bits.Load(), 1)
	return bits.Len64(results) - 1, bits.OnesCount64(results) - 1
}

func (h *attemptHistory) failureShare() float64 {
	attempts, failures := h.count()
	return float64(failures) / float64(max(attempts, 1))
}

// failsMoreThan has no tolerance, because one broken page among many other requests makes a small share.
func (u *upstream) failsMoreThan(other *upstream, kind contentKind) bool {
	return u.byKind[kind].failureShare() > other.byKind[kind].failureShare()
}

func (h *attemptHistory) keepsFailing() bool {
	const newest = 1<<failuresToSkip - 1
	results := h.bits.Load()
	return results > newest && results&newest == newest
}

// skipState describes why and until when a row is skipped. It is guarded by balancer.mu.
type skipState struct {
	since         time.Time
	nextTrial     time.Time
	trialInterval time.Duration
	failedTrials  int
	// exemptUntil keeps a row in rotation after its failures have turned out to be shared.
	exemptUntil time.Time
}

func (s *skipState) noteTrial(failed bool) {
	if failed {
		s.failedTrials++
		return
	}
	s.nextTrial = time.Now() // the other kind of request may need a trial too
}

// skips reports whether u is skipped, and fails requests like this one.
func (rs *requestState) skips(u *upstream) bool {
	return u.isSkipped() && u.byKind[rs.contentKind()].keepsFailing()
}

// recordAttempt notes whether u served the request, and decides again which rows are skipped.
func (rs *requestState) recordAttempt(u *upstream, failed bool) {
	u.history.add(failed)
	u.byKind[rs.contentKind()].add(failed)
	if !failed && !u.isSkipped() {
		return
	}

	s := rs.proxy.routing.Load().services[u.service]
	if s == nil {
		return
	}

	s.balancer.mu.Lock()
	defer s.balancer.mu.Unlock()

	if rs.trialOf == u {
		u.skip.noteTrial(failed)
	}
	rs.proxy.updateSkips(s)
}

// updateSkips skips the rows of s that fail alone, and no others. s.balancer.mu must be held.
func (p *Proxy) updateSkips(s *service) {
	var failing []*upstream
	for _, peers := range s.peers {
		failing = append(failing, failingAlone(peers, pageRequest)...)
		failing = append(failing, failingAlone(peers, fileRequest)...)
	}

	for _, u := range s.rows {
		if contains(failing, u) {
			p.startSkipping(u)
		} else {
			p.stopSkipping(s, u)
		}
	}
}

// failingAlone returns the rows that keep failing, unless they are over half of peers or the others fail too.
func failingAlone(peers []*upstream, kind contentKind) []*upstream {
	var failing []*upstream
	var peerAttempts, peerFailures int
	for _, u := range peers {
		if u.byKind[kind].keepsFailing() {
			failing = append(failing, u)
			continue
		}

		attempts, failures := u.byKind[kind].count()
		peerAttempts += attempts
		peerFailures += failures
	}

	if len(failing) > len(peers)/2 || float64(peerFailures) >= maxPeerFailures*float64(peerAttempts) {
		return nil
	}

	return failing
}

func (p *Proxy) startSkipping(u *upstream) {
	now := time.Now()
	if u.isSkipped() || now.Before(u.skip.exemptUntil) {
		return
	}

	u.skip = skipState{since: now, nextTrial: now.Add(minTrialInterval), trialInterval: minTrialInterval}
	u.state.Or(stateSkipped)
	p.cfg.Logger.Warn("container skipped", "service", u.service, "number", u.Number,
		"reason", "it fails its requests, and the others do not")
}

func (p *Proxy) stopSkipping(s *service, u *upstream) {
	if !u.isSkipped() {
		return
	}

	reason := "it has served a request"
	if u.byKind[pageRequest].keepsFailing() || u.byKind[fileRequest].keepsFailing() {
		reason = "too few other containers do better"
		u.skip.exemptUntil = time.Now().Add(minTrialInterval)
	}

	forgetLateRequests(s.peers[u.Build])
	u.state.And(^uint64(stateSkipped))
	p.cfg.Logger.Info("container no longer skipped", "service", u.service, "number", u.Number, "reason", reason)
}

func (b *balancer) hasFailedTrial(u *upstream) bool {
	if !u.isSkipped() {
		return false
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	return u.skip.failedTrials > 0
}

// claimTrial claims u if the request skips it and its trial request is due.
func (rs *requestState) claimTrial(u *upstream) bool {
	if !rs.skips(u) {
		return false
	}

	b := rs.service.balancer
	b.mu.Lock()
	defer b.mu.Unlock()

	now := time.Now()
	if now.Before(u.skip.nextTrial) || !u.claimDespite(stateSkipped|stateEjected, rs.maxInFlight()) {
		return false
	}

	u.skip.trialInterval = min(2*u.skip.trialInterval, maxTrialInterval)
	u.skip.nextTrial = now.Add(u.skip.trialInterval)
	rs.trialOf = u
	return true
}

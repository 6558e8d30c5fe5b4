package health

import (
	"orch/fsm"
	"orch/fsm/appspec"
)

// Leader provides what the state does not show.
type Leader interface {
	History(fsm.Container) History
	// MayHaveStandIn reports whether a service has a stand-in, or could get one.
	MayHaveStandIn(fsm.Service) bool
	// IsLeaving reports whether a row is about to be moved off its node.
	IsLeaving(fsm.Service, fsm.Container) bool
}

// Policy applies the table to the rows of one view at one time.
type Policy struct {
	view   *fsm.State
	leader Leader
	now    int64 // ms

	responsive map[string]bool // caches whether a service has a responsive row
	restarting map[string]bool // the services in which a failing row has just been chosen for a restart
}

// NewPolicy returns a Policy for one plan.
func NewPolicy(v *fsm.State, leader Leader, now int64) *Policy {
	return &Policy{view: v, leader: leader, now: now, responsive: map[string]bool{}, restarting: map[string]bool{}}
}

// subject is a row that a Policy decides on.
type subject struct {
	*Policy
	service fsm.Service
	row     fsm.Container
	history History
}

func (p *Policy) subject(sv fsm.Service, row fsm.Container) subject {
	return subject{p, sv, row, p.leader.History(row)}
}

func (s subject) spec() appspec.Spec { return s.service.SpecOf(s.row) }

// Step is what the leader has to do for a row now.
type Step int

// The steps.
const (
	Wait     Step = iota
	SetState      // to the rule's, with its rotation
	Restart       // as the rule's Stop says
)

// Decide returns the rule for a running row on a live node, and the next step. The rule is zero while the checks
// show nothing certain. A restart after a wait takes two plans: the first stores the state, which starts the wait.
func (p *Policy) Decide(sv fsm.Service, row fsm.Container) (Rule, Step) {
	s := p.subject(sv, row)
	state, isCertain := s.diagnose()
	if !isCertain {
		return Rule{}, Wait
	}

	rule := s.ruleFor(state)
	isRecorded := row.Status == rule.InRotation && (row.Health() == state || state == fsm.RowDown)

	switch {
	case rule.wait == atOnce:
		return rule, Restart
	case !isRecorded:
		return rule, SetState
	case rule.Stop == NoRestart, rule.Stop == Replace, !s.isDue(rule): // the plan for the rows replaces
		return rule, Wait
	}

	if state == fsm.RowFailingCheck {
		p.restarting[sv.Name] = true
	}
	return rule, Restart
}

// ruleFor returns the table's rule for a state, without its restart if the user has limited those.
func (s subject) ruleFor(state fsm.RowHealth) Rule {
	rule := lookUp(state, s.holds)
	if s.spec().LimitsRestarts() {
		rule.wait, rule.Stop = never, NoRestart
	}
	return rule
}

// diagnose returns the state that the checks show.
func (s subject) diagnose() (state fsm.RowHealth, isCertain bool) {
	h, recorded := s.history, s.row.Health()

	switch {
	case h.Passes() && recorded == fsm.RowFailingRequests:
		return recorded, true
	case h.Passes():
		hasRecovered := h.Verdict == Excused || h.streakLength() >= recoveryTime
		return fsm.RowHealthy, recorded != fsm.RowFailingCheck || hasRecovered
	case !h.Fails():
		return "", false
	case s.spec().RunOnce: // such a service has no check, so the failure dates from when its node was down
		return "", false
	case s.failsButAnswers() && s.entersFailingCheck():
		return fsm.RowFailingCheck, true
	case s.isStarting():
		return fsm.RowStarting, true
	case h.Code == CauseUnreachable && s.service.BuildWasGood(s.row.Build): // its next check no longer asks for that
		return "", false
	case !s.isFailureConfirmed(), h.Doubt.blamesLeader():
		return "", false
	case recorded == fsm.RowBackingOff, s.holds(ownerCannotRestart):
		return fsm.RowDown, true
	case h.Verdict == ClosedPort:
		return fsm.RowPortClosed, true
	case h.Verdict == Timeout && h.WasHealthy && s.view.AtLevel() >= 3: // level 3 added that state
		return fsm.RowUnresponsive, true
	}
	return fsm.RowDown, true
}

// isStarting reports whether a row has never passed its check, and still has time to.
func (s subject) isStarting() bool {
	if s.history.WasHealthy || s.row.Status || s.row.Health() == fsm.RowBackingOff {
		return false
	}
	return s.history.unpassed.keepsStarting || s.now < s.restartTime(lookUp(fsm.RowStarting, s.holds))
}

// isFailureConfirmed reports whether a row has been failing for long enough to act on.
func (s subject) isFailureConfirmed() bool {
	h, needed := s.history, s.spec().Health.Failures

	switch {
	case !h.Fails():
		return false
	case h.Verdict == ClosedPort:
		return true
	case h.Verdict == Timeout && h.WasHealthy:
		return h.Failures >= max(MaxTimeouts, needed)
	case h.WasHealthy, s.row.Health() == fsm.RowBackingOff: // an earlier leader has found that one down
		return h.Failures >= needed
	}
	return !s.isStarting()
}

// failsButAnswers reports whether a row may fail open, and has neither crashed nor hung.
func (s subject) failsButAnswers() bool {
	h, recorded := s.history, s.row.Health()

	switch {
	case recorded == fsm.RowBackingOff, !MayFailOpen(s.view, s.service, s.row):
		return false
	case h.Verdict != Timeout:
		return h.Verdict == Failed
	case s.spec().Protocol == appspec.TCP: // the kernel accepts connections for a hung process too
		return false
	case h.Serving == ServingUnknown:
		return recorded == fsm.RowFailingCheck
	}
	return h.Serving == ServesSomething
}

// entersFailingCheck reports whether a row that fails but answers is RowFailingCheck by now. A new container becomes
// so only by joining a shared failure. Otherwise each restart would leave one fewer for the pages that work.
func (s subject) entersFailingCheck() bool {
	h := s.history
	if h.WasHealthy {
		return HasFailedCheck(s.row) || s.isFailureConfirmed()
	}

	if !HasFailingRow(s.view, s.service) || s.compareReplicas() != nonePasses {
		return false
	}
	if h.Serving == ServesSomething && h.streakLength() >= warmUpTime {
		return true
	}

	hasWaited := h.streakLength() >= warmUpLimit || s.isFailureConfirmed()
	listens := h.Serving == ServesSomething || h.Serving == ServesErrors
	return hasWaited && listens && len(s.view.Rotation(s.service.Name)) == 0
}

// isDue reports whether the wait of a rule is over.
func (s subject) isDue(rule Rule) bool {
	due := s.restartTime(rule)
	if rule.State != fsm.RowFailingCheck {
		return s.now >= due
	}
	return s.history.CheckedAt >= due && (!rule.InRotation || s.mayRestartNow())
}

// restartTime returns when (ms) a rule restarts a row that is recorded in its state.
func (s subject) restartTime(rule Rule) int64 {
	due := rule.from(s) + rule.wait.of(s).Milliseconds()
	if rule.State != fsm.RowFailingCheck {
		return due
	}

	if !s.row.WasHealthy { // it may only be slow to start
		due = max(due, s.row.UnhealthySince+startTimeout.of(s).Milliseconds())
	}
	if s.history.Verdict == Timeout || s.history.Code == CauseCurlTimeout { // it may be busy with a long request
		due = max(due, s.row.UnhealthySince+silence.of(s).Milliseconds())
	}
	return due
}

// RestartTime returns the earliest time (ms) at which a row is restarted if it stays in its recorded state.
func (p *Policy) RestartTime(sv fsm.Service, row fsm.Container) (at int64, restarts bool) {
	s := p.subject(sv, row)
	rule := s.ruleFor(row.Health())
	if rule.Stop == NoRestart {
		return 0, false
	}
	return s.restartTime(rule), true
}

// NeedsOpinion reports whether the next step for a row depends on the result of its own node.
func (p *Policy) NeedsOpinion(sv fsm.Service, row fsm.Container) bool {
	s := p.subject(sv, row)
	return s.isFailureConfirmed() && !s.failsButAnswers()
}

// StaysOnDeadNode reports whether a running row is left where it is although its orchd is dead. The node's death
// serves as the second opinion. A row of a shared failure stays until a stand-in passes, which shows that the
// node is the cause.
func (p *Policy) StaysOnDeadNode(sv fsm.Service, row fsm.Container) bool {
	s := p.subject(sv, row)
	h := s.history
	if !h.Fails() || h.Doubt.Held || h.Failures < s.spec().Health.Failures {
		return true
	}

	failsOpen := row.Status && HasFailedCheck(row) && h.Verdict == Failed && s.failsButAnswers()
	return failsOpen && s.compareReplicas() != onePasses && s.holds(standInPossible)
}

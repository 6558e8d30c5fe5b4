package health

import (
	"time"

	"orch/fsm"
)

// table says what follows from a state. The first rule that matches applies. A container that still answers is
// stopped only if another does better, or after a wait, because most checks ask a database.
var table = []Rule{
	{fsm.RowStarting, always, outOfRotation, startTimeout, sinceStatusChange, Kill}, // by then it is RowDown
	{fsm.RowHealthy, always, inRotation, never, nil, NoRestart},
	{fsm.RowFailingRequests, always, inRotation, after(FailingReplaceInterval), sinceLastReplacement, Replace},

	{fsm.RowFailingCheck, anotherPasses, outOfRotation, afterBackoffAnd(failsAloneWait), sinceStatusChange, Drain},
	{fsm.RowFailingCheck, restartWasTried, inRotation, after(sharedFailureWait), sinceFailureOrRestart, Drain},
	{fsm.RowFailingCheck, isWorker, inRotation, after(sharedFailureWait), sinceFailureOrRestart, Drain},
	{fsm.RowFailingCheck, standInPossible, inRotation, after(sharedFailureWait), sinceFailureOrRestart, Drain},
	{fsm.RowFailingCheck, dependencyDown, inRotation, after(sharedFailureWait), sinceFailureOrRestart, Drain},
	{fsm.RowFailingCheck, always, inRotation, after(noStandInWait), sinceDependenciesUp, Drain},

	{fsm.RowUnresponsive, anotherResponds, outOfRotation, silence, sinceTimeouts, KillUnlessVolume},
	{fsm.RowUnresponsive, isWorker, inRotation, silenceOrMore, sinceTimeouts, Drain},
	{fsm.RowUnresponsive, always, inRotation, silence, sinceTimeouts, KillUnlessVolume},

	{fsm.RowPortClosed, always, outOfRotation, after(ClosedPortLimit), sinceStatusChange, Kill},

	{fsm.RowDown, ownerCannotRestart, outOfRotation, never, nil, NoRestart},
	{fsm.RowDown, always, outOfRotation, atOnce, sinceStatusChange, Kill},
	{fsm.RowBackingOff, always, outOfRotation, backoffDelay, sinceStatusChange, Kill}, // see control.restartOn
}

// The waits of the table.
const (
	failsAloneWait    = 5 * time.Second
	sharedFailureWait = 5 * time.Minute
	// noStandInWait is short, because only a restart can show whether a fresh container works.
	noStandInWait = 30 * time.Second
	// ClosedPortLimit is long, because programs close their port for a while when they reload.
	ClosedPortLimit = 5 * time.Minute
	// FailingReplaceInterval limits the harm if a new container is no cure for failing requests.
	FailingReplaceInterval = 10 * time.Minute
)

// The times that lead into a state, or out of it.
const (
	// MaxTimeouts is the number of consecutive timeouts after which a container is unresponsive. One is not
	// enough, because a container with a single worker is busy for as long as a request lasts.
	MaxTimeouts = 3
	// recoveryTime is how long a container that failed its check must pass to be healthy again. If one success
	// were enough, a container in which only some workers are broken would never be restarted.
	recoveryTime = 3 * time.Second
	// warmUpTime is how long a container that starts during a shared failure fails before it serves all the same.
	// If no other serves, warmUpLimit is enough even if it has only errors to offer.
	warmUpTime  = 5 * time.Second
	warmUpLimit = 30 * time.Second
	// standInAfter is how long a container fails its check before a stand-in shows whether a fresh one works.
	standInAfter = 10 * time.Second
)

// Rule is one line of the table.
type Rule struct {
	State      fsm.RowHealth
	when       circumstance
	InRotation bool
	wait       wait
	from       func(subject) int64 // when (ms) the wait begins
	Stop       Stop
}

const (
	inRotation    = true
	outOfRotation = false
)

// Stop is how a container is ended for a restart.
type Stop string

// The kinds of Stop.
const (
	NoRestart        Stop = ""
	Kill             Stop = "killed"
	Drain            Stop = "drained and stopped"
	KillUnlessVolume Stop = "killed; with a volume, stopped"
	Replace          Stop = "replaced as in an update"
)

// lookUp returns the rule for a state. The last rule of each state always applies.
func lookUp(state fsm.RowHealth, holds func(circumstance) bool) Rule {
	for _, rule := range table {
		if rule.State == state && holds(rule.when) {
			return rule
		}
	}
	return Rule{State: state}
}

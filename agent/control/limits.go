package control

import "time"

// Each limit bounds one queue, fan-out, wait or pass.
const (
	// defaultInterval is the time between health checks of a container, as in the original
	// orchestrator.
	defaultInterval = time.Second
	// reapAfter is how long a node may be dead before it is removed as a voter and whatever still
	// runs on it is replaced. It is a day so that an overnight repair does not cost a quorum.
	reapAfter = 24 * time.Hour
	// replaceAfter is how long a node may be dead before containers that still respond there are
	// replaced. It is much longer than a restart of orchd, which must not replace anything.
	replaceAfter = 2 * time.Minute
	// defaultStableTime is how long a new member must be continuously healthy before it becomes a
	// voter, because a flapping member among three voters can stop all writes. On a LAN, two
	// seconds cover several elections. The agent overrides it from the profile.
	defaultStableTime = 2 * time.Second
	// lagLimit is how long a member may take to reach the leader's applied index and still count as
	// healthy. It is several times the delay with which an idle follower learns of a commit on the
	// slowest profile (0.4 s).
	lagLimit = 2 * time.Second

	// maxProbes limits concurrent probes, each of which uses a goroutine and a connection. It
	// matches the maximum size of a service, so that a round in which no container responds still
	// fits in one interval.
	maxProbes = 512
	// maxSuspects limits the queue of suspected rows. The rest are probed in the next round.
	maxSuspects = 256
	// maxActions limits the actions of one pass, so that a cluster restarts in steps and a bad plan
	// is noticed before it is complete.
	maxActions = 64

	// fastProbeInterval is the time between probes of a starting container, and the minimum time
	// between probes of a suspected one. It is short compared with a start of 0.2 s.
	fastProbeInterval = 30 * time.Millisecond
	// firstProbeInterval is the initial time between probes of a starting container. It is short
	// because most containers listen almost immediately, and it grows by 1 ms per probe.
	firstProbeInterval = 4 * time.Millisecond
	// failureHold is how long a probe that got no response waits for the others in its round.
	// Probes that started together time out together, apart from scheduling delays.
	failureHold = 50 * time.Millisecond
	// opinionMargin is the round-trip time allowed for a second opinion, on top of the probe's
	// timeout.
	opinionMargin = 250 * time.Millisecond
	// commandMargin is opinionMargin for health commands, which must be started and, on timeout,
	// killed.
	commandMargin = 2 * time.Second
	// fastCommandInterval is fastProbeInterval for health commands, which cost about 0.1 s of CPU
	// each.
	fastCommandInterval = 500 * time.Millisecond
	// minMassFailure is the smallest number of rows for which a failing majority suggests that the
	// prober is at fault.
	minMassFailure = 3

	// proposeTimeout limits one proposal. The next pass proposes it again.
	proposeTimeout = 3 * time.Second
	// commitLimit is how long commits may fail before the leader gives up its term.
	commitLimit = 5 * time.Second
	// barrierTimeout limits how long a new leader takes to catch up.
	barrierTimeout = 10 * time.Second
	// transferTimeout limits a leadership transfer or a membership change.
	transferTimeout = 5 * time.Second
	// minTermRetry and maxTermRetry bound the wait before a failed term is retried when leadership
	// could not be transferred, for example in a single-node cluster.
	minTermRetry = time.Second
	maxTermRetry = 30 * time.Second

	// drainInterval is the time between checks for in-flight requests. It is short so that a
	// scale-down finishes soon after the last response.
	drainInterval = 100 * time.Millisecond
	// firstDrainInterval doubles up to drainInterval. The first check usually comes before the proxies know of
	// the drain, which takes them milliseconds.
	firstDrainInterval = 5 * time.Millisecond
	// reportTimeout limits the status request to one node. A node that does not respond delays a
	// drain until the deadline, or until the node is marked dead.
	reportTimeout = 500 * time.Millisecond
	// catchUpInterval is the time between status requests to members while a membership change is
	// due. A follower learns of a commit within two intervals.
	catchUpInterval = 100 * time.Millisecond
	// suspectAfter is how long gossip must suspect a node before the state says so. Shorter
	// suspicions are noise from a busy host.
	suspectAfter = time.Second
	// absentAfter is how long a node may be unknown to gossip before it counts as dead. A new
	// leader needs this time to discover it.
	absentAfter = 3 * time.Second
	// maxOrders limits concurrent certificate orders. With four, a hundred names take a few
	// minutes, and one hung order does not block the others.
	maxOrders = 4
	// orderTimeout limits one order. Servers normally respond within seconds.
	orderTimeout = 3 * time.Minute
	// presentTimeout is how long an order waits for all nodes to serve its challenge. It continues
	// after that, because the server may contact another node.
	presentTimeout = 5 * time.Second
	// certificateInterval is the maximum time between certificate checks.
	certificateInterval = time.Hour
	// launchLimit is how long a node may take to start a row, on top of the start timeout, before
	// the row is moved to another node.
	launchLimit = time.Minute
)

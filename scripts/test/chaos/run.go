package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/scripts/test/chaos/observed"
	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

// Durations that are the same for all cases.
const (
	readyTimeout = 2 * time.Minute // for the cluster to become healthy before a case
	trailingLoad = 2 * time.Second // load that continues after recovery
	// recoveryGrace is how long a run keeps waiting for recovery after the case's limit.
	recoveryGrace = time.Minute
	// leaderTimeout is how long a step waits for a leader.
	leaderTimeout = 30 * time.Second
)

// caseRun is a case in progress.
type caseRun struct {
	*Harness
	ctx        context.Context // of the case; reverts outlive it
	logf       func(format string, args ...any)
	targets    map[Target]*machines.Machine
	watchers   map[*machines.Machine]*toolStream[observed.Sample]
	client     *toolStream[observed.Request]
	shopClient *toolStream[observed.Request] // nil unless a fixture visits the shop
	reports    reportWatchers

	mu       sync.Mutex
	record   *Record
	lost     map[string]bool // addresses that clients avoid
	resuming sync.WaitGroup  // machines that clients are waiting to use again
}

// Run executes a case with the schedule for a seed and returns the observations. An error means
// that the run cannot be evaluated. logf is called for each step.
func (h *Harness) Run(ctx context.Context, c Case, seed uint64, logf func(format string, args ...any)) (record *Record, err error) {
	err = h.withFixtures(ctx, requiredFixtures(c.Steps(seed)), func() (err error) {
		record, err = h.runCase(ctx, c, seed, logf)
		return err
	})
	if err != nil { // the schedule may have stopped before the steps that restore three containers for the next case
		err = errors.Join(err, recreateService()(h.Machines[0], context.WithoutCancel(ctx)))
	}
	return record, err
}

func (h *Harness) runCase(ctx context.Context, c Case, seed uint64, logf func(format string, args ...any)) (*Record, error) {
	r := &caseRun{Harness: h, ctx: ctx, logf: logf, watchers: map[*machines.Machine]*toolStream[observed.Sample]{}, lost: map[string]bool{},
		record: &Record{Case: c.Name, Seed: seed, RecoveryLimit: c.RecoveryLimit.Microseconds()}}
	var err error
	if r.record.Ledger, err = latestLedgerVersion(ctx, h.Machines[0]); err != nil {
		return nil, err
	}
	watchCtx, stopWatchers := context.WithCancel(ctx)
	defer stopWatchers()
	for _, m := range h.Machines {
		r.watchers[m] = startTool[observed.Sample](watchCtx, m.Name, "watch")
	}
	if err := r.chooseTargets(seed); err != nil {
		return nil, err
	}
	fixtures := requiredFixtures(c.Steps(seed))
	r.watchReports(watchCtx, fixtures)
	baseline, err := r.baselineSamples()
	if err != nil {
		return nil, err
	}

	loadCtx, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	r.record.Began = nowMicros()
	r.client = startTool[observed.Request](loadCtx, h.Client, "visit", serviceHost)
	if slices.ContainsFunc(fixtures, func(f *fixture) bool { return f.visitsShop }) {
		r.shopClient = startTool[observed.Request](loadCtx, h.Client, "visit", shopHost)
	}
	r.updateClients()
	var operators []*toolStream[observed.Write]
	for i, m := range h.Machines {
		operators = append(operators, startTool[observed.Write](loadCtx, m.Name, "write", fmt.Sprintf("%s-%d", c.Name, i)))
	}

	scheduleErr := r.runSchedule(c.Steps(seed))
	if scheduleErr == nil {
		r.waitForRecovery(c)
		r.waitForReportsToEnd()
		r.pause(trailingLoad)
	}
	stopLoad()
	r.record.Requests = r.client.waitAll()
	if r.shopClient != nil {
		r.record.shopRequests = r.shopClient.waitAll()
	}
	r.record.Ended = nowMicros()
	for _, o := range operators {
		r.record.Writes = append(r.record.Writes, mergeWrites(o.waitAll())...)
	}
	r.record.Ended = max(r.record.Ended, nowMicros())
	if err := cmp.Or(scheduleErr, ctx.Err()); err != nil {
		return nil, err
	}
	if r.shopClient != nil { // its pools keep their connections, which would count as a leak
		if err := h.removeShop(ctx); err != nil {
			return nil, err
		}
	}
	r.collectFinalState(baseline)
	r.compareStates()
	stopWatchers()
	r.reports.waitAll()
	r.copyReports()
	for i, m := range h.Machines {
		r.record.Nodes[i].Samples = r.watchers[m].waitAll()
	}
	return r.record, ctx.Err()
}

// chooseTargets waits for a sample of every node, then identifies the leader and assigns the
// follower roles.
func (r *caseRun) chooseTargets(seed uint64) error {
	ctx, cancel := context.WithTimeout(r.ctx, leaderTimeout)
	defer cancel()
	err := testcluster.PollEvery(ctx, 50*time.Millisecond, func() error {
		for m, watcher := range r.watchers {
			if sample := watcher.last(); sample.At == 0 || sample.Fault != "" {
				return fmt.Errorf("no sample from %s: %s", m.Instance, sample.Fault)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	leader, err := r.waitForLeader()
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(r.Machines), func(m *machines.Machine) bool { return m == leader })
	if len(others) < 2 {
		return fmt.Errorf("a case needs three machines, got %d", len(r.Machines))
	}
	rand.New(rand.NewPCG(seed, 1)).Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	r.targets = map[Target]*machines.Machine{InitialLeader: leader, Follower: others[0], OtherFollower: others[1]}
	return nil
}

// waitForLeader waits for a live node that reports itself as leader and that clients can reach.
func (r *caseRun) waitForLeader() (leader *machines.Machine, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, leaderTimeout)
	defer cancel()
	err = testcluster.PollEvery(ctx, 50*time.Millisecond, func() error {
		newest := uint64(0)
		for m, watcher := range r.watchers {
			if sample := watcher.last(); sample.IsLeader && sample.Applied >= newest && sample.At > r.lastInjection(m) && nowMicros()-sample.At < time.Second.Microseconds() && !r.isLost(m.IP) {
				leader, newest = m, sample.Applied
			}
		}
		if leader == nil {
			return errors.New("no leader")
		}
		return nil
	})
	return leader, err
}

// lastInjection returns the time of the last fault on a machine. Earlier samples are stale.
func (r *caseRun) lastInjection(m *machines.Machine) (at int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, injection := range r.record.Injections {
		if injection.Node == m.Instance {
			at = injection.Injected
		}
	}
	return at
}

// resumeClients sends clients back to a machine as soon as it accepts requests.
func (r *caseRun) resumeClients(m *machines.Machine, injection int) {
	ctx, cancel := context.WithTimeout(r.ctx, readyTimeout)
	defer cancel()
	if err := testcluster.Poll(ctx, 200*time.Millisecond, func() error {
		_, err := testcluster.Docker(ctx, "exec", r.Client, "curl", "-fsS", "-m", "1", "-o", "/dev/null", "http://"+m.IP+"/-/alive")
		return err
	}); err != nil {
		r.logf("%5.1f s  %s does not accept requests: %v", r.elapsedSeconds(), m.Instance, err)
		return
	}
	r.mu.Lock()
	r.record.Injections[injection].ClientsBack = nowMicros()
	r.mu.Unlock()
	r.setLost(m.IP, false)
}

func (r *caseRun) isLost(ip string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost[ip]
}

// setLost tells the clients whether to avoid an address.
func (r *caseRun) setLost(ip string, lost bool) {
	r.mu.Lock()
	r.lost[ip] = lost
	r.mu.Unlock()
	r.updateClients()
}

// updateClients sends the list of reachable addresses to the clients.
func (r *caseRun) updateClients() {
	r.mu.Lock()
	defer r.mu.Unlock()
	var reachable []string
	for _, m := range r.Machines {
		if !r.lost[m.IP] {
			reachable = append(reachable, m.IP)
		}
	}
	r.client.send(strings.Join(reachable, " "))
	if r.shopClient != nil {
		r.shopClient.send(strings.Join(reachable, " "))
	}
}

// waitForRecovery waits until the cluster is healthy and records the time.
func (r *caseRun) waitForRecovery(c Case) {
	if err := r.waitHealthy(r.ctx, c.RecoveryLimit+recoveryGrace); err != nil {
		r.record.RecoveryError = err.Error()
		r.logf("%5.1f s  cluster did not recover: %v", r.elapsedSeconds(), err)
		return
	}
	r.record.Recovered = nowMicros()
	r.logf("%5.1f s  cluster is healthy", r.elapsedSeconds())
}

func (r *caseRun) elapsedSeconds() float64 { return float64(nowMicros()-r.record.Began) / 1e6 }

func (r *caseRun) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
	}
}

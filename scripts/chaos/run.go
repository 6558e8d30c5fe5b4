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

	"orch/scripts/chaos/observed"
	"orch/scripts/machines"
	"orch/scripts/testcluster"
)

// Times of a run that no case chooses.
const (
	readyTimeout = 2 * time.Minute // until all is well before a case
	trailingLoad = 2 * time.Second // of load after all is well again
	// recoveryGrace is how much longer than its bound a case may take to heal until it is given up.
	recoveryGrace = time.Minute
	// leaderTimeout is how long a step waits for its leader.
	leaderTimeout = 30 * time.Second
)

// caseRun is a case on its way.
type caseRun struct {
	*Harness
	ctx      context.Context // of the case; mends outlive it
	logf     func(format string, args ...any)
	targets  map[Target]*machines.Machine
	watchers map[*machines.Machine]*toolStream[observed.Sample]
	client   *toolStream[observed.Request]

	mu        sync.Mutex
	record    *Record
	lost      map[string]bool // addresses that clients leave alone
	returning sync.WaitGroup  // machines that clients are to come back to
}

// Run carries out a case with the schedule of a seed, and gathers what there was to see. An error
// means that there was nothing to judge. say is told of each step.
func (g *Harness) Run(ctx context.Context, c Case, seed uint64, logf func(format string, args ...any)) (record *Record, err error) {
	err = g.withFixtures(ctx, requiredFixtures(c.Steps(seed)), func() (err error) {
		record, err = g.runCase(ctx, c, seed, logf)
		return err
	})
	if err != nil { // its schedule has not come to the steps that give the next case its three containers
		err = errors.Join(err, recreateService()(g.Machines[0], context.WithoutCancel(ctx)))
	}
	return record, err
}

func (g *Harness) runCase(ctx context.Context, c Case, seed uint64, logf func(format string, args ...any)) (*Record, error) {
	r := &caseRun{Harness: g, ctx: ctx, logf: logf, watchers: map[*machines.Machine]*toolStream[observed.Sample]{}, lost: map[string]bool{},
		record: &Record{Case: c.Name, Seed: seed, RecoveryLimit: c.RecoveryLimit.Microseconds()}}
	var err error
	if r.record.Ledger, err = latestLedgerVersion(ctx, g.Machines[0]); err != nil {
		return nil, err
	}
	watching, endWatch := context.WithCancel(ctx)
	defer endWatch()
	for _, m := range g.Machines {
		r.watchers[m] = startTool[observed.Sample](watching, m.Name, "watch")
	}
	if err := r.chooseTargets(seed); err != nil {
		return nil, err
	}
	baseline, err := r.baselineSamples()
	if err != nil {
		return nil, err
	}

	working, endWork := context.WithCancel(ctx)
	defer endWork()
	r.record.Began = nowMicros()
	r.client = startTool[observed.Request](working, g.Client, "visit", serviceHost)
	r.updateClients()
	var operators []*toolStream[observed.Write]
	for i, m := range g.Machines {
		operators = append(operators, startTool[observed.Write](working, m.Name, "write", fmt.Sprintf("%s-%d", c.Name, i)))
	}

	scheduleErr := r.runSchedule(c.Steps(seed))
	if scheduleErr == nil {
		r.waitForRecovery(c)
		r.pause(trailingLoad)
	}
	endWork()
	r.record.Requests = r.client.waitAll()
	r.record.Ended = nowMicros()
	for _, o := range operators {
		r.record.Writes = append(r.record.Writes, mergeWrites(o.waitAll())...)
	}
	r.record.Ended = max(r.record.Ended, nowMicros())
	if err := cmp.Or(scheduleErr, ctx.Err()); err != nil {
		return nil, err
	}
	r.collectFinalState(baseline)
	endWatch()
	for i, m := range g.Machines {
		r.record.Nodes[i].Samples = r.watchers[m].waitAll()
	}
	return r.record, ctx.Err()
}

// chooseTargets waits until every node has been seen, and finds out who leads and which follower is which.
func (r *caseRun) chooseTargets(seed uint64) error {
	ctx, cancel := context.WithTimeout(r.ctx, leaderTimeout)
	defer cancel()
	err := testcluster.Poll(ctx, 50*time.Millisecond, func() error {
		for m, watcher := range r.watchers {
			if l := watcher.last(); l.At == 0 || l.Fault != "" {
				return fmt.Errorf("%s shows nothing of itself: %s", m.Instance, l.Fault)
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
		return fmt.Errorf("%d machines; a case takes three", len(r.Machines))
	}
	rand.New(rand.NewPCG(seed, 1)).Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	r.targets = map[Target]*machines.Machine{InitialLeader: leader, Follower: others[0], OtherFollower: others[1]}
	return nil
}

// waitForLeader waits for one that is alive and sees itself as that, and is not lost to clients.
func (r *caseRun) waitForLeader() (leader *machines.Machine, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, leaderTimeout)
	defer cancel()
	err = testcluster.Poll(ctx, 50*time.Millisecond, func() error {
		newest := uint64(0)
		for m, watcher := range r.watchers {
			if l := watcher.last(); l.IsLeader && l.Applied >= newest && l.At > r.lastInjection(m) && nowMicros()-l.At < time.Second.Microseconds() && !r.isLost(m.IP) {
				leader, newest = m, l.Applied
			}
		}
		if leader == nil {
			return errors.New("no node leads")
		}
		return nil
	})
	return leader, err
}

// lastInjection is when a machine was struck last: what it said before that is out of date.
func (r *caseRun) lastInjection(m *machines.Machine) (at int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.record.Injections {
		if b.Node == m.Instance {
			at = b.Injected
		}
	}
	return at
}

// resumeClients has clients use a machine again, as soon as that takes requests.
func (r *caseRun) resumeClients(m *machines.Machine, injection int) {
	ctx, cancel := context.WithTimeout(r.ctx, readyTimeout)
	defer cancel()
	if err := testcluster.Poll(ctx, 200*time.Millisecond, func() error {
		_, err := testcluster.Docker(ctx, "exec", r.Client, "curl", "-fsS", "-m", "1", "-o", "/dev/null", "http://"+m.IP+"/-/alive")
		return err
	}); err != nil {
		r.logf("%5.1f s  %s takes no requests: %v", r.elapsedSeconds(), m.Instance, err)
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

// setLost tells clients to leave an address alone, or not any more.
func (r *caseRun) setLost(ip string, alone bool) {
	r.mu.Lock()
	r.lost[ip] = alone
	r.mu.Unlock()
	r.updateClients()
}

// updateClients tells clients which addresses there are.
func (r *caseRun) updateClients() {
	r.mu.Lock()
	defer r.mu.Unlock()
	var there []string
	for _, m := range r.Machines {
		if !r.lost[m.IP] {
			there = append(there, m.IP)
		}
	}
	r.client.send(strings.Join(there, " "))
}

// waitForRecovery waits until all is well, and notes when that was.
func (r *caseRun) waitForRecovery(c Case) {
	if err := r.waitHealthy(r.ctx, c.RecoveryLimit+recoveryGrace); err != nil {
		r.record.RecoveryError = err.Error()
		r.logf("%5.1f s  not healed: %v", r.elapsedSeconds(), err)
		return
	}
	r.record.Recovered = nowMicros()
	r.logf("%5.1f s  all is well", r.elapsedSeconds())
}

func (r *caseRun) elapsedSeconds() float64 { return float64(nowMicros()-r.record.Began) / 1e6 }

func (r *caseRun) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
	}
}

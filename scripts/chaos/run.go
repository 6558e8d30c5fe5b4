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
	settled = 2 * time.Minute // until all is well before a case
	calm    = 2 * time.Second // of load after all is well again
	// slack is how much longer than its bound a case may take to heal until it is given up.
	slack = time.Minute
	// search is how long a step waits for its leader.
	search = 30 * time.Second
)

// run is a case on its way.
type run struct {
	*Ground
	ctx     context.Context // of the case; mends outlive it
	say     func(format string, args ...any)
	targets map[Target]*machines.Machine
	eyes    map[*machines.Machine]*stream[observed.Look]
	client  *stream[observed.Request]

	mu     sync.Mutex
	record *Record
	lost   map[string]bool // addresses that clients leave alone
	coming sync.WaitGroup  // machines that clients are to come back to
}

// Run carries out a case with the schedule of a seed, and gathers what there was to see. An error
// means that there was nothing to judge. say is told of each step.
func (g *Ground) Run(ctx context.Context, c Case, seed uint64, say func(format string, args ...any)) (record *Record, err error) {
	err = g.within(ctx, settings(c.Steps(seed)), func() (err error) {
		record, err = g.run(ctx, c, seed, say)
		return err
	})
	if err != nil { // its schedule has not come to the steps that give the next case its three containers
		err = errors.Join(err, anew()(g.Machines[0], context.WithoutCancel(ctx)))
	}
	return record, err
}

func (g *Ground) run(ctx context.Context, c Case, seed uint64, say func(format string, args ...any)) (*Record, error) {
	r := &run{Ground: g, ctx: ctx, say: say, eyes: map[*machines.Machine]*stream[observed.Look]{}, lost: map[string]bool{},
		record: &Record{Case: c.Name, Seed: seed, Within: c.Within.Microseconds()}}
	var err error
	if r.record.Ledger, err = newestLine(ctx, g.Machines[0]); err != nil {
		return nil, err
	}
	watching, endWatch := context.WithCancel(ctx)
	defer endWatch()
	for _, m := range g.Machines {
		r.eyes[m] = listen[observed.Look](watching, m.Name, "watch")
	}
	if err := r.choose(seed); err != nil {
		return nil, err
	}
	rest, err := r.rest()
	if err != nil {
		return nil, err
	}

	working, endWork := context.WithCancel(ctx)
	defer endWork()
	r.record.Began = now()
	r.client = listen[observed.Request](working, g.Client, "visit", host)
	r.visit()
	var operators []*stream[observed.Write]
	for i, m := range g.Machines {
		operators = append(operators, listen[observed.Write](working, m.Name, "write", fmt.Sprintf("%s-%d", c.Name, i)))
	}

	broken := r.carryOut(c.Steps(seed))
	if broken == nil {
		r.heal(c)
		r.pause(calm)
	}
	endWork()
	r.record.Requests = r.client.all()
	r.record.Ended = now()
	for _, o := range operators {
		r.record.Writes = append(r.record.Writes, known(o.all())...)
	}
	r.record.Ended = max(r.record.Ended, now())
	if err := cmp.Or(broken, ctx.Err()); err != nil {
		return nil, err
	}
	r.gather(rest)
	endWatch()
	for i, m := range g.Machines {
		r.record.Nodes[i].Looks = r.eyes[m].all()
	}
	return r.record, ctx.Err()
}

// choose waits until every node has been seen, and finds out who leads and which follower is which.
func (r *run) choose(seed uint64) error {
	ctx, cancel := context.WithTimeout(r.ctx, search)
	defer cancel()
	err := testcluster.Until(ctx, 50*time.Millisecond, func() error {
		for m, eye := range r.eyes {
			if l := eye.last(); l.At == 0 || l.Fault != "" {
				return fmt.Errorf("%s shows nothing of itself: %s", m.Instance, l.Fault)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	leader, err := r.leader()
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(r.Machines), func(m *machines.Machine) bool { return m == leader })
	if len(others) < 2 {
		return fmt.Errorf("%d machines; a case takes three", len(r.Machines))
	}
	rand.New(rand.NewPCG(seed, 1)).Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	r.targets = map[Target]*machines.Machine{First: leader, Follower: others[0], Other: others[1]}
	return nil
}

// leader waits for one that is alive and sees itself as that, and is not lost to clients.
func (r *run) leader() (leader *machines.Machine, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, search)
	defer cancel()
	err = testcluster.Until(ctx, 50*time.Millisecond, func() error {
		newest := uint64(0)
		for m, eye := range r.eyes {
			if l := eye.last(); l.Leads && l.Applied >= newest && l.At > r.lastBlow(m) && now()-l.At < time.Second.Microseconds() && !r.isLost(m.IP) {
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

// lastBlow is when a machine was struck last: what it said before that is out of date.
func (r *run) lastBlow(m *machines.Machine) (at int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.record.Strikes {
		if b.Node == m.Instance {
			at = b.Struck
		}
	}
	return at
}

// comeBack has clients use a machine again, as soon as that takes requests.
func (r *run) comeBack(m *machines.Machine, blow int) {
	ctx, cancel := context.WithTimeout(r.ctx, settled)
	defer cancel()
	if err := testcluster.Until(ctx, 200*time.Millisecond, func() error {
		_, err := testcluster.Docker(ctx, "exec", r.Client, "curl", "-fsS", "-m", "1", "-o", "/dev/null", "http://"+m.IP+"/-/alive")
		return err
	}); err != nil {
		r.say("%5.1f s  %s takes no requests: %v", r.since(), m.Instance, err)
		return
	}
	r.mu.Lock()
	r.record.Strikes[blow].Back = now()
	r.mu.Unlock()
	r.leave(m.IP, false)
}

func (r *run) isLost(ip string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lost[ip]
}

// leave tells clients to leave an address alone, or not any more.
func (r *run) leave(ip string, alone bool) {
	r.mu.Lock()
	r.lost[ip] = alone
	r.mu.Unlock()
	r.visit()
}

// visit tells clients which addresses there are.
func (r *run) visit() {
	r.mu.Lock()
	defer r.mu.Unlock()
	var there []string
	for _, m := range r.Machines {
		if !r.lost[m.IP] {
			there = append(there, m.IP)
		}
	}
	r.client.tell(strings.Join(there, " "))
}

// heal waits until all is well, and notes when that was.
func (r *run) heal(c Case) {
	if err := r.well(r.ctx, c.Within+slack); err != nil {
		r.record.Unhealed = err.Error()
		r.say("%5.1f s  not healed: %v", r.since(), err)
		return
	}
	r.record.Healed = now()
	r.say("%5.1f s  all is well", r.since())
}

func (r *run) since() float64 { return float64(now()-r.record.Began) / 1e6 }

func (r *run) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-r.ctx.Done():
	}
}

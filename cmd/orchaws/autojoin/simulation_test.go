package autojoin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

// simulation is a set of instances, each with an orchd, and a Store. Its clusters behave like real
// ones where it matters here: a leader needs a majority, a node joins as a non-voter and is
// promoted once it has kept up, and data on a lost disk is gone.
type simulation struct {
	mu        sync.Mutex
	random    *rand.Rand
	maxDelay  time.Duration // maximum delay before and after each call
	records   map[int][]byte
	instances map[string]*fakeInstance
	clusters  map[string]*fakeCluster
}

type fakeInstance struct {
	*simulation
	id             string
	up, terminated bool
	partitioned    bool   // from the other instances, but not from the store
	clusterID      string // the cluster on its disk
	initStarted    bool   // an Init has started and not finished
	cancel         context.CancelFunc
	done           chan struct{}
}

type fakeCluster struct {
	id        string
	members   map[string]time.Time // when each member joined
	voters    []string
	maxVoters int // highest number of voters so far
	services  int
}

var errRejected = errors.New("rejected")

func newSimulation(seed uint64, maxDelay time.Duration) *simulation {
	return &simulation{
		random:    rand.New(rand.NewPCG(seed, 0)),
		maxDelay:  maxDelay,
		records:   map[int][]byte{},
		instances: map[string]*fakeInstance{},
		clusters:  map[string]*fakeCluster{},
	}
}

// randomInt returns a random number in [0, n).
func (sim *simulation) randomInt(n int) int {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	return sim.random.IntN(n)
}

// call runs f between two random delays, during which the caller may be stopped.
func (sim *simulation) call(ctx context.Context, f func() error) error {
	sim.mu.Lock()
	before, after := time.Duration(sim.random.Int64N(int64(sim.maxDelay))), time.Duration(sim.random.Int64N(int64(sim.maxDelay)))
	sim.mu.Unlock()
	if !sleepCtx(ctx, before) {
		return ctx.Err()
	}
	sim.mu.Lock()
	err := f()
	sim.mu.Unlock()
	if !sleepCtx(ctx, after) {
		return ctx.Err()
	}
	return err
}

func sleepCtx(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

func (sim *simulation) Read(ctx context.Context, number int) (text []byte, err error) {
	return text, sim.call(ctx, func() error {
		if text = sim.records[number]; text == nil {
			return fs.ErrNotExist
		}
		return nil
	})
}

func (sim *simulation) Create(ctx context.Context, number int, text []byte) error {
	return sim.call(ctx, func() error {
		if sim.records[number] != nil {
			return fs.ErrExist
		}
		sim.records[number] = text
		return nil
	})
}

func (sim *simulation) Replace(ctx context.Context, number int, text []byte) error {
	return sim.call(ctx, func() error { sim.records[number] = text; return nil })
}

// reaches reports whether this instance can reach another one.
func (f *fakeInstance) reaches(id string) bool {
	o := f.instances[id]
	return o == f || o != nil && o.up && !o.partitioned && !f.partitioned
}

func (f *fakeInstance) Probe(ctx context.Context, addr, token string) error {
	return f.call(ctx, func() error {
		if o := f.instances[addr]; !f.reaches(addr) || o.clusterID == "" || !strings.HasPrefix(token, o.clusterID) {
			return errRejected
		}
		return nil
	})
}

func (f *fakeInstance) Terminated(ctx context.Context, ids []string) (gone map[string]bool, err error) {
	gone = map[string]bool{}
	return gone, f.call(ctx, func() error {
		for _, id := range ids {
			gone[id] = f.instances[id].terminated
		}
		return nil
	})
}

// isActiveMember reports whether this instance can reach a node that is in the cluster.
func (f *fakeInstance) isActiveMember(c *fakeCluster, id string) bool {
	return f.reaches(id) && f.instances[id].clusterID == c.id
}

// leader returns the first reachable voter, or "" without a majority.
func (f *fakeInstance) leader(c *fakeCluster) string {
	reachable := slices.DeleteFunc(slices.Clone(c.voters), func(id string) bool { return !f.isActiveMember(c, id) })
	if 2*len(reachable) <= len(c.voters) {
		return ""
	}
	for id, since := range c.members {
		if f.isActiveMember(c, id) && !slices.Contains(c.voters, id) && time.Since(since) > 5*time.Second {
			c.voters = append(c.voters, id)
		}
	}
	c.maxVoters = max(c.maxVoters, len(c.voters))
	slices.Sort(reachable)
	return reachable[0]
}

func (f *fakeInstance) ReadStatus(ctx context.Context) (status NodeStatus, err error) {
	return status, f.call(ctx, func() error {
		status = NodeStatus{Node: f.id}
		c := f.clusters[f.clusterID]
		if c == nil {
			return nil
		}
		status.Cluster, status.Leader, status.Services = c.id, f.leader(c), c.services
		status.Votes = len(c.voters)
		for id := range c.members {
			status.Nodes = append(status.Nodes, Peer{ID: id, Addr: id, Dead: !f.isActiveMember(c, id)})
		}
		return nil
	})
}

func (f *fakeInstance) Invite(ctx context.Context, fresh bool) (i Invitation, err error) {
	return i, f.call(ctx, func() error {
		if fresh && f.leader(f.clusters[f.clusterID]) == "" {
			return errRejected
		}
		i = Invitation{Token: f.clusterID + " token", Uses: 9, Expires: time.Now().Add(24 * time.Hour)}
		return nil
	})
}

func (f *fakeInstance) Remove(ctx context.Context, id string) error {
	return f.call(ctx, func() error {
		c := f.clusters[f.clusterID]
		if f.leader(c) == "" {
			return errRejected
		}
		return f.removeMember(c, id)
	})
}

// removeMember removes a node if the remaining voters have a majority without it.
func (f *fakeInstance) removeMember(c *fakeCluster, id string) error {
	voters, reachable := 0, 0
	for _, v := range c.voters {
		if v == id {
			continue
		}
		voters++
		if f.isActiveMember(c, v) {
			reachable++
		}
	}
	if 2*reachable <= voters {
		return errRejected
	}
	delete(c.members, id)
	c.voters = slices.DeleteFunc(c.voters, func(v string) bool { return v == id })
	return nil
}

func (f *fakeInstance) Init(ctx context.Context) error {
	if err := f.call(ctx, func() error { f.initStarted = true; return nil }); err != nil {
		return err
	}
	return f.call(ctx, func() error {
		if f.clusterID == "" {
			f.clusterID, f.initStarted = fmt.Sprintf("c%d-by-%s", len(f.clusters)+1, f.id), false
			f.clusters[f.clusterID] = &fakeCluster{id: f.clusterID, members: map[string]time.Time{f.id: time.Now()}, voters: []string{f.id}}
		}
		return nil
	})
}

func (f *fakeInstance) Join(ctx context.Context, addr, token string) error {
	return f.call(ctx, func() error {
		via := f.instances[addr]
		c := f.clusters[via.clusterID]
		switch {
		case f.initStarted:
			return ErrInitInterrupted
		case f.clusterID != "" || !f.reaches(addr) || c == nil || !strings.HasPrefix(token, c.id) || via.leader(c) == "":
			return errRejected
		case c.members[f.id].IsZero():
		default: // the node has lost its data, including its votes
			if err := via.removeMember(c, f.id); err != nil {
				return err
			}
		}
		f.clusterID, c.members[f.id] = c.id, time.Now()
		return nil
	})
}

func (f *fakeInstance) Abandon(ctx context.Context) error {
	return f.call(ctx, func() error {
		if c := f.clusters[f.clusterID]; c != nil && c.services > 0 {
			panic("a cluster with a service was abandoned")
		}
		f.clusterID, f.initStarted = "", false
		return nil
	})
}

// start boots a new or stopped instance.
func (sim *simulation) start(id string) {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	instance := sim.instances[id]
	if instance == nil {
		instance = &fakeInstance{simulation: sim, id: id}
		sim.instances[id] = instance
	}
	if instance.up || instance.terminated {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	instance.up, instance.cancel, instance.done = true, cancel, make(chan struct{})
	controller := New(Config{
		Interval:    5 * time.Second,
		PeerTimeout: 2 * time.Minute,
		Logger:      slog.New(slog.DiscardHandler),
		SetStatus:   func(string) {},
	}, sim, instance, instance, instance)
	go func(ended chan struct{}) {
		defer close(ended)
		controller.Run(ctx)
	}(instance.done)
}

// stop stops an instance immediately, and optionally terminates it.
func (sim *simulation) stop(id string, terminate bool) {
	sim.mu.Lock()
	instance := sim.instances[id]
	if instance == nil || !instance.up {
		if instance != nil {
			instance.terminated = instance.terminated || terminate
		}
		sim.mu.Unlock()
		return
	}
	instance.up, instance.terminated = false, terminate
	instance.cancel()
	sim.mu.Unlock()
	<-instance.done
}

// checkOneCluster returns nil if all running instances are the voters of one cluster that has a
// leader and that the record names.
func (sim *simulation) checkOneCluster() error {
	sim.mu.Lock()
	defer sim.mu.Unlock()
	var up []string
	in := map[string]bool{}
	for id, m := range sim.instances {
		if m.up {
			up = append(up, id)
			in[m.clusterID] = true
		}
	}
	slices.Sort(up)
	for id := range in {
		c := sim.clusters[id]
		if len(in) > 1 || c == nil || sim.instances[up[0]].leader(c) == "" {
			break
		}
		slices.Sort(c.voters)
		record, err := Newest(context.Background(), lockedStore{sim}, 1)
		if err != nil || record.Cluster != id || !slices.Equal(c.voters, up) {
			return fmt.Errorf("cluster %s has voters %v, want %v; record %d names %q, %v",
				id, c.voters, up, record.Number, record.Cluster, err)
		}
		return nil
	}
	return fmt.Errorf("instances %v are in clusters %v, want one cluster with a leader", up, in)
}

// lockedStore reads the records for a caller that holds the simulation's lock.
type lockedStore struct{ *simulation }

func (s lockedStore) Read(_ context.Context, number int) ([]byte, error) {
	if text := s.records[number]; text != nil {
		return text, nil
	}
	return nil, fs.ErrNotExist
}

package sampling

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

// responseFixture runs the reporter of n1 while build 3 replaces the good build 1 and the
// superseded build 2. Node n3 does not respond.
type responseFixture struct {
	state    atomic.Pointer[fsm.State]
	changed  chan struct{}
	noLeader atomic.Bool
	mu       sync.Mutex
	counts   []proxy.BuildResponses
	proxy    *proxy.Proxy // if set, it replaces counts
	stop     func()
}

func stateDuringRollout() *fsm.State {
	return &fsm.State{
		Level: fsm.TrafficLevel, Nodes: []fsm.Node{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}},
		Services: []fsm.Service{{Name: "web", Revisions: []fsm.Revision{
			{Number: 1, Build: 1, Outcome: fsm.Good}, {Number: 2, Build: 2, Outcome: fsm.Replaced}, {Number: 3, Build: 3, Outcome: fsm.Rolling}}}},
		Containers: []fsm.Container{{Service: "web", Number: 1, Build: 1, Status: true}, {Service: "web", Number: 2, Build: 3}},
	}
}

func (f *responseFixture) View() *fsm.State                     { return f.state.Load() }
func (f *responseFixture) Subscribe() (<-chan struct{}, func()) { return f.changed, func() {} }

func (f *responseFixture) start() {
	f.counts = nil
	r := &ResponseReporter{self: "n1", views: f, windows: make(chan responseWindow, maxQueuedWindows), log: slog.New(slog.DiscardHandler)}
	r.counts = func() []proxy.BuildResponses {
		f.mu.Lock()
		defer f.mu.Unlock()
		return slices.Clone(f.counts)
	}
	if f.proxy != nil {
		r.counts = f.proxy.BuildResponses
	}
	r.ping = func(ctx context.Context, node string) error {
		if node == "n3" {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	r.propose = func(ctx context.Context, c fsm.Command) (any, error) {
		if f.noLeader.Load() {
			<-ctx.Done()
			return nil, errors.New("no leader")
		}
		next, result, err := fsm.Apply(f.View(), 1, 1, 0, c)
		f.state.Store(next)
		return result, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var group errgroup.Group
	group.Go(func() error { return r.Sample(ctx) })
	group.Go(func() error { return r.Report(ctx) })
	f.stop = func() { cancel(); group.Wait() }
	time.Sleep(responseInterval / 2) // the test acts between the samples
}

func (f *responseFixture) respond(build uint64, node string, failures, requests uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.IndexFunc(f.counts, func(c proxy.BuildResponses) bool { return c.Build == build && c.Node == node })
	if i < 0 {
		i, f.counts = len(f.counts), append(f.counts, proxy.BuildResponses{Service: "web", Build: build, Node: node})
	}
	f.counts[i].Failures += failures
	f.counts[i].Requests += requests
}

// serveSecond has both versions respond within one window.
func (f *responseFixture) serveSecond(failures, requests, oldFailures, oldRequests uint64) {
	f.respond(3, "n2", failures, requests)
	f.respond(1, "n1", oldFailures, oldRequests)
	time.Sleep(responseInterval)
}

func TestResponseReporter(t *testing.T) {
	for name, c := range map[string]struct {
		want    string
		exceeds bool
		traffic func(*responseFixture)
	}{
		"only the same seconds count": {"14 of 200 failed, against 0 of 900", true, func(f *responseFixture) {
			f.serveSecond(0, 0, 0, 500)
			f.serveSecond(14, 200, 0, 900)
			f.serveSecond(500, 500, 0, 0)
		}},
		"a quiet service": {"1 of 1 failed, against 0 of 1", false, func(f *responseFixture) {
			f.serveSecond(0, 0, 0, 1)
			f.serveSecond(1, 1, 0, 0)
		}},
		"a late outage without a leader": {"90 of 200 failed, against 10 of 910", false, func(f *responseFixture) {
			f.noLeader.Store(true)
			f.serveSecond(0, 10, 0, 100)
			f.serveSecond(0, 100, 0, 800)
			f.serveSecond(90, 90, 10, 10)
			f.noLeader.Store(false)
		}},
		"an outage as the new container enters": {"50 of 50 failed, against 50 of 50", false, func(f *responseFixture) {
			f.respond(1, "n1", 0, 900)
			v := stateDuringRollout()
			v.Containers[1].Status = true
			f.state.Store(v)
			f.changed <- struct{}{}
			synctest.Wait()
			f.serveSecond(50, 50, 50, 50)
		}},
		"a lost node": {"1 of 100 failed, against 0 of 100", false, func(f *responseFixture) {
			f.respond(3, "n3", 100, 100)
			f.serveSecond(1, 100, 0, 100)
		}},
		"a superseded build": {"50 of 50 failed, against 0 of 50", true, func(f *responseFixture) {
			f.respond(2, "n2", 500, 500)
			f.serveSecond(50, 50, 0, 50)
		}},
		"a restarted daemon": {"2 of 150 failed, against 0 of 150", false, func(f *responseFixture) {
			f.serveSecond(1, 100, 0, 100)
			f.stop()
			f.start()
			f.serveSecond(1, 50, 0, 50)
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &responseFixture{changed: make(chan struct{})}
			f.state.Store(stateDuringRollout())
			f.start()
			c.traffic(f)
			time.Sleep(time.Minute)
			f.stop()
			if got := f.View().Services[0].Newest().Responses; got.Summary() != c.want || got.Exceeds("5%") != c.exceeds {
				t.Errorf("%s: %s, exceeds 5%%: %v; want %s, %v", name, got.Summary(), got.Exceeds("5%"), c.want, c.exceeds)
			}
		})
	}
}

func TestResponsesAreCountedOnlyDuringAnUpdate(t *testing.T) {
	for name, change := range map[string]func(*fsm.State){
		"a lower level":    func(v *fsm.State) { v.Level-- },
		"a TCP service":    func(v *fsm.State) { v.Services[0].Spec.Protocol = appspec.TCP },
		"an ended rollout": func(v *fsm.State) { v.Services[0].Revisions[2].Outcome = fsm.Failed },
		"a good build":     func(v *fsm.State) { v.Services[0].Revisions[2].Build = 1 },
		"no old container": func(v *fsm.State) { v.Containers[0].Build = 3 },
	} {
		v := stateDuringRollout()
		if change(v); fsm.CountsBuilds(v, v.Services[0]) {
			t.Errorf("%s: responses are counted", name)
		}
	}
}

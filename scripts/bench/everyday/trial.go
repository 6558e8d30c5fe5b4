package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"

	"orch/scripts/testkit/testcluster"
)

const readRuns = 3

// trial is one run of a case at one size, either under orch or under Compose.
type trial struct {
	*bench
	cluster *testcluster.Cluster // nil under Compose

	size                int
	random              *rand.Rand
	project, projectDir string
	services            []*service
	app                 string // its path, as a container sees it
	isSettled           bool   // nothing has changed since the last wait for a quiet machine

	registry         *httptest.Server // nil in most cases
	registryRequests atomic.Int64
	pulledImage      string
}

// runTrial runs the steps of a case on a new cluster, or under Compose if binaries is nil. A command that fails
// is recorded, and is no error of the trial.
func (b *bench) runTrial(
	ctx context.Context, c benchCase, size int, binaries *testcluster.Binaries, record func(step int, s sample),
) (err error) {
	t := &trial{bench: b, size: size, random: rand.New(rand.NewPCG(b.seed, 0)), app: "/app"}
	t.project = fmt.Sprintf("everyday%08x", rand.Uint32())
	t.projectDir = filepath.Join(b.dir, t.project)
	defer func() { err = errors.Join(err, t.remove()) }()

	if err := errors.Join(c.shape(t), t.writeProject("1", "1")); err != nil {
		return err
	}
	if binaries != nil {
		if err := t.startCluster(ctx, *binaries, c); err != nil {
			return err
		}
	}

	var failedChange error
	for i, st := range c.steps {
		act := st.orch
		if t.cluster == nil {
			act = st.compose
		}
		if act == nil {
			continue
		}
		if failedChange != nil { // the step would have less to do, and look fast
			record(i, sample{err: failedChange})
			continue
		}

		s := t.runStep(ctx, st, act)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if s.err != nil && !st.onlyReads {
			failedChange = fmt.Errorf("not run after an earlier failure: %w", s.err)
		}
		record(i, s)
	}
	return nil
}

func (t *trial) startCluster(ctx context.Context, binaries testcluster.Binaries, c benchCase) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	var flags []string
	if c.onProcesses {
		binaries.Engine = "process"
		t.app = filepath.Join(t.dir, "app")
		flags = append(flags, "--process-image="+t.image+"="+t.app)
	}
	if t.registry != nil {
		flags = append(flags, "--registries=auto")
	}

	t.cluster = testcluster.New(&binaries, t.projectDir+"-nodes", t.nodes)
	for _, n := range t.cluster.Nodes {
		n.ExtraArgs = flags
	}
	return t.cluster.Up(ctx, "")
}

// remove removes what the trial has started. Docker first gets time to finish what an interrupted command began.
func (t *trial) remove() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), t.timeout)
	defer cancel()

	if t.cluster == nil {
		settle(ctx)
		err = command("down --timeout 0")(ctx, t).err
	} else {
		for _, n := range t.cluster.Nodes {
			n.Kill()
		}
		settle(ctx)
		err = errors.Join(t.cluster.Down(), os.RemoveAll(t.cluster.Dir))
	}

	if t.registry != nil {
		t.registry.Close()
		testcluster.Docker(ctx, "rmi", "-f", t.pulledImage) // it may not have been pulled
	}
	return errors.Join(err, os.RemoveAll(t.projectDir))
}

func (t *trial) runStep(ctx context.Context, st step, act action) sample {
	if st.first != "" {
		if err := t.writeProject(st.first, st.rest); err != nil {
			return sample{err: err}
		}
	}
	if !t.isSettled {
		settle(ctx)
	}
	t.isSettled = st.onlyReads

	ctx, cancel := context.WithTimeoutCause(ctx, t.timeout, fmt.Errorf("not done after %s", t.timeout))
	defer cancel()

	if st.onlyReads {
		var runs []sample
		for range readRuns {
			runs = append(runs, act(ctx, t))
		}
		return summarize(runs)
	}

	if t.cluster == nil {
		return act(ctx, t)
	}
	if st.underTraffic {
		act = withTraffic(act)
	}
	s := act(ctx, t)
	if s.err == nil && st.first != "" {
		s.err = t.checkVersion(ctx, 0, st.first)
		if last := len(t.services) - 1; last > 0 {
			s.err = errors.Join(s.err, t.checkVersion(ctx, last, st.rest))
		}
	}
	return s
}

// withTraffic sends light traffic to the first, the middle and the last service during an action.
func withTraffic(act action) action {
	return func(ctx context.Context, t *trial) sample {
		last := len(t.services) - 1
		traffic := testcluster.LightTraffic{{Host: hostName(0)}, {Host: hostName(last / 2)}, {Host: hostName(last)}}
		trafficCtx, stopTraffic := context.WithCancel(ctx)
		var sending sync.WaitGroup
		sending.Go(func() { traffic.Run(trafficCtx, t.cluster.Nodes) })

		s := act(ctx, t)
		stopTraffic()
		sending.Wait()

		for _, load := range traffic {
			s.failedRequests += len(load.Failures())
			s.requests += len(load.Failures()) + int(load.OK.Load())
		}
		return s
	}
}

func (t *trial) checkVersion(ctx context.Context, service int, want string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, t.cluster.Nodes[0].URL("/"), nil)
	if err != nil {
		return err
	}
	request.Host = hostName(service)

	got, err := fetch(request)
	if err == nil && string(got) != want {
		return fmt.Errorf("the command succeeded, but %s has version %q instead of %q", serviceName(service), got, want)
	}
	return err
}

// settle waits for up to 3 s until the machine uses less than half a core, so that a command does not pay for the
// work that the previous one has left behind.
func settle(ctx context.Context) {
	const window = 150 * time.Millisecond
	busySeconds := func() float64 {
		proc, _ := procfs.NewDefaultFS()
		stat, _ := proc.Stat() // without it, nothing is waited for
		return stat.CPUTotal.User + stat.CPUTotal.Nice + stat.CPUTotal.System
	}

	for range 20 {
		before := busySeconds()
		if pause(ctx, window) != nil || busySeconds()-before < window.Seconds()/2 {
			return
		}
	}
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

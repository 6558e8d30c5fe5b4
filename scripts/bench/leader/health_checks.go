package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"orch/agent/control"
	"orch/fsm"
)

// printHealthChecks measures a leader that health-checks real HTTP servers, first at the normal
// rate of once per second and then as fast as it can.
func printHealthChecks(ctx context.Context, out io.Writer, nodes, rows int, duration time.Duration) error {
	c, err := startContainers(rows)
	if err != nil {
		return err
	}
	defer c.stop()
	fmt.Fprintln(out)
	for _, p := range []struct {
		what     string
		interval time.Duration
	}{{"once per second", time.Second}, {"as fast as possible", time.Millisecond}} {
		checks, cpu, err := c.measureHealthChecks(ctx, nodes, rows, p.interval, duration)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%d containers checked %s: %.0f checks per second using %.0f%% of a core (including the servers), or %.0f per full core\n",
			rows, p.what, checks/duration.Seconds(), 100*cpu.Seconds()/duration.Seconds(), checks/cpu.Seconds())
	}
	return nil
}

// fakeContainers is a set of healthy HTTP servers on loopback.
type fakeContainers struct {
	addrs   []string
	server  *http.Server
	serving errgroup.Group
	checks  atomic.Int64
}

func startContainers(n int) (*fakeContainers, error) {
	c := &fakeContainers{}
	c.server = &http.Server{ReadHeaderTimeout: time.Minute,
		Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { c.checks.Add(1) })}
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			c.stop()
			return nil, err
		}
		c.addrs = append(c.addrs, l.Addr().String())
		c.serving.Go(func() error { return c.server.Serve(l) })
	}
	return c, nil
}

func (c *fakeContainers) stop() {
	c.server.Close()
	c.serving.Wait() // returns http.ErrServerClosed
}

// measureHealthChecks starts a new leader, waits until it has checked every container once, and then
// counts health checks for the given duration.
func (c *fakeContainers) measureHealthChecks(ctx context.Context, nodes, rows int, interval, duration time.Duration) (checks float64, cpu time.Duration, err error) {
	l := newMemoryLog(newState(nodes, rows, maxRowsPerService))
	ctl := control.New(control.Config{
		Node: l.View().Nodes[0].ID, Interval: interval, Now: func() int64 { return time.Now().UnixMilli() }, Jitter: func() float64 { return 0 },
		DialAddr: func(_ *fsm.State, row fsm.Container) string { return c.addrs[row.Port-firstPort] },
	}, l, l, l, l, l)
	ctx, cancel := context.WithCancel(ctx)
	leadership, ended := make(chan bool, 1), make(chan error, 1)
	leadership <- true
	go func() { ended <- ctl.Run(ctx, leadership) }()
	defer func() {
		cancel()
		err = errors.Join(err, <-ended)
	}()
	if err := l.waitForFirstRound(ctx); err != nil {
		return 0, 0, err
	}
	before, used := c.checks.Load(), cpuTime()
	select {
	case <-time.After(duration):
	case <-ctx.Done():
		return 0, 0, context.Cause(ctx)
	}
	checks, cpu = float64(c.checks.Load()-before), cpuTime()-used
	for _, row := range l.View().Containers {
		if !row.Status || row.Generation != 1 {
			return 0, 0, fmt.Errorf("%s/%d became unhealthy: %s: the machine is too busy for this benchmark", row.Service,
				row.Number, row.Reason)
		}
	}
	return checks, cpu, nil
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

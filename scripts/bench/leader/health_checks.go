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

// printPolls measures a leader that health-checks real HTTP servers, first at the normal rate of
// once per second and then as fast as it can.
func printPolls(ctx context.Context, out io.Writer, nodes, rows int, duration time.Duration) error {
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
		polls, cpu, err := c.measurePolling(ctx, nodes, rows, p.interval, duration)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%d containers checked %s: %.0f checks per second using %.0f%% of a core (including the servers), or %.0f per full core\n",
			rows, p.what, polls/duration.Seconds(), 100*cpu.Seconds()/duration.Seconds(), polls/cpu.Seconds())
	}
	return nil
}

// fakeContainers is a set of healthy HTTP servers on loopback.
type fakeContainers struct {
	addrs   []string
	server  *http.Server
	serving errgroup.Group
	polls   atomic.Int64
}

func startContainers(n int) (*fakeContainers, error) {
	c := &fakeContainers{}
	c.server = &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) { c.polls.Add(1) })}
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

// measurePolling starts a new leader, waits until it has checked every container once, and then
// counts health checks for the given duration.
func (c *fakeContainers) measurePolling(ctx context.Context, nodes, rows int, interval, duration time.Duration) (polls float64, cpu time.Duration, err error) {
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
	if err := l.waitForFirstPoll(ctx); err != nil {
		return 0, 0, err
	}
	before, used := c.polls.Load(), cpuTime()
	select {
	case <-time.After(duration):
	case <-ctx.Done():
		return 0, 0, context.Cause(ctx)
	}
	polls, cpu = float64(c.polls.Load()-before), cpuTime()-used
	for _, row := range l.View().Containers {
		if !row.Status || row.Generation != 1 {
			return 0, 0, fmt.Errorf("%s/%d became unhealthy: %s: the machine is too busy for this benchmark", row.Service, row.Number, row.Reason)
		}
	}
	return polls, cpu, nil
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

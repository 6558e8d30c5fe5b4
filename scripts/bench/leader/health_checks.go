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

// printPolls has a leader poll real HTTP servers: once a second, as it does, and then as often as
// it can.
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
	}{{"each once a second", time.Second}, {"as often as it can", time.Millisecond}} {
		polls, cpu, err := c.measurePolling(ctx, nodes, rows, p.interval, duration)
		if err != nil {
			return err
		}
		fmt.Fprintf(out, "%d containers polled %s: %.0f polls a second by %.0f%% of a core, their servers included: %.0f for a whole one\n",
			rows, p.what, polls/duration.Seconds(), 100*cpu.Seconds()/duration.Seconds(), polls/cpu.Seconds())
	}
	return nil
}

// fakeContainers are HTTP servers on loopback, which are well.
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
	c.serving.Wait() // says that they were closed
}

// measurePolling has a new leader poll them for a while, once it has seen all of them.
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
			return 0, 0, fmt.Errorf("%s/%d is not well any more: %s: the machine is too busy to measure this", row.Service, row.Number, row.Reason)
		}
	}
	return polls, cpu, nil
}

// cpuTime is the time that this process has had of it.
func cpuTime() time.Duration {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t) != nil {
		return 0
	}
	return time.Duration(t.Nano())
}

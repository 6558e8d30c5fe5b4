package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"orch/proxy"
	"orch/proxy/turns"
)

// fakeLeader hands out turns with the latency of a Raft commit on three nodes.
type fakeLeader struct{ turn atomic.Uint64 }

// commitLatency is the duration of one Apply on three voters with fsync.
const commitLatency = 1100 * time.Microsecond

// Take implements turns.Counter.
func (l *fakeLeader) Take(ctx context.Context, r turns.TakeRequest) (uint64, error) {
	select {
	case <-time.After(commitLatency):
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	return l.turn.Add(uint64(r.Count)) - uint64(r.Count), nil
}

// Suspect implements proxy.Suspects.
func (l *fakeLeader) Suspect(string, int, uint64, string) {}

// runProxy runs orch's proxy on its own. The first address in -addr is the listen address and the
// rest are backends. -profile names a file here.
func runProxy(ctx context.Context, o options) error {
	procs, err := strconv.Atoi(o.procs)
	if err != nil || procs < 0 {
		return fmt.Errorf("-procs %q: expected a number", o.procs)
	}
	runtime.GOMAXPROCS(procs) // 0 keeps the default
	proxy.Tune()              // the only runtime setting that orchd changes
	if o.profile != "" {
		f, err := os.Create(o.profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	addrs := strings.Split(o.addr, ",")
	l, err := proxy.Listen(ctx, addrs[0])
	if err != nil {
		return err
	}
	secure, err := proxy.Listen(ctx, o.tlsAddr)
	if err != nil {
		return err
	}
	if secure, err = proxy.NewTLSListener(secure, o.cert, o.cert, os.ReadFile); err != nil {
		return err
	}
	s := proxy.Service{
		Name: "bench", Routes: []string{"/"}, Mode: string(turns.Leased), Timeout: 30 * time.Second, MaxBody: 16 << 20,
		Buffer: true, KeepAliveIfBusy: true,
	}
	for i, a := range addrs[1:] {
		s.Rows = append(s.Rows, proxy.Row{Number: i + 1, Generation: 1, Node: "n1", Addr: a, Direct: true})
	}
	c := &fakeLeader{}
	p := proxy.New(proxy.Config{Node: "n1", SpoolDir: os.TempDir()}, c, c)
	p.SetTable(proxy.Table{Index: 1, BatchTurns: true, Services: []proxy.Service{s}})
	return p.Run(ctx, l, secure)
}

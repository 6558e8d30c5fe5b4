package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/beside"
	"orch/agent/systemd"
	"orch/proxy"
)

// ErrTakenOver ends a node's work, but not yet its service.
var ErrTakenOver = errors.New("another orchd takes over")

// Successor is the orchd that takes over from this one, once it has come. This one gives up
// its log, its folder and all ports but the public ones, where it serves on until the successor
// does, and ends with its last connection.
type Successor struct {
	cfg          Config
	log          *slog.Logger
	proxy        *proxy.Proxy
	turns        *turnSource
	predecessor  *Predecessor          // who may still end connections too
	nodeCtx      context.Context       // of this node's work
	stopNode     func(cause error)     // ends it
	listeners    func() []net.Listener // the public ones
	longestDrain func() time.Duration  // what connections get

	pid         atomic.Int64 // of its process; 0 until it has come
	conn        *beside.Line
	tasks       errgroup.Group // what goes on beside it
	servingCtx  context.Context
	stopServing context.CancelCauseFunc // of on
}

func newSuccessor(n *Node, t *turnSource) *Successor {
	s := &Successor{cfg: n.cfg, log: n.log, proxy: n.proxy, turns: t, predecessor: n.predecessor, nodeCtx: n.ctx, stopNode: n.stop, longestDrain: n.longestDrain}
	if s.predecessor != nil {
		s.predecessor.proxy = n.proxy
	}
	s.servingCtx, s.stopServing = context.WithCancelCause(context.WithoutCancel(n.ctx))
	return s
}

// Wait waits for the successor, and closes l.
func (s *Successor) Wait(ctx context.Context, l net.Listener) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	for {
		conn, err := l.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				conn.Close()
			}
			return nil
		case err != nil:
			return fmt.Errorf("wait for the next orchd: %w", err)
		}
		peer := beside.NewLine(conn.(*net.UnixConn))
		pid, err := s.offerSockets(peer)
		if err != nil {
			peer.Close()
			s.log.Warn("another orchd did not take over", "reason", err)
			continue
		}
		s.stopNode(ErrTakenOver)
		if !errors.Is(context.Cause(s.nodeCtx), ErrTakenOver) { // it was told to end just before
			return peer.Close()
		}
		s.log.Info("another orchd takes over", "pid", pid)
		s.conn = peer
		s.pid.Store(int64(pid))
		return nil
	}
}

// offerSockets shows a process what there is to take, and returns its number if it does.
func (s *Successor) offerSockets(conn *beside.Line) (pid int, err error) {
	sockets, done, err := s.cfg.Sockets.With(s.listeners()...)
	defer done()
	if err != nil {
		return 0, err
	}
	if err := conn.Greet(message{SocketNames: sockets.Names(), SystemdEnv: systemd.Told()}, sockets); err != nil {
		return 0, err
	}
	var w message
	if err := conn.Hear(&w, time.Now().Add(takeOverTimeout)); err != nil {
		return 0, err
	}
	if w.TakeOverPID == 0 {
		return 0, errors.New("it says something else")
	}
	return w.TakeOverPID, nil
}

// takeOverTimeout is what a process gets to say whether it takes over: it has only to look.
const takeOverTimeout = 5 * time.Second

// TookOver says whether this node has been relieved.
func (s *Successor) TookOver() bool { return s.pid.Load() != 0 }

// RunUntilReplaced runs what outlives this node's work where it is relieved: f ends with ctx, or then
// when the successor serves.
func (s *Successor) RunUntilReplaced(ctx context.Context, f func(context.Context) error) error {
	done := make(chan error, 1)
	s.tasks.Go(func() error {
		err := f(s.servingCtx)
		done <- err
		return err
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	if errors.Is(context.Cause(ctx), ErrTakenOver) {
		return nil
	}
	s.stopServing(context.Cause(ctx))
	return <-done
}

// Finish leaves this node to the successor, and returns when the last connection has ended:
// soon, where the successor ends or told does.
func (s *Successor) Finish(ctx context.Context) error {
	systemd.HandOver(int(s.pid.Load()))
	last := s.currentInFlight()
	s.conn.Say(message{Released: true, InFlight: &last}) // who does not hear it has ended, as heed finds
	until, cut := context.WithCancel(context.Background())
	defer cut()
	cutAfterDrain := func() { time.AfterFunc(drainTimeout, cut) }
	var reader sync.WaitGroup
	reader.Go(func() {
		s.readMessages(until, cut)
		cutAfterDrain() // nobody speaks for this process any more
	})
	defer context.AfterFunc(ctx, func() {
		if s.servingCtx.Err() == nil { // the successor does not serve yet, and is to end too
			s.conn.Close()
		}
		cutAfterDrain()
	})()
	ended := make(chan error, 1)
	go func() { ended <- s.tasks.Wait() }()
	tick := time.NewTicker(inFlightInterval)
	defer tick.Stop()
	for {
		var err error
		running := true
		select {
		case err = <-ended:
			running = false
		case <-tick.C:
		}
		if now := s.currentInFlight(); !now.equal(last) {
			last = now
			s.conn.Say(message{InFlight: &now})
		}
		if !running {
			s.log.Info("the last connection of before has ended")
			s.conn.Close()
			reader.Wait()
			return err
		}
	}
}

// readMessages does what the successor says, until it has ended.
func (s *Successor) readMessages(until context.Context, cut func()) {
	defer s.stopServing(proxy.Relieved{Until: until})
	for {
		var w message
		if s.conn.Hear(&w, time.Time{}) != nil {
			return
		}
		if w.Table != nil && w.Table.Index > s.proxy.Serving() { // a log is read from its beginning
			s.proxy.Follow(*w.Table)
			s.predecessor.SetTable(*w.Table)
		}
		if w.Serving {
			time.AfterFunc(s.longestDrain(), cut)
			s.stopServing(proxy.Relieved{Until: until})
		}
	}
}

// currentInFlight is what this process still has, and the one before it.
func (s *Successor) currentInFlight() inFlight {
	now := inFlight{Index: s.proxy.Serving(), Loads: s.proxy.InFlight(), Served: s.turns.unreportedCounts()}
	now.Index, now.Loads = s.predecessor.MergeLoads(now.Index, now.Loads)
	slices.SortFunc(now.Loads, compareLoads)
	return now
}

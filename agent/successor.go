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

// errRelieved ends a node's work, but not yet its service.
var errRelieved = errors.New("another orchd takes over")

// successor is the orchd that takes over from this one, once it has come. This one gives up
// its log, its folder and all ports but the public ones, where it serves on until the successor
// does, and ends with its last connection.
type successor struct {
	cfg     Config
	log     *slog.Logger
	proxy   *proxy.Proxy
	turns   *turns
	before  *forerunner           // who may still end connections too
	life    context.Context       // of this node's work
	relieve func(cause error)     // ends it
	open    func() []net.Listener // the public ones
	drain   func() time.Duration  // what connections get

	pid   atomic.Int64 // of its process; 0 until it has come
	line  *beside.Line
	going errgroup.Group // what goes on beside it
	on    context.Context
	end   context.CancelCauseFunc // of on
}

func newSuccessor(n *Node, t *turns) *successor {
	s := &successor{cfg: n.cfg, log: n.log, proxy: n.proxy, turns: t, before: n.before, life: n.life, relieve: n.leaving, drain: n.longestDrain}
	if s.before != nil {
		s.before.proxy = n.proxy
	}
	s.on, s.end = context.WithCancelCause(context.WithoutCancel(n.life))
	return s
}

// await waits for the successor, and closes l.
func (s *successor) await(ctx context.Context, l net.Listener) error {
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
		line := beside.NewLine(conn.(*net.UnixConn))
		pid, err := s.greet(line)
		if err != nil {
			line.Close()
			s.log.Warn("another orchd did not take over", "reason", err)
			continue
		}
		s.relieve(errRelieved)
		if !errors.Is(context.Cause(s.life), errRelieved) { // it was told to end just before
			return line.Close()
		}
		s.log.Info("another orchd takes over", "pid", pid)
		s.line = line
		s.pid.Store(int64(pid))
		return nil
	}
}

// greet shows a process what there is to take, and returns its number if it does.
func (s *successor) greet(line *beside.Line) (pid int, err error) {
	sockets, done, err := s.cfg.Sockets.With(s.open()...)
	defer done()
	if err != nil {
		return 0, err
	}
	if err := line.Greet(word{Names: sockets.Names(), Manager: systemd.Told()}, sockets); err != nil {
		return 0, err
	}
	var w word
	if err := line.Hear(&w, time.Now().Add(answerTime)); err != nil {
		return 0, err
	}
	if w.Take == 0 {
		return 0, errors.New("it says something else")
	}
	return w.Take, nil
}

// answerTime is what a process gets to say whether it takes over: it has only to look.
const answerTime = 5 * time.Second

// came says whether this node has been relieved.
func (s *successor) came() bool { return s.pid.Load() != 0 }

// beside runs what outlives this node's work where it is relieved: f ends with ctx, or then
// when the successor serves.
func (s *successor) beside(ctx context.Context, f func(context.Context) error) error {
	done := make(chan error, 1)
	s.going.Go(func() error {
		err := f(s.on)
		done <- err
		return err
	})
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
	}
	if errors.Is(context.Cause(ctx), errRelieved) {
		return nil
	}
	s.end(context.Cause(ctx))
	return <-done
}

// finish leaves this node to the successor, and returns when the last connection has ended:
// soon, where the successor ends or told does.
func (s *successor) finish(told context.Context) error {
	systemd.HandOver(int(s.pid.Load()))
	last := s.held()
	s.line.Say(word{Yours: true, Held: &last}) // who does not hear it has ended, as heed finds
	until, cut := context.WithCancel(context.Background())
	defer cut()
	soon := func() { time.AfterFunc(drainTimeout, cut) }
	var heeding sync.WaitGroup
	heeding.Go(func() {
		s.heed(until, cut)
		soon() // nobody speaks for this process any more
	})
	defer context.AfterFunc(told, func() {
		if s.on.Err() == nil { // the successor does not serve yet, and is to end too
			s.line.Close()
		}
		soon()
	})()
	ended := make(chan error, 1)
	go func() { ended <- s.going.Wait() }()
	tick := time.NewTicker(heldInterval)
	defer tick.Stop()
	for {
		var err error
		going := true
		select {
		case err = <-ended:
			going = false
		case <-tick.C:
		}
		if now := s.held(); !now.equal(last) {
			last = now
			s.line.Say(word{Held: &now})
		}
		if !going {
			s.log.Info("the last connection of before has ended")
			s.line.Close()
			heeding.Wait()
			return err
		}
	}
}

// heed does what the successor says, until it has ended.
func (s *successor) heed(until context.Context, cut func()) {
	defer s.end(proxy.Relieved{Until: until})
	for {
		var w word
		if s.line.Hear(&w, time.Time{}) != nil {
			return
		}
		if w.Table != nil && w.Table.Index > s.proxy.Serving() { // a log is read from its beginning
			s.proxy.Follow(*w.Table)
			s.before.serveFrom(*w.Table)
		}
		if w.Serves {
			time.AfterFunc(s.drain(), cut)
			s.end(proxy.Relieved{Until: until})
		}
	}
}

// held is what this process still has, and the one before it.
func (s *successor) held() remains {
	now := remains{Index: s.proxy.Serving(), Loads: s.proxy.InFlight(), Served: s.turns.left()}
	now.Index, now.Loads = s.before.merge(now.Index, now.Loads)
	slices.SortFunc(now.Loads, compareLoads)
	return now
}

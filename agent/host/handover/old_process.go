package handover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/host/systemd"
	"orch/proxy"
)

// ErrTakenOver is the cause with which a node's work is cancelled for a handover. The proxy keeps
// serving.
var ErrTakenOver = errors.New("another orchd is taking over")

// Config is what a process needs in order to hand over.
type Config struct {
	Proxy *proxy.Proxy
	// Predecessor is the process before this one, which may still have connections too, or nil.
	Predecessor *Predecessor
	// Sockets are the inherited public sockets, and Listeners returns those opened since.
	Sockets   systemd.Sockets
	Listeners func() []net.Listener
	// StopNode cancels the node's work.
	StopNode func(cause error)
	// LongestDrain returns how long every open connection may last once the successor serves. Most last longer.
	LongestDrain func() time.Duration
	// Unreported returns, by service, the requests served since the Raft log was released.
	Unreported func() map[string]uint64
	// OpenCalls returns the calls that this process relays, and EndCalls closes some of them. Both may be nil.
	OpenCalls func() []Call
	EndCalls  func([]Call)
	// CloseRevoked closes the connections to the nodes with these keys. It may be nil.
	CloseRevoked func(keys []string)
	Logger       *slog.Logger
}

// Successor is the new orchd process that may take over from this one. In a handover this process
// releases its Raft log, its data directory and all but the public ports. It serves those until the
// successor does, and exits after its last connection.
type Successor struct {
	cfg     Config
	nodeCtx context.Context

	pid         atomic.Int64 // 0 until a successor has taken over
	conn        *Conn
	tasks       errgroup.Group // what keeps running during the handover
	servingCtx  context.Context
	stopServing context.CancelCauseFunc // cancels servingCtx
}

// NewSuccessor prepares for a handover. nodeCtx is done when this node's work stops.
func NewSuccessor(nodeCtx context.Context, cfg Config) *Successor {
	s := &Successor{cfg: cfg, nodeCtx: nodeCtx}
	s.servingCtx, s.stopServing = context.WithCancelCause(context.WithoutCancel(nodeCtx))
	return s
}

// Wait accepts connections on l until a successor takes over or ctx is done. It closes l.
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

		peer := NewConn(conn.(*net.UnixConn))
		pid, err := offerSockets(peer, s.cfg.Sockets, s.cfg.Listeners()...)
		if err != nil {
			peer.Close()
			s.cfg.Logger.Warn("handover to another orchd failed", "reason", err)
			continue
		}

		s.cfg.StopNode(ErrTakenOver)
		if !errors.Is(context.Cause(s.nodeCtx), ErrTakenOver) { // the node was already stopping
			return peer.Close()
		}

		s.cfg.Logger.Info("handing over to another orchd", "pid", pid)
		s.conn = peer
		s.pid.Store(int64(pid))
		return nil
	}
}

// offerSockets sends the public sockets to a new process, and returns its PID if it takes over.
func offerSockets(conn *Conn, inherited systemd.Sockets, opened ...net.Listener) (pid int, err error) {
	sockets, done, err := inherited.WithListeners(opened...)
	defer done()
	if err != nil {
		return 0, err
	}
	if err := conn.SendGreeting(message{SocketNames: sockets.Names(), SystemdEnv: systemd.NotifyEnv()}, sockets); err != nil {
		return 0, err
	}
	var msg message
	if err := conn.Receive(&msg, time.Now().Add(takeOverTimeout)); err != nil {
		return 0, err
	}
	if msg.TakeOverPID == 0 {
		return 0, errors.New("unexpected handover message")
	}
	return msg.TakeOverPID, nil
}

// takeOverTimeout bounds the new process's response. It only has to compare addresses.
const takeOverTimeout = 5 * time.Second

// TookOver reports whether a successor has taken over.
func (s *Successor) TookOver() bool { return s.pid.Load() != 0 }

// RunUntilReplaced runs f until ctx is done. In a handover it returns early and leaves f running
// until the successor serves.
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

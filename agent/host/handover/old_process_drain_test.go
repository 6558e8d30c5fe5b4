package handover

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/host/systemd"
	"orch/proxy"
)

const (
	testDrain = 30 * time.Second
	// longTime is many times every timeout.
	longTime = 5 * time.Minute
)

// pipeConn is one end of a connection in memory.
type pipeConn struct {
	unixConn
	in  *io.PipeReader
	out *io.PipeWriter
}

func (c pipeConn) Read(b []byte) (int, error)       { return c.in.Read(b) }
func (c pipeConn) CloseWrite() error                { return c.out.Close() }
func (c pipeConn) Close() error                     { return errors.Join(c.in.Close(), c.out.Close()) }
func (c pipeConn) SetReadDeadline(time.Time) error  { return nil }
func (c pipeConn) SetWriteDeadline(time.Time) error { return nil }

func (c pipeConn) Write(b []byte) (int, error) {
	if n, err := c.out.Write(b); err != nil {
		return n, syscall.EPIPE
	}
	return len(b), nil
}

func connPair() (a, b *Conn) {
	aIn, bOut := io.Pipe()
	bIn, aOut := io.Pipe()
	return &Conn{conn: pipeConn{in: aIn, out: aOut}, in: json.NewDecoder(aIn)},
		&Conn{conn: pipeConn{in: bIn, out: bOut}, in: json.NewDecoder(bIn)}
}

// process is an orchd that is wired like a node, and has one connection until that is closed.
type process struct {
	*Successor
	t               *testing.T
	stop            context.CancelCauseFunc
	work            sync.WaitGroup
	connection      context.Context
	closeConnection context.CancelFunc
	exited          context.Context
	markExited      context.CancelFunc
}

// startProcess starts a process whose connection is a call to the service name.
func startProcess(t *testing.T, name string, predecessor *Predecessor) *process {
	p := &process{t: t}
	p.connection, p.closeConnection = context.WithCancel(t.Context())
	p.exited, p.markExited = context.WithCancel(context.Background())
	nodeCtx, stop := context.WithCancelCause(t.Context())
	p.stop = stop

	call := Call{Caller: "web", Callee: name, Open: 1}
	p.Successor = NewSuccessor(nodeCtx, Config{
		Proxy: proxy.New(proxy.Config{}, nil, nil), Predecessor: predecessor, Logger: slog.New(slog.DiscardHandler),
		LongestDrain: func() time.Duration { return testDrain },
		Unreported:   func() map[string]uint64 { return nil },
		OpenCalls: func() []Call {
			if p.connection.Err() != nil {
				return nil
			}
			return []Call{call}
		},
		EndCalls: func(calls []Call) {
			if slices.Contains(calls, call) {
				p.closeConnection()
			}
		},
		CloseRevoked: func(keys []string) {
			if slices.Contains(keys, name) {
				p.closeConnection()
			}
		},
	})

	p.work.Go(func() { p.RunUntilReplaced(nodeCtx, p.relay) })
	if predecessor != nil {
		p.work.Go(func() {
			p.RunUntilReplaced(nodeCtx, func(ctx context.Context) error { return predecessor.Run(ctx, p.cfg.Proxy) })
		})
	}

	t.Cleanup(func() { time.Sleep(longTime) })
	synctest.Wait()
	return p
}

// relay stands in for Proxy.Run.
func (p *process) relay(ctx context.Context) error {
	<-ctx.Done()
	if takenOver, ok := context.Cause(ctx).(proxy.TakenOver); ok {
		defer context.AfterFunc(takenOver.Until, p.closeConnection)()
		<-p.connection.Done()
	}
	return nil
}

// handOver returns the process that has taken over, and does not serve yet.
func (p *process) handOver(name string) *process {
	own, other := connPair()
	p.stop(ErrTakenOver)
	p.work.Wait()
	p.conn = own
	go func() {
		defer p.markExited()
		p.Finish(context.Background())
	}()

	var released message
	if err := other.Receive(&released, time.Time{}); err != nil || !released.Released {
		p.t.Fatalf("first message = %+v, %v, want the release", released, err)
	}
	predecessor := &Predecessor{conn: other}
	predecessor.remaining.Store(released.InFlight)
	return startProcess(p.t, name, predecessor)
}

func (p *process) reload(name string) *process {
	next := p.handOver(name)
	next.cfg.Predecessor.StopAccepting()
	synctest.Wait()
	return next
}

func expectRunningAfter(t *testing.T, wait time.Duration, want []bool, processes ...*process) {
	t.Helper()
	time.Sleep(wait)
	synctest.Wait()

	var running []bool
	for _, p := range processes {
		running = append(running, p.exited.Err() == nil)
	}
	if !slices.Equal(running, want) {
		t.Errorf("after %s: running = %v, want %v", wait, running, want)
	}
}

func TestOldProcessStaysUntilItsLastConnectionCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startProcess(t, "a", nil)
		b := a.reload("b")
		b.closeConnection()
		b.reload("c")
		expectRunningAfter(t, longTime, []bool{true, true}, a, b)

		a.closeConnection()
		expectRunningAfter(t, time.Second, []bool{false, false}, a, b)
	})
}

func TestThirdReloadEndsTheOldestProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startProcess(t, "a", nil)
		b := a.reload("b")
		c := b.reload("c")
		c.cfg.Predecessor.StopAccepting() // a repetition is no further reload
		d := c.handOver("d")
		expectRunningAfter(t, longTime, []bool{true, true, true}, a, b, c)

		d.cfg.Predecessor.StopAccepting()
		expectRunningAfter(t, time.Second, []bool{false, true, true}, a, b, c)

		d.reload("e")
		expectRunningAfter(t, longTime, []bool{false, true, true}, b, c, d)
	})
}

func TestQuickReloadsLeaveTheLongestDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startProcess(t, "a", nil)
		a.reload("b").reload("c").reload("d")
		expectRunningAfter(t, testDrain-time.Second, []bool{true}, a)
		expectRunningAfter(t, 2*time.Second, []bool{false}, a)
	})
}

func TestOldProcessesExitWithTheNewest(t *testing.T) {
	for name, end := range map[string]func(*process){
		"stopped": func(p *process) { p.stop(nil) },
		"killed":  func(p *process) { p.cfg.Predecessor.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := startProcess(t, "a", nil)
				b := a.reload("b")
				c := b.reload("c")
				time.Sleep(longTime)

				end(c)
				expectRunningAfter(t, DrainTimeout-time.Second, []bool{true, true}, a, b)
				expectRunningAfter(t, time.Second+time.Millisecond, []bool{false, false}, a, b)
			})
		})
	}
}

func TestOldestProcessFollowsTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startProcess(t, "a", nil)
		newest := a.reload("b").handOver("c").cfg.Predecessor
		send := func(index uint64, service, want string) {
			t.Helper()
			newest.SetTable(proxy.Table{Index: index, Services: []proxy.Service{{Name: service}}})
			time.Sleep(time.Second)
			if got := a.cfg.Proxy.Status(); len(got) != 1 || got[0].Service != want {
				t.Errorf("after the table %q: services = %+v, want %s", service, got, want)
			}
		}

		send(5, "first", "first")
		send(4, "replayed", "first")
		send(5, "starting", "first")

		newest.StopAccepting()
		time.Sleep(longTime)
		send(5, "same-index", "same-index")
		send(6, "later", "later")
		if index, _ := newest.MergeLoads(7, nil); index != 6 {
			t.Errorf("oldest table = %d, want 6", index)
		}
	})
}

func TestCallsOfOldProcessesAreListedAndEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startProcess(t, "a", nil)
		b := a.reload("b")
		newest := b.reload("c").cfg.Predecessor
		calls := newest.Calls()
		if len(calls) != 2 || calls[0].Callee != "a" {
			t.Fatalf("calls = %+v, want those of both old processes", calls)
		}

		newest.EndCalls(calls[:1])
		expectRunningAfter(t, time.Second, []bool{false, true}, a, b)
		if got := newest.Calls(); !slices.Equal(got, calls[1:]) {
			t.Errorf("calls = %+v, want %+v", got, calls[1:])
		}
	})
}

func TestOldestProcessLearnsOfRevokedNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startProcess(t, "a", nil)
		b := a.reload("b")

		b.reload("c").cfg.Predecessor.CloseRevoked([]string{"a"})
		expectRunningAfter(t, time.Second, []bool{false, true}, a, b)
	})
}

func TestOldProcessClosesThePublicSockets(t *testing.T) {
	socket, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}

	synctest.Test(t, func(t *testing.T) {
		a := startProcess(t, "a", nil)
		a.cfg.Sockets = systemd.Sockets{socket}
		a.reload("b")
		if err := socket.Close(); !errors.Is(err, os.ErrClosed) {
			t.Errorf("closing the socket again: error = %v, want that it is closed", err)
		}
	})
}

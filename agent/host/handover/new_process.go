package handover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"orch/agent/host/systemd"
	"orch/proxy"
)

// DrainTimeout is how long requests in flight may take when a process has to exit soon. It is below
// the 10 s that systemd waits.
const DrainTimeout = 6 * time.Second

// SocketSuffix is appended to the path of the admin socket to name the socket for handovers.
const SocketSuffix = ".next"

// inFlightInterval is how often the old process checks whether its inFlight has changed.
const inFlightInterval = 50 * time.Millisecond

// Predecessor is the old orchd process, which this one has taken over from and which is still
// relaying its connections. All methods but Run and Close accept a nil Predecessor.
type Predecessor struct {
	// Sockets are the public sockets that it has passed on.
	Sockets systemd.Sockets

	conn      *Conn
	remaining atomic.Pointer[inFlight]
	serving   atomic.Bool // this process accepts connections
}

// ErrNoPredecessor means that no orchd offers a handover: none runs, or it hangs, or its release is too old.
var ErrNoPredecessor = errors.New("no running orchd to take over from")

// TakeOver takes over from the running orchd of this node. It returns when that process has
// released everything but its connections. If the handover is rejected, the old process continues
// unchanged.
func TakeOver(ctx context.Context, socket string, publicAddrs []string) (*Predecessor, error) {
	conn, err := Dial(socket + SocketSuffix)
	if err != nil {
		return nil, fmt.Errorf("%w: %w; start it with 'systemctl restart orchd'", ErrNoPredecessor, err)
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	var offer, msg message
	fds, err := conn.ReceiveGreeting(&offer)
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w: it does not respond: %w; run 'systemctl restart orchd'", ErrNoPredecessor, err)
	}

	sockets := systemd.SocketsFromFDs(fds, offer.SocketNames)
	if unwanted := sockets.UnwantedAddrs(publicAddrs...); len(unwanted) > 0 {
		conn.Close()
		return nil, fmt.Errorf("the running orchd listens on %s, but the new one would not: use 'systemctl restart orchd' to change addresses",
			strings.Join(unwanted, ", "))
	}

	if err = conn.Send(message{TakeOverPID: os.Getpid()}); err == nil {
		err = conn.Receive(&msg, time.Time{})
	}
	if err != nil || !msg.Released {
		conn.Close()
		return nil, errors.Join(errPredecessorExited, err)
	}

	systemd.SetNotifyEnv(offer.SystemdEnv)
	pr := &Predecessor{Sockets: sockets, conn: conn}
	pr.remaining.Store(msg.InFlight)
	return pr, nil
}

var errPredecessorExited = errors.New("the old orchd exited during the handover")

// Run receives the predecessor's reports until it exits, and passes the requests that it served to
// p. When ctx is done it asks the predecessor to exit soon. If this process is itself being
// replaced, the predecessor may stay as long as this process does.
func (pr *Predecessor) Run(ctx context.Context, p *proxy.Proxy) error {
	defer pr.conn.Close()
	defer context.AfterFunc(ctx, func() {
		if r, ok := context.Cause(ctx).(proxy.TakenOver); ok {
			context.AfterFunc(r.Until, pr.requestExit)
			return
		}
		pr.requestExit()
	})()

	counted := map[string]uint64{}
	for {
		var msg message
		if err := pr.conn.Receive(&msg, time.Time{}); err != nil {
			pr.remaining.Store(nil)
			if !pr.serving.Load() && ctx.Err() == nil {
				return errPredecessorExited // systemd may have stopped it, and tracks only one of the two processes
			}
			return nil
		}

		if msg.InFlight == nil {
			continue
		}

		pr.remaining.Store(msg.InFlight)
		for service, n := range msg.InFlight.Served {
			p.AddServed(service, n-min(counted[service], n))
			counted[service] = n
		}
	}
}

// requestExit makes the predecessor exit within DrainTimeout, as the death of this process would.
func (pr *Predecessor) requestExit() {
	if pr == nil {
		return
	}
	pr.conn.CloseWrite()
	time.AfterFunc(DrainTimeout+time.Second, func() { pr.conn.Close() })
}

// Close closes the connection to the predecessor.
func (pr *Predecessor) Close() error { return pr.conn.Close() }

// StopAccepting tells the predecessor that this process now accepts the connections.
func (pr *Predecessor) StopAccepting() {
	if pr != nil {
		pr.serving.Store(true)
		pr.send(message{Serving: true})
	}
}

// SetTable sends the predecessor a routing table, so that it too stops sending requests to draining
// rows.
func (pr *Predecessor) SetTable(t proxy.Table) {
	if pr != nil && pr.remaining.Load() != nil {
		pr.send(message{Table: &t})
	}
}

// Calls returns the calls that all older processes still relay. The caller must not change them.
func (pr *Predecessor) Calls() []Call {
	if pr == nil {
		return nil
	}
	if remaining := pr.remaining.Load(); remaining != nil {
		return remaining.Calls
	}
	return nil
}

// EndCalls makes all older processes close the connections of some of their Calls.
func (pr *Predecessor) EndCalls(calls []Call) {
	if len(calls) > 0 {
		pr.send(message{EndCalls: calls})
	}
}

// CloseRevoked makes all older processes close their connections to the nodes with these keys.
func (pr *Predecessor) CloseRevoked(keys []string) {
	if len(keys) > 0 {
		pr.send(message{Revoked: keys})
	}
}

func (pr *Predecessor) send(msg message) {
	if pr == nil {
		return
	}
	err := pr.conn.Send(msg)
	if err != nil && !errors.Is(err, syscall.EPIPE) { // after requestExit, Run still waits for the exit
		pr.conn.Close() // it hangs
	}
}

// MergeLoads combines this process's routing table index and in-flight requests with the
// predecessor's. It returns the older index and the requests of both.
func (pr *Predecessor) MergeLoads(index uint64, loads []proxy.RowLoad) (uint64, []proxy.RowLoad) {
	if pr == nil {
		return index, loads
	}
	remaining := pr.remaining.Load()
	if remaining == nil {
		return index, loads
	}
	return min(index, remaining.Index), append(loads, remaining.Loads...)
}

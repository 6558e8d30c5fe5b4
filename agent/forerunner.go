package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"orch/agent/beside"
	"orch/agent/systemd"
	"orch/proxy"
)

// SocketSuffix is appended to the path of the admin socket to name the socket for handovers.
const SocketSuffix = ".next"

// message is exchanged between the two processes of a node. They may be of different releases, so
// the JSON keys and their meanings never change. The old process sends the greeting; every other
// message has one purpose.
type message struct {
	SocketNames []string     `json:"names,omitempty"`   // greeting: names of the attached public sockets
	SystemdEnv  []string     `json:"manager,omitempty"` // greeting: the variables set by systemd
	TakeOverPID int          `json:"take,omitempty"`    // the new process takes over
	Released    bool         `json:"yours,omitempty"`   // the old process has released all but the public ports
	Table       *proxy.Table `json:"table,omitempty"`   // the routing table for the old process
	Serving     bool         `json:"serves,omitempty"`  // the new process accepts connections
	InFlight    *inFlight    `json:"held,omitempty"`    // what the old process is still serving
}

// inFlight is what the old process is still serving. Drains wait for it as for the node's own
// requests.
type inFlight struct {
	Index  uint64            `json:"index"` // of its routing table
	Loads  []proxy.RowLoad   `json:"loads,omitempty"`
	Served map[string]uint64 `json:"served,omitempty"` // unreported requests, by service
}

// inFlightInterval is how often the old process checks whether its inFlight has changed.
const inFlightInterval = 50 * time.Millisecond

func (h inFlight) equal(o inFlight) bool {
	return h.Index == o.Index && slices.Equal(h.Loads, o.Loads) && maps.Equal(h.Served, o.Served)
}

func compareLoads(a, b proxy.RowLoad) int {
	return cmp.Or(strings.Compare(a.Service, b.Service), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Generation, b.Generation))
}

// Predecessor is the old orchd process, which this one has taken over from and which is still
// finishing its connections. StopAccepting, SetTable and MergeLoads accept a nil Predecessor.
type Predecessor struct {
	conn      *beside.Line
	remaining atomic.Pointer[inFlight]
	serving   atomic.Bool // this process accepts connections
}

// TakeOver takes over from the running orchd of this node. It returns when that process has
// released everything but its connections. If the handover is rejected, the old process continues
// unchanged.
func TakeOver(ctx context.Context, cfg *Config) (*Predecessor, error) {
	conn, err := beside.Dial(cfg.Socket + SocketSuffix)
	if err != nil {
		return nil, fmt.Errorf("no running orchd to take over from: %w; start it with 'systemctl restart orchd'", err)
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var offer, w message
	fds, err := conn.Greeted(&offer)
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("take over from the running orchd: %w", err)
	}
	sockets := systemd.Given(fds, offer.SocketNames)
	if strays := sockets.Strays(cfg.publicAddrs()...); len(strays) > 0 {
		conn.Close()
		return nil, fmt.Errorf("the running orchd listens on %s, but the new one would not: use 'systemctl restart orchd' to change addresses", strings.Join(strays, ", "))
	}
	if err = conn.Say(message{TakeOverPID: os.Getpid()}); err == nil {
		err = conn.Hear(&w, time.Time{})
	}
	if err != nil || !w.Released {
		conn.Close()
		return nil, errors.Join(errPredecessorExited, err)
	}
	systemd.Hear(offer.SystemdEnv)
	cfg.Sockets = sockets
	f := &Predecessor{conn: conn}
	f.remaining.Store(w.InFlight)
	return f, nil
}

var errPredecessorExited = errors.New("the old orchd exited during the handover")

// Run receives the predecessor's reports until it exits, and passes the requests that it served to
// p. When ctx is done it asks the predecessor to exit soon. If this process is itself being
// replaced, the predecessor's connections get the full drain time.
func (f *Predecessor) Run(ctx context.Context) error {
	defer f.conn.Close()
	hangUp := func() {
		f.conn.HangUp()
		time.AfterFunc(drainTimeout+time.Second, func() { f.conn.Close() })
	}
	defer context.AfterFunc(ctx, func() {
		if r, ok := context.Cause(ctx).(proxy.Relieved); ok {
			context.AfterFunc(r.Until, hangUp)
			return
		}
		hangUp()
	})()
	counted := map[string]uint64{}
	for {
		var w message
		if err := f.conn.Hear(&w, time.Time{}); err != nil {
			f.remaining.Store(nil)
			if !f.serving.Load() && ctx.Err() == nil {
				return errPredecessorExited // systemd may have stopped it, and tracks only one of the two processes
			}
			return nil
		}
		if w.InFlight == nil {
			continue
		}
		f.remaining.Store(w.InFlight)
		for service, n := range w.InFlight.Served {
			f.proxy.AddServed(service, n-min(counted[service], n))
			counted[service] = n
		}
	}
}

// StopAccepting tells the predecessor that this process now accepts the connections.
func (f *Predecessor) StopAccepting() {
	if f != nil {
		f.serving.Store(true)
		f.send(message{Serving: true})
	}
}

// SetTable sends the predecessor a routing table, so that it too stops sending requests to draining
// rows.
func (f *Predecessor) SetTable(t proxy.Table) {
	if f != nil && f.remaining.Load() != nil {
		f.send(message{Table: &t})
	}
}

func (f *Predecessor) send(w message) {
	if f.conn.Say(w) != nil {
		f.conn.Close() // it has exited or hangs
	}
}

// MergeLoads combines this process's routing table index and in-flight requests with the
// predecessor's. It returns the older index and the requests of both.
func (f *Predecessor) MergeLoads(index uint64, loads []proxy.RowLoad) (uint64, []proxy.RowLoad) {
	if f == nil {
		return index, loads
	}
	remaining := f.remaining.Load()
	if remaining == nil {
		return index, loads
	}
	return min(index, remaining.Index), append(loads, remaining.Loads...)
}

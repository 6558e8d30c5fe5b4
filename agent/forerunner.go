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

// SocketSuffix is where the next orchd of a node asks, beside the operator's socket.
const SocketSuffix = ".next"

// message is what two processes of one node say to each other. They may be of two releases: a
// field keeps its name and its meaning. The older one greets; of other words each has one field.
type message struct {
	SocketNames []string     `json:"names,omitempty"`   // greeting: of the public sockets that come with it
	SystemdEnv  []string     `json:"manager,omitempty"` // greeting: systemd.Told
	TakeOverPID int          `json:"take,omitempty"`    // the newer one takes over; the number of its process
	Released    bool         `json:"yours,omitempty"`   // all but the public ports is free for it
	Table       *proxy.Table `json:"table,omitempty"`   // which the older one is to serve from
	Serving     bool         `json:"serves,omitempty"`  // the newer one takes requests
	InFlight    *inFlight    `json:"held,omitempty"`    // by the older one
}

// inFlight are what the older process still has. Drains wait for it as for the node's own.
type inFlight struct {
	Index  uint64            `json:"index"` // of the table that it serves from
	Loads  []proxy.RowLoad   `json:"loads,omitempty"`
	Served map[string]uint64 `json:"served,omitempty"` // requests that it has not reported, by service
}

// inFlightInterval is how often the older process looks whether it holds something else.
const inFlightInterval = 50 * time.Millisecond

func (h inFlight) equal(o inFlight) bool {
	return h.Index == o.Index && slices.Equal(h.Loads, o.Loads) && maps.Equal(h.Served, o.Served)
}

func compareLoads(a, b proxy.RowLoad) int {
	return cmp.Or(strings.Compare(a.Service, b.Service), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Generation, b.Generation))
}

// Predecessor is the orchd that this one has relieved, and that still ends its connections; nil
// where there was none.
type Predecessor struct {
	conn      *beside.Line
	proxy     *proxy.Proxy // this node's; set before run
	remaining atomic.Pointer[inFlight]
	serving   atomic.Bool // this node
}

// TakeOver relieves the orchd that runs as this node, and returns when it has given up all but
// its connections. Where that is refused it goes on as if nothing had been.
func TakeOver(ctx context.Context, cfg *Config) (*Predecessor, error) {
	conn, err := beside.Dial(cfg.Socket + SocketSuffix)
	if err != nil {
		return nil, fmt.Errorf("no orchd runs that can be relieved: %w; 'systemctl restart orchd' starts it anew", err)
	}
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var offer, w message
	fds, err := conn.Greeted(&offer)
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("relieve the orchd that runs: %w", err)
	}
	sockets := systemd.Given(fds, offer.SocketNames)
	if strays := sockets.Strays(cfg.publicAddrs()...); len(strays) > 0 {
		conn.Close()
		return nil, fmt.Errorf("the orchd that runs serves requests at %s, and this one would not: 'systemctl restart orchd' changes addresses", strings.Join(strays, ", "))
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

var errPredecessorExited = errors.New("the orchd that was to be relieved has ended first")

// Run hears what the forerunner still has until that has ended. With ctx it is told to end soon,
// unless this node is relieved itself: then its connections get their time.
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
				return errPredecessorExited // its service manager may have ended it, and knows only one of the two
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

// StopAccepting says that this node serves: no new connection goes to the forerunner.
func (f *Predecessor) StopAccepting() {
	if f != nil {
		f.serving.Store(true)
		f.send(message{Serving: true})
	}
}

// SetTable gives the forerunner a table, so that a row which drains gets nothing of it either.
func (f *Predecessor) SetTable(t proxy.Table) {
	if f != nil && f.remaining.Load() != nil {
		f.send(message{Table: &t})
	}
}

func (f *Predecessor) send(w message) {
	if f.conn.Say(w) != nil {
		f.conn.Close() // it has ended, or hangs
	}
}

// MergeLoads adds what the forerunner has to what this process has: the older table, and all
// requests in flight.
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

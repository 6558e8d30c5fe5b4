package handover

import (
	"context"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"orch/agent/host/systemd"
	"orch/proxy"
)

// maxHandovers is the number of handovers after which a process ends its connections. It bounds the old
// processes of a node, because a connection pool may never close its connections.
const maxHandovers = 3

// drainLimits end the connections of a process that has handed over.
type drainLimits struct {
	all    context.Context // done when every connection must end
	endAll context.CancelFunc
	// longestDrain is done when the successor has served for Config.LongestDrain.
	longestDrain    context.Context
	endLongestDrain context.CancelFunc
}

func newDrainLimits() *drainLimits {
	d := &drainLimits{}
	d.all, d.endAll = context.WithCancel(context.Background())
	d.longestDrain, d.endLongestDrain = context.WithCancel(d.all)
	return d
}

func (d *drainLimits) takenOver() proxy.TakenOver {
	return proxy.TakenOver{Until: d.all}
}

// Finish completes the handover, and returns when the last connection has closed, in this process and in older
// ones. It ends the connections if the successor exits, if ctx is done, or after the third handover.
func (s *Successor) Finish(ctx context.Context) error {
	systemd.SetMainPID(int(s.pid.Load()))
	last := s.currentInFlight()

	// If this fails, the successor has exited, which readMessages detects.
	s.conn.Send(message{Released: true, InFlight: &last})

	limits := newDrainLimits()
	defer limits.endAll()

	exitSoon := func() {
		s.cfg.Predecessor.requestExit() // at once, so that the timeouts of several processes do not add up
		time.AfterFunc(DrainTimeout, limits.endAll)
	}

	var reader sync.WaitGroup
	reader.Go(func() {
		s.readMessages(limits)
		s.stopServing(limits.takenOver())
		exitSoon() // nothing supervises this process any longer
	})

	defer context.AfterFunc(ctx, func() {
		if !s.successorServes() { // it must stop too
			s.conn.Close()
		}
		exitSoon()
	})()

	err := s.reportUntilDrained(last)
	s.cfg.Logger.Info("handover complete: old connections drained")
	s.conn.Close()
	reader.Wait()
	return err
}

// reportUntilDrained sends the successor each change of what is in flight, until the last connection has closed.
func (s *Successor) reportUntilDrained(last inFlight) error {
	ended := make(chan error, 1)
	go func() { ended <- s.tasks.Wait() }()

	report := func() {
		if now := s.currentInFlight(); !now.equal(last) {
			last = now
			s.conn.Send(message{InFlight: &now})
		}
	}

	tick := time.NewTicker(inFlightInterval)
	defer tick.Stop()

	for {
		select {
		case err := <-ended:
			report()
			return err
		case <-tick.C:
			report()
		}
	}
}

// readMessages acts on the successor's messages until it exits, and passes them on to the predecessor.
func (s *Successor) readMessages(limits *drainLimits) {
	for {
		var msg message
		if s.conn.Receive(&msg, time.Time{}) != nil {
			return
		}

		switch {
		case msg.Table != nil:
			s.followTable(*msg.Table)
		case msg.Serving:
			s.stopAccepting(limits)
		case msg.Handovers > 0:
			s.countHandovers(msg.Handovers, limits)
		case len(msg.EndCalls) > 0:
			s.endCalls(msg.EndCalls)
		case len(msg.Revoked) > 0:
			s.closeRevoked(msg.Revoked)
		}
	}
}

func (s *Successor) successorServes() bool { return s.servingCtx.Err() != nil }

// followTable applies a table unless it is outdated, as while the successor replays its log. A table also
// changes without a new index, such as when a node restarts a container without a quorum.
func (s *Successor) followTable(t proxy.Table) {
	own := s.cfg.Proxy.TableIndex()
	if t.Index < own || (t.Index == own && !s.successorServes()) {
		return
	}

	s.cfg.Proxy.Follow(t)
	s.cfg.Predecessor.SetTable(t)
}

// stopAccepting leaves new connections to the successor, and releases what the open ones do not need.
func (s *Successor) stopAccepting(limits *drainLimits) {
	if s.successorServes() { // a node without a cluster says so twice
		return
	}

	s.stopServing(limits.takenOver())
	for _, socket := range s.cfg.Sockets { // they would keep a port open after the successor has closed it
		socket.Close()
	}
	s.countHandovers(1, limits)

	time.AfterFunc(s.cfg.LongestDrain(), func() {
		limits.endLongestDrain()
		debug.FreeOSMemory() // the requests have ended, and an idle process seldom collects garbage
	})
}

// countHandovers is told that n handovers have completed, including that of this process.
func (s *Successor) countHandovers(n int, limits *drainLimits) {
	s.cfg.Predecessor.send(message{Handovers: n + 1})
	if n != maxHandovers {
		return
	}

	s.cfg.Logger.Warn("ending the connections of the oldest orchd process", "reloads", n)
	context.AfterFunc(limits.longestDrain, limits.endAll) // quick reloads must not cut a request short
}

func (s *Successor) endCalls(calls []Call) {
	if s.cfg.EndCalls != nil {
		s.cfg.EndCalls(calls)
	}
	s.cfg.Predecessor.EndCalls(calls)
}

func (s *Successor) closeRevoked(keys []string) {
	if s.cfg.CloseRevoked != nil {
		s.cfg.CloseRevoked(keys)
	}
	s.cfg.Predecessor.CloseRevoked(keys)
}

// currentInFlight returns what this process and its own predecessor are still serving.
func (s *Successor) currentInFlight() inFlight {
	now := inFlight{Index: s.cfg.Proxy.TableIndex(), Loads: s.cfg.Proxy.InFlight(), Served: s.cfg.Unreported()}
	now.Index, now.Loads = s.cfg.Predecessor.MergeLoads(now.Index, now.Loads)
	slices.SortFunc(now.Loads, compareLoads)

	if s.cfg.OpenCalls != nil {
		now.Calls = s.cfg.OpenCalls()
	}
	now.Calls = append(now.Calls, s.cfg.Predecessor.Calls()...)
	slices.SortFunc(now.Calls, compareCalls)
	return now
}

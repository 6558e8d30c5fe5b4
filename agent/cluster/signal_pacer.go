package cluster

import (
	"sync"
	"time"
)

const (
	pausePerService = 500 * time.Microsecond
	pauseFrom       = 50 // services
	signalBurst     = 16 // signals without a pause, which are enough for a repair
)

// signalPacer is the fsm.Pacer of a node. Subscribers read all services at each signal, and a command for a whole
// project changes each of them. To keep that from taking quadratic time, a long series of signals has pauses that
// grow with the services.
type signalPacer struct {
	mu        sync.Mutex
	busyUntil time.Time // when the signals so far would have ended, had each had its pause
	isPaused  bool
	due       func() // the last signal that has come during the pause
}

// pace calls signal now, or at the end of the current pause.
func (p *signalPacer) pace(services int, signal func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isPaused {
		p.due = func() { p.pace(services, signal) }
		return
	}

	signal()
	if services < pauseFrom {
		return
	}

	pause := time.Duration(services) * pausePerService
	backlog := max(time.Until(p.busyUntil), 0) + pause
	p.busyUntil = time.Now().Add(backlog)
	if backlog > signalBurst*pause {
		p.isPaused = true
		time.AfterFunc(pause, p.endPause)
	}
}

func (p *signalPacer) endPause() {
	p.mu.Lock()
	due := p.due
	p.isPaused, p.due = false, nil
	p.mu.Unlock()

	if due != nil {
		due()
	}
}

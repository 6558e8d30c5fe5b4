package proxy

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// minGiveUpTime is how long a client must have waited for its leaving to change the queue's order.
	minGiveUpTime = time.Second
	// minReportedWait is the wait from which a service counts as queueing. Shorter waits are normal with a limit.
	minReportedWait = time.Second
	// queueingEndsAfter is how long no request must wait that long for a period of queueing to end.
	queueingEndsAfter = 5 * time.Second

	// Waiters also poll every queuePollInterval, for capacity that no release announces. The interval
	// grows by that amount for every waitersPerPollStep waiters, because one of them is enough to find it.
	queuePollInterval  = 100 * time.Millisecond
	waitersPerPollStep = 64
)

// waitQueue orders a service's requests while all of its rows are full. They go in order of arrival until
// clients give up. Then each would get a row just before its client leaves, so the newest goes first.
type waitQueue struct {
	capacity int64        // maximum number of waiters
	waiting  atomic.Int64 // the length of waiters
	planned  atomic.Int64 // waiters for an Expected service, which has no rows

	mu      sync.Mutex
	waiters list.List // of *waiter, oldest first
	// newestFirstUntil was set by a client that gave up, and gaveUpAfter is how long that client had waited.
	newestFirstUntil time.Time
	gaveUpAfter      time.Duration
	// queueingFrom and queueingUntil are the latest period in which requests waited for minReportedWait.
	queueingFrom, queueingUntil time.Time
}

// waiter is a request's place in a waitQueue.
type waiter struct {
	// afterPause is set if the request has waited for a planned pause. All such requests arrive at
	// once, so they are neither refused nor passed.
	afterPause bool
	limited    bool // it counts for Service.MaxInFlight

	arrived time.Time
	wakeup  chan struct{} // a row may have capacity
	element *list.Element
}

func newWaitQueue(capacity int) *waitQueue { return &waitQueue{capacity: int64(capacity)} }

// join adds a waiter, which must leave again. It returns false if the queue is full.
func (q *waitQueue) join(w *waiter) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	if !w.afterPause && q.waiting.Load() >= q.capacity {
		return false
	}

	w.arrived = time.Now()
	w.wakeup = make(chan struct{}, 1)
	w.element = q.waiters.PushBack(w)
	q.waiting.Add(1)
	return true
}

func (q *waitQueue) leave(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.waiters.Remove(w.element)
	q.waiting.Add(-1)
}

// noteGiveUp lets the newest waiter go first for as long as a client has waited in vain. That counts only up to
// the longest wait in the queue, or one abandoned long poll would bury the clients of a later short peak.
func (q *waitQueue) noteGiveUp(waited time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()

	waited = min(waited, q.longestWait())
	until := time.Now().Add(waited)
	if waited >= minGiveUpTime && until.After(q.newestFirstUntil) {
		q.newestFirstUntil = until
		q.gaveUpAfter = waited
	}
}

// longestWait returns 0 if the queue is empty. q.mu must be held.
func (q *waitQueue) longestWait() time.Duration {
	oldest := q.waiters.Front()
	if oldest == nil {
		return 0
	}
	return time.Since(oldest.Value.(*waiter).arrived)
}

// mayBePassed reports whether e is a waiter that newer requests go before. A client that has waited twice as
// long as the one that gave up is patient, and would otherwise never get a row. q.mu must be held.
func (q *waitQueue) mayBePassed(e *list.Element) bool {
	if e == nil || !time.Now().Before(q.newestFirstUntil) {
		return false
	}

	w := e.Value.(*waiter)
	return w.limited && !w.afterPause && time.Since(w.arrived) < 2*q.gaveUpAfter
}

// wakeFirst offers free capacity to the waiter that goes first.
func (q *waitQueue) wakeFirst() {
	if q.waiting.Load() == 0 {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.wakeOrPass(q.waiters.Front())
}

// wakeNext passes on capacity that w cannot use, because it is sticky or has tried that row.
func (q *waitQueue) wakeNext(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if !q.mayBePassed(w.element) {
		q.wakeOrPass(w.element.Next())
	} else if older := w.element.Prev(); q.mayBePassed(older) {
		wakeWaiter(older)
	}
}

// wakeOrPass wakes e, or the newest waiter if that goes before it.
func (q *waitQueue) wakeOrPass(e *list.Element) {
	if q.mayBePassed(e) {
		e = q.waiters.Back()
	}
	wakeWaiter(e)
}

func wakeWaiter(e *list.Element) {
	if e == nil {
		return
	}

	select {
	case e.Value.(*waiter).wakeup <- struct{}{}:
	default: // it is awake, and wakes another waiter if it leaves capacity unused
	}
}

func (q *waitQueue) pollInterval() time.Duration {
	return queuePollInterval * time.Duration(1+q.waiting.Load()/waitersPerPollStep)
}

// Queued returns how many requests of a service wait in this node because its rows are full.
func (p *Proxy) Queued(service string) int {
	s := p.routing.Load().services[service]
	if s == nil {
		return 0
	}
	return int(s.queue.waiting.Load())
}

func (p *Proxy) recordQueueing() {
	for _, s := range p.routing.Load().services {
		s.queue.recordQueueing()
	}
}

// recordQueueing begins or extends a period of queueing if a request has waited for minReportedWait.
func (q *waitQueue) recordQueueing() {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.longestWait() < minReportedWait {
		return
	}

	now := time.Now()
	if now.Sub(q.queueingUntil) >= queueingEndsAfter {
		q.queueingFrom = now
	}
	q.queueingUntil = now
}

func (q *waitQueue) queueingTime() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()

	if time.Since(q.queueingUntil) >= queueingEndsAfter {
		return 0
	}
	return q.queueingUntil.Sub(q.queueingFrom)
}

// QueueingTimes returns the services whose requests keep waiting in this node, and for how long they have.
func (p *Proxy) QueueingTimes() map[string]time.Duration {
	times := map[string]time.Duration{}
	for name, s := range p.routing.Load().services {
		if d := s.queue.queueingTime(); d > 0 {
			times[name] = d
		}
	}
	return times
}

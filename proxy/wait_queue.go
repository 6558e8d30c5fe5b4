package proxy

import (
	"container/list"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// newestFirstAfter is how long the oldest request of a throttled service waits before the newest
	// goes first. In order of arrival, an overloaded service would only serve clients that have left.
	newestFirstAfter = time.Second
	// maxPassedTime is how long a request waits while newer requests pass it.
	maxPassedTime = 30 * time.Second
	// queueingEndsAfter is how long a queue must be empty for a period of queueing to end.
	queueingEndsAfter = 5 * time.Second

	// Waiters also poll every queuePollInterval, for capacity that no release announces. The interval
	// grows by that amount for every waitersPerPollStep waiters, because one of them is enough to find it.
	queuePollInterval  = 100 * time.Millisecond
	waitersPerPollStep = 64
)

// waitQueue orders a service's requests while all of its rows are full.
type waitQueue struct {
	capacity    int64        // maximum number of waiters
	waiting     atomic.Int64 // the length of waiters
	planned     atomic.Int64 // waiters for an Expected service, which has no rows
	throttledAt atomic.Pointer[time.Time]

	mu           sync.Mutex
	waiters      list.List // of *waiter, oldest first
	newestServed time.Time // the latest arrival of a waiter that has got a row
	// queueingFrom and queueingUntil are the latest period in which the queue was seen to have waiters.
	queueingFrom, queueingUntil time.Time
}

// waiter is a request's place in a waitQueue.
type waiter struct {
	// afterPause is set if the request has waited for a planned pause. All such requests arrive at
	// once, so they are neither refused nor passed.
	afterPause bool
	arrived    time.Time
	passedAt   time.Time     // when a newer request was first seen to have passed it
	wakeup     chan struct{} // a row may have capacity
	dropped    chan struct{} // closed when a newer request takes its place
	element    *list.Element
}

func newWaitQueue(capacity int) *waitQueue { return &waitQueue{capacity: int64(capacity)} }

// throttled reports whether one of the service's rows is throttled or was recently.
func (q *waitQueue) throttled() bool {
	at := q.throttledAt.Load()
	return at != nil && time.Since(*at) < throttleCooldown
}

// join adds a waiter, which must leave again. It returns nil if the queue is full.
func (q *waitQueue) join(afterPause bool) *waiter {
	q.mu.Lock()
	defer q.mu.Unlock()

	isFull := !afterPause && q.waiting.Load() >= q.capacity
	if isFull && !q.dropOldest() {
		return nil
	}

	w := &waiter{
		afterPause: afterPause, arrived: time.Now(), wakeup: make(chan struct{}, 1), dropped: make(chan struct{}),
	}
	w.element = q.waiters.PushBack(w)
	q.waiting.Store(int64(q.waiters.Len()))
	return w
}

// oldestToPass returns the oldest waiter if newer requests may go before it, or nil. q.mu must be held.
func (q *waitQueue) oldestToPass() *waiter {
	if q.waiters.Len() == 0 || !q.throttled() {
		return nil
	}
	if oldest := q.waiters.Front().Value.(*waiter); !oldest.afterPause {
		return oldest
	}
	return nil
}

func (q *waitQueue) dropOldest() bool {
	oldest := q.oldestToPass()
	if oldest == nil {
		return false
	}

	q.waiters.Remove(oldest.element)
	close(oldest.dropped)
	return true
}

func (q *waitQueue) isNewestFirst() bool {
	oldest := q.oldestToPass()
	return oldest != nil && time.Since(oldest.arrived) >= newestFirstAfter
}

func (q *waitQueue) leave(w *waiter, served bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.waiters.Remove(w.element) // does nothing if it was dropped
	q.waiting.Store(int64(q.waiters.Len()))
	if served && w.arrived.After(q.newestServed) {
		q.newestServed = w.arrived
	}
}

// wakeFirst offers free capacity to the waiter that goes first.
func (q *waitQueue) wakeFirst() {
	if q.waiting.Load() == 0 {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	if q.isNewestFirst() {
		wakeWaiter(q.waiters.Back())
	} else {
		wakeWaiter(q.waiters.Front())
	}
}

// wakeNext passes on capacity that w cannot use, because it is sticky or has tried that row.
func (q *waitQueue) wakeNext(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.isNewestFirst() {
		wakeWaiter(w.element.Prev())
	} else {
		wakeWaiter(w.element.Next())
	}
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

// isStarved reports whether newer requests have been passing w for maxPassedTime.
func (q *waitQueue) isStarved(w *waiter) bool {
	q.mu.Lock()
	defer q.mu.Unlock()

	if w.passedAt.IsZero() && q.newestServed.After(w.arrived) {
		w.passedAt = time.Now()
	}

	return !w.passedAt.IsZero() && time.Since(w.passedAt) >= maxPassedTime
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

// recordQueueing begins or extends a period of queueing if requests wait now.
func (q *waitQueue) recordQueueing() {
	if q.waiting.Load() == 0 {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()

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

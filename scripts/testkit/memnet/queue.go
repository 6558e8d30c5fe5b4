package memnet

import (
	"net/netip"
	"sync"
	"time"
)

// segment is a packet, or the data of one write to a stream.
type segment struct {
	data    []byte // empty at the end of a stream
	from    netip.AddrPort
	arrival time.Time
}

// queue holds what has been sent to a connection or socket and not yet read. Network.mu guards it.
type queue struct {
	changed  *sync.Cond
	segments []segment
	size     int       // bytes in segments
	closed   bool      // the reader has closed its end
	deadline time.Time // for reads
}

func (n *Network) newQueue() *queue { return &queue{changed: sync.NewCond(&n.mu)} }

func (q *queue) push(s segment) {
	q.segments = append(q.segments, s)
	q.size += len(s.data)
	q.changed.Broadcast()
}

// consume removes n bytes from the first segment, and the segment itself once it is empty.
func (q *queue) consume(n int) {
	q.size -= n
	if q.segments[0].data = q.segments[0].data[n:]; len(q.segments[0].data) == 0 {
		q.segments[0] = segment{}
		q.segments = q.segments[1:]
	}
	q.changed.Broadcast()
}

// nextArrival returns when the first segment arrives, or the zero time if there is none.
func (q *queue) nextArrival() time.Time {
	if len(q.segments) == 0 {
		return time.Time{}
	}
	return q.segments[0].arrival
}

func (q *queue) close() {
	q.closed, q.segments, q.size = true, nil, 0
	q.changed.Broadcast()
}

// wait blocks until the queue changes or one of the non-zero times has come.
func (q *queue) wait(times ...time.Time) {
	for _, t := range times {
		if !t.IsZero() {
			defer time.AfterFunc(time.Until(t), q.wake).Stop()
		}
	}
	q.changed.Wait()
}

func (q *queue) wake() {
	q.changed.L.Lock()
	defer q.changed.L.Unlock()
	q.changed.Broadcast()
}

// setDeadline changes a deadline and makes the goroutines that wait on the queue check it again.
func (q *queue) setDeadline(deadline *time.Time, t time.Time) error {
	q.changed.L.Lock()
	defer q.changed.L.Unlock()
	*deadline = t
	q.changed.Broadcast()
	return nil
}

// hasPassed reports whether t is set and not in the future.
func hasPassed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

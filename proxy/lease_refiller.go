package proxy

import (
	"context"
	"time"
)

// leaseRefiller acquires a service's turns and reports its usage, one command at a time.
type leaseRefiller struct {
	*turnAllocator
	size        float64   // size of the next lease
	last        time.Time // when the last lease was taken
	spentAtLast uint64    // leased and local turns spent by then
	backlog     usageBacklog
}

// runRefiller runs until ctx is done or the service is removed, and then sends a final report.
func (t *turnAllocator) runRefiller(ctx context.Context) {
	refiller := &leaseRefiller{turnAllocator: t, size: 1, last: time.Now()}
	report := time.NewTimer(untilNextReport())
	defer report.Stop()

	for {
		due, ticks := false, report.C
		if t.asleep.Load() {
			ticks = nil // a timer that nobody waits for costs nothing
		}

		select {
		case <-ctx.Done():
			due = true
		case <-t.quit:
			due = true
		case <-t.wakeup:
		case <-ticks:
			due = true
			report.Reset(untilNextReport())
		}

		stopping := ctx.Err() != nil || t.stopped()
		req := TakeRequest{Service: t.name}
		var waiting []chan uint64
		if !stopping {
			waiting = t.takeWaiters()
			req.Count = len(waiting) + refiller.nextLeaseSize(time.Now())
		}

		mustReport := due && t.hasUnreported()
		if req.Count > 0 || mustReport || len(refiller.backlog) > 0 {
			req.Seq = t.seq.Add(1)
			refiller.propose(ctx, req, refiller.nextSample(due, stopping), waiting)
		}

		if stopping {
			t.failWaiters(t.takeWaiters())
			return
		}

		if len(refiller.backlog) > 0 {
			select {
			case t.wakeup <- struct{}{}:
			default:
			}
		}
	}
}

// untilNextReport is the same for all services, so that they wake an idle node only once. They report in
// the middle of a second, because requests are counted by the second of the leader's clock.
func untilNextReport() time.Duration {
	return reportInterval - (time.Duration(time.Now().UnixNano())+reportInterval/2)%reportInterval
}

// nextSample returns the usage for the next command. Commands other than periodic reports carry a
// sample from the backlog, and the last command carries everything that is left.
func (l *leaseRefiller) nextSample(due, last bool) usageSample {
	if !due && !last && len(l.backlog) > 0 {
		return l.backlog.pop()
	}
	sample := l.takeSample()
	for last && len(l.backlog) > 0 {
		sample.add(l.backlog.pop())
	}
	return sample
}

// takeSample returns and resets the usage since the previous sample.
func (t *turnAllocator) takeSample() usageSample {
	return usageSample{time.Now(), t.served.Swap(0), t.busy.Swap(0), t.worked.Swap(0)}
}

func (t *turnAllocator) hasUnreported() bool {
	return t.served.Load() > 0 || t.busy.Load() > 0 || t.worked.Load() > 0
}

func (t *turnAllocator) stopped() bool {
	select {
	case <-t.quit:
		return true
	default:
		return false
	}
}

// nextLeaseSize returns how many turns to request now, which is 0 while there is a spare lease.
// Otherwise it is enough for leaseSpan at the rate since the previous lease: at most four times
// that lease, at least half of it, and no fewer than the waiting requests.
func (l *leaseRefiller) nextLeaseSize(now time.Time) int {
	if !l.needsLease.Swap(false) {
		return 0
	}
	r, next := l.current.Load(), l.spare.Load()
	hasSpare := next != nil && next != r
	if hasSpare || (r.end > 0 && r.next.Load() <= r.half) {
		return 0 // the demand came from the previous lease
	}
	spent := l.spent(Leased) + l.spent(Local)
	estimate := float64(spent-l.spentAtLast) * float64(leaseSpan) / float64(max(now.Sub(l.last), time.Millisecond))
	l.size = min(max(estimate, l.size/2, float64(l.leaseWaiters.Load()), 1), l.size*4+float64(l.leaseWaiters.Load()), maxLease)
	l.spentAtLast, l.last = spent, now
	l.leaseSize.Store(int64(l.size))
	return int(l.size)
}

// propose retries one request until it succeeds. Repeats count only once, so usage is neither lost
// nor counted twice. During shutdown it makes one last attempt.
func (l *leaseRefiller) propose(ctx context.Context, req TakeRequest, sample usageSample, waiting []chan uint64) {
	req.Served = sample.served
	req.Busy = sample.busy
	req.Worked = sample.worked

	for {
		req.Ago = time.Since(sample.at)
		c, last := ctx, ctx.Err() != nil || l.stopped()
		if last {
			var cancel context.CancelFunc
			c, cancel = context.WithTimeout(context.WithoutCancel(ctx), reportInterval)
			defer cancel()
		}

		from, err := l.source.Take(c, req)
		if err == nil {
			l.distribute(from, req.Count, waiting)
			return
		}

		l.fallBackToLocal()
		l.failWaiters(waiting)
		waiting = nil
		l.backlog.push(l.takeSample())
		if last {
			return
		}

		select {
		case <-ctx.Done():
		case <-l.quit:
		case <-time.After(takeRetryDelay):
		}
	}
}

// distribute gives new turns to the waiting requests, and stores the rest as the spare lease.
func (t *turnAllocator) distribute(from uint64, count int, waiting []chan uint64) {
	for i, w := range waiting {
		w <- from + uint64(i)
	}
	if n := uint64(count - len(waiting)); n > 0 {
		from += uint64(len(waiting))
		r := &turnLease{end: from + n, half: from + n/2}
		r.next.Store(from)
		t.issued.Add(n)
		t.spare.Store(r)
	}
	t.localSince.Store(0)
	t.wakeWaiters()
}

func (t *turnAllocator) failWaiters(waiting []chan uint64) {
	for _, w := range waiting {
		close(w)
	}
	t.wakeWaiters()
}

func (t *turnAllocator) wakeWaiters() {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.commandDone)
	t.commandDone = make(chan struct{})
}

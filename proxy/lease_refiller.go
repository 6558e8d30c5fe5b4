package proxy

import (
	"context"
	"time"
)

// How long before the end of a second usage is reported. Requests are counted by the second of the
// leader's clock, so a report keeps its distance from that boundary. A batch is the only report of its
// second, and is sent late, because autoscaling decides when the second has ended.
const (
	reportLead      = reportInterval / 2
	batchReportLead = 150 * time.Millisecond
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
	report := time.NewTimer(t.untilNextReport())
	defer report.Stop()

	for {
		due, ticks := false, report.C
		if t.asleep.Load() {
			ticks = nil // a timer that nobody waits for costs nothing
		}

		select {
		case <-ctx.Done():
		case <-t.quit:
		case <-t.wakeup:
		case <-ticks:
			due = true
			report.Reset(t.untilNextReport())
		}

		stopping := ctx.Err() != nil || t.stopped()
		req := TakeRequest{Service: t.name, Batched: t.batched.Load()}
		var waiting []chan uint64
		if !stopping {
			waiting = t.takeWaiters()
			req.Count = len(waiting)
			if t.wantsLease(due && req.Batched) {
				req.Count += refiller.nextLeaseSize(time.Now(), req.Batched)
			}
		}

		mustReport := (due || stopping) && t.hasUnreported()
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

// untilNextReport is the same for all services, so that they share a batch, and wake an idle node only once.
func (t *turnAllocator) untilNextReport() time.Duration {
	lead := reportLead
	if t.batched.Load() {
		lead = batchReportLead
	}
	return reportInterval - (time.Duration(t.clusterTime().UnixNano())+lead)%reportInterval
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

// wantsLease reports whether to request a lease now, which is when the last one is half spent. A
// periodic batch requests it earlier, so that steady traffic needs no other command.
func (t *turnAllocator) wantsLease(inPeriodicBatch bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	requested := t.needsLease.Swap(false)
	current := t.current.Load()
	switch {
	case t.spare.Load() != nil:
		return false
	case current.end == 0:
		return requested
	case inPeriodicBatch:
		return true
	}
	return requested && current.next.Load() > current.half // or else the demand came from the previous lease
}

// nextLeaseSize returns enough turns for the span of a lease, at the rate since the previous lease. That
// is at least half of that lease, and no fewer than the waiting requests.
func (l *leaseRefiller) nextLeaseSize(now time.Time, batched bool) int {
	spent := l.spent(Leased) + l.spent(Local)
	used := float64(spent - l.spentAtLast)
	elapsed := now.Sub(l.last)
	waiters := float64(l.leaseWaiters.Load())
	l.spentAtLast, l.last = spent, now

	discardable := 0
	if batched {
		// A burst of a few milliseconds says little about the rate.
		estimate := used * float64(longLeaseSpan) / float64(max(elapsed, reportInterval))
		l.size = min(max(estimate, l.size/2, waiters, minLongLease), maxLongLease)
		discardable = int(l.roundSize.Load())
	} else {
		estimate := used * float64(leaseSpan) / float64(max(elapsed, time.Millisecond))
		l.size = min(max(estimate, l.size/2, waiters, 1), l.size*4+waiters, maxLease)
	}

	count := int(l.size) + discardable
	l.leaseSize.Store(int64(count))
	return count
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

		t.mu.Lock()
		t.issued += n
		t.spare.Store(r)
		t.mu.Unlock()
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

package turns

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
	*Allocator
	size        float64   // size of the next lease
	last        time.Time // when the last lease was taken
	spentAtLast uint64    // leased and local turns spent by then
	backlog     usageBacklog
}

// Run takes turns from the counter and reports usage until ctx is done or Stop is called. It then sends a final report.
func (a *Allocator) Run(ctx context.Context) {
	refiller := &leaseRefiller{Allocator: a, size: 1, last: time.Now()}
	report := time.NewTimer(a.untilNextReport())
	defer report.Stop()

	for {
		due, ticks := false, report.C
		if a.asleep.Load() {
			ticks = nil // a timer that nobody waits for costs nothing
		}

		select {
		case <-ctx.Done():
		case <-a.quit:
		case <-a.wakeup:
		case <-ticks:
			due = true
			report.Reset(a.untilNextReport())
		}

		stopping := ctx.Err() != nil || a.IsStopped()
		req := TakeRequest{Service: a.cfg.Service, Batched: a.batched.Load()}
		var waiting []chan uint64
		if !stopping {
			waiting = a.takeWaiters()
			req.Count = len(waiting)
			if a.wantsLease(due && req.Batched) {
				req.Count += refiller.nextLeaseSize(time.Now(), req.Batched)
			}
		}

		mustReport := (due || stopping) && a.hasUnreported()
		if req.Count > 0 || mustReport || len(refiller.backlog) > 0 {
			req.Seq = a.cfg.Seq.Add(1)
			refiller.propose(ctx, req, refiller.nextSample(due, stopping), waiting)
		}

		if stopping {
			a.failWaiters(a.takeWaiters())
			return
		}

		if len(refiller.backlog) > 0 {
			a.wakeRefiller()
		}
	}
}

// Stop ends Run, for a service that has been removed. It must be called at most once.
func (a *Allocator) Stop() { close(a.quit) }

// IsStopped reports whether Stop has been called.
func (a *Allocator) IsStopped() bool {
	select {
	case <-a.quit:
		return true
	default:
		return false
	}
}

// SetAsleep turns the periodic reports off or on. A sleeping preview needs none.
func (a *Allocator) SetAsleep(asleep bool) {
	if a.asleep.Swap(asleep) != asleep {
		a.wakeRefiller()
	}
}

// IsAsleep reports whether the periodic reports are off.
func (a *Allocator) IsAsleep() bool { return a.asleep.Load() }

func (a *Allocator) wakeRefiller() {
	select {
	case a.wakeup <- struct{}{}:
	default:
	}
}

// untilNextReport is the same for all services, so that they share a batch, and wake an idle node only once.
func (a *Allocator) untilNextReport() time.Duration {
	lead := reportLead
	if a.batched.Load() {
		lead = batchReportLead
	}
	return reportInterval - (time.Duration(a.cfg.ClusterTime().UnixNano())+lead)%reportInterval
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

// wantsLease reports whether to request a lease now, which is when the last one is half spent. A
// periodic batch requests it earlier, so that steady traffic needs no other command.
func (a *Allocator) wantsLease(inPeriodicBatch bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	requested := a.needsLease.Swap(false)
	current := a.current.Load()
	switch {
	case a.spare.Load() != nil:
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
	spent := l.Spent(Leased) + l.Spent(Local)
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
		c, last := ctx, ctx.Err() != nil || l.IsStopped()
		if last {
			var cancel context.CancelFunc
			c, cancel = context.WithTimeout(context.WithoutCancel(ctx), reportInterval)
			defer cancel()
		}

		from, err := l.cfg.Counter.Take(c, req)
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
func (a *Allocator) distribute(from uint64, count int, waiting []chan uint64) {
	for i, w := range waiting {
		w <- from + uint64(i)
	}
	if n := uint64(count - len(waiting)); n > 0 {
		from += uint64(len(waiting))
		r := &lease{end: from + n, half: from + n/2}
		r.next.Store(from)

		a.mu.Lock()
		a.issued += n
		a.spare.Store(r)
		a.mu.Unlock()
	}
	a.localSince.Store(0)
	a.wakeWaiters()
}

func (a *Allocator) failWaiters(waiting []chan uint64) {
	for _, w := range waiting {
		close(w)
	}
	a.wakeWaiters()
}

func (a *Allocator) wakeWaiters() {
	a.mu.Lock()
	defer a.mu.Unlock()
	close(a.commandDone)
	a.commandDone = make(chan struct{})
}

package proxy

import (
	"context"
	"time"
)

// leaseRefiller takes a service's turns and reports what was served: one command at a time.
type leaseRefiller struct {
	*turnAllocator
	size        float64   // of the next lease
	last        time.Time // when the last lease was taken
	spentAtLast uint64    // leased turns spent and local ones, by then
	backlog     usageBacklog
}

// runRefiller runs until ctx ends or the service goes; then it reports once more.
func (t *turnAllocator) runRefiller(ctx context.Context) {
	k := &leaseRefiller{turnAllocator: t, size: 1, last: time.Now()}
	report := time.NewTicker(reportInterval)
	defer report.Stop()
	for {
		due := false
		select {
		case <-ctx.Done():
			due = true
		case <-t.quit:
			due = true
		case <-t.kick:
		case <-report.C:
			due = true
		}
		ended := ctx.Err() != nil || t.stopped()
		req := TakeRequest{Service: t.name}
		var waiting []chan uint64
		if !ended {
			waiting = t.takeWaiters()
			req.Count = len(waiting) + k.nextLeaseSize(time.Now())
		}
		if req.Count > 0 || due && t.hasUnreported() || len(k.backlog) > 0 {
			req.Seq = t.seq.Add(1)
			k.propose(ctx, req, k.nextSample(due, ended), waiting)
		}
		if ended {
			t.failWaiters(t.takeWaiters())
			return
		}
		if len(k.backlog) > 0 {
			select {
			case t.kick <- struct{}{}:
			default:
			}
		}
	}
}

// nextSample is what the next command reports. The backlog has those that are not due; the last
// command has all that is left.
func (k *leaseRefiller) nextSample(due, last bool) usageSample {
	if !due && !last && len(k.backlog) > 0 {
		return k.backlog.pop()
	}
	all := k.takeSample()
	for last && len(k.backlog) > 0 {
		all.add(k.backlog.pop())
	}
	return all
}

// takeSample takes what was served since the last one.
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

// nextLeaseSize is how many turns are wanted now: none while there is a spare lease, else what
// was spent since the last one at that pace for leaseSpan; at most four times the last,
// at least half of it, and no less than the requests that wait.
func (k *leaseRefiller) nextLeaseSize(now time.Time) int {
	if !k.needsLease.Swap(false) {
		return 0
	}
	r, next := k.current.Load(), k.spare.Load()
	if next != nil && next != r || r.end > 0 && r.next.Load() <= r.half {
		return 0 // the hunger was the last run's
	}
	spent := k.spent(Leased) + k.spent(Local)
	pace := float64(spent-k.spentAtLast) * float64(leaseSpan) / float64(max(now.Sub(k.last), time.Millisecond))
	k.size = min(max(pace, k.size/2, float64(k.leaseWaiters.Load()), 1), k.size*4+float64(k.leaseWaiters.Load()), maxLease)
	k.spentAtLast, k.last = spent, now
	k.leaseSize.Store(int64(k.size))
	return int(k.size)
}

// propose sends one request until it is answered: a repeat counts once, so that what was
// served is neither lost nor counted twice. At the end it tries once more.
func (k *leaseRefiller) propose(ctx context.Context, req TakeRequest, sample usageSample, waiting []chan uint64) {
	req.Served, req.Busy, req.Worked = sample.served, sample.busy, sample.worked
	for {
		req.Ago = time.Since(sample.at)
		c, last := ctx, ctx.Err() != nil || k.stopped()
		if last {
			var cancel context.CancelFunc
			c, cancel = context.WithTimeout(context.WithoutCancel(ctx), reportInterval)
			defer cancel()
		}
		from, err := k.source.Take(c, req)
		if err == nil {
			k.distribute(from, req.Count, waiting)
			return
		}
		k.fallBackToLocal()
		k.failWaiters(waiting)
		waiting = nil
		k.backlog.push(k.takeSample())
		if last {
			return
		}
		select {
		case <-ctx.Done():
		case <-k.quit:
		case <-time.After(takeRetryDelay):
		}
	}
}

// distribute hands out what a command brought: to the requests that waited, or as a lease.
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
	close(t.filled)
	t.filled = make(chan struct{})
}

package proxy

import (
	"sync"
	"sync/atomic"
)

// headerWait follows one attempt's wait for its response header. The sweep counts it as late, so a
// request that is answered quickly needs no timer and writes nothing that other requests read.
type headerWait struct {
	state  atomic.Int32
	sentAt atomic.Int64 // in registry milliseconds
	row    *upstream
	build  *buildStats // nil unless the row's build is told of a late request

	mu      sync.Mutex
	counter *atomic.Int64 // where it counts as late
}

// The values of headerWait.state.
const (
	notWaiting = iota
	sendingRequest
	awaitingHeader
	headerIsLate
)

// begin is called before a request is sent to u.
func (w *headerWait) begin(u *upstream, build *buildStats) {
	w.row = u
	w.build = build
	w.state.Store(sendingRequest)
}

// markSent starts the clock, because the whole request has been sent. It may race with end.
func (w *headerWait) markSent(now int64) {
	w.sentAt.Store(now)
	w.state.CompareAndSwap(sendingRequest, awaitingHeader)
}

// countIfLate counts the request for its row if it was sent by cutoff.
func (w *headerWait) countIfLate(cutoff int64) {
	if w.state.Load() != awaitingHeader || w.sentAt.Load() > cutoff {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()

	if !w.state.CompareAndSwap(awaitingHeader, headerIsLate) {
		return
	}

	w.counter = w.row.late.Load()
	w.counter.Add(1)
	if w.build != nil {
		w.build.noteLate(w.row.Node)
	}
}

// end is called when the header has arrived or the attempt has failed. It may be repeated.
func (w *headerWait) end() {
	if w.state.Load() == notWaiting {
		return
	}

	if w.state.Swap(notWaiting) == headerIsLate {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.counter.Add(-1)
	}
	w.row = nil
}

func (u *upstream) lateRequests() int64 { return u.late.Load().Load() }

// forgetLateRequests is called when one of peers joins the others. The long polls that they already
// hold would otherwise send every request to the new row.
func forgetLateRequests(peers []*upstream) {
	for _, u := range peers {
		u.late.Store(new(atomic.Int64))
	}
}

// busyFactor is how far a row's late requests may exceed the mean before it is passed over.
const busyFactor = 1.25

// maxLateRequests returns the most late requests that one of peers may have without being busy.
func maxLateRequests(peers []*upstream) int64 {
	var late, rows int64
	for _, u := range peers {
		if u.isAvailable() { // the others get no requests, so they would lower the mean
			late += u.lateRequests()
			rows++
		}
	}

	return int64(busyFactor * float64(late) / float64(max(rows, 1)))
}

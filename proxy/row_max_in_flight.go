package proxy

import (
	"errors"
	"time"
)

// From outside, a queue in a container looks like a slow database, so the proxy limits a service only
// if it has MaxInFlight. This file decides which requests count for that limit and for how long, and
// tells the queue (row_queue.go) when clients give up.

// unlimited is the limit of a request that does not count for MaxInFlight.
const unlimited = 0

// maxInFlight returns the limit that applies to the request. A static file has none, or a page that
// has waited in the queue would wait again for each of its files.
func (rs *requestState) maxInFlight() uint64 {
	s := rs.service
	if s.MaxInFlight <= 0 || s.TCP || rs.isStaticFile() {
		return unlimited
	}
	return uint64(s.MaxInFlight)
}

// releaseLimitAtHeader stops counting the request when its response header arrives. A download needs no worker.
func (rs *requestState) releaseLimitAtHeader() {
	if !rs.holdsLimit {
		return
	}

	if rs.client != nil && rs.headerTime >= minGiveUpTime { // over HTTP/1.1, a request outlives its client
		if closed, reset := rs.client.notePeerState(rs.proxy.clients.now.Load()); closed || reset {
			rs.noteGiveUp()
		}
	}

	rs.holdsLimit = false
	rs.upstream.releaseLimited()
	rs.service.queue.wakeFirst()
}

// noteFailedAttempt tells the queue if err ended a limited request's wait for its response header.
// A timeout counts after a wait in the queue, or patient clients would all get a row at the last moment.
func (rs *requestState) noteFailedAttempt(err error) {
	if !rs.holdsLimit {
		return
	}

	timedOutAfterWait := errors.Is(err, errResponseTimeout) && !rs.waitedUntil.IsZero()
	if timedOutAfterWait || errors.Is(err, errClientGone) {
		rs.noteGiveUp()
	}
}

// noteGiveUp tells the queue how long the client has waited in vain, unless a planned pause was the cause.
func (rs *requestState) noteGiveUp() {
	if rs.plannedSince.IsZero() {
		rs.service.queue.noteGiveUp(rs.clientLeftAt().Sub(rs.start) - rs.upload.waited())
	}
}

// checkQueuedClient returns an error if the client has left. One that has only closed its sending side
// looks the same, so it still gets Hold.
func (rs *requestState) checkQueuedClient() error {
	if rs.client == nil {
		return nil
	}

	closed, reset := rs.client.notePeerState(rs.proxy.clients.now.Load())
	switch {
	case reset:
		return errClientGone
	case closed && time.Since(rs.start) >= rs.proxy.cfg.Hold:
		return errQueuedClientClosed
	}
	return nil
}

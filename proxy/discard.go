package proxy

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Limits on the rest of a request body that is discarded after an early response.
const (
	discardBytes = 64 << 20
	discardTime  = 30 * time.Second
	discardIdle  = 2 * time.Second
)

// streamResetDelay is the time between an HTTP/2 response to an unfinished upload and the reset of
// its stream.
const streamResetDelay = 200 * time.Millisecond

// bodyTooLarge returns the response to a body that exceeds a service's limit.
func bodyTooLarge(limit int64) *localResponse {
	size := fmt.Sprintf("%d bytes", limit)
	if limit%(1<<20) == 0 {
		size += fmt.Sprintf(" (%d MiB)", limit>>20)
	}
	return &localResponse{
		status:  http.StatusRequestEntityTooLarge,
		message: "the body is larger than the " + size + " that this service accepts", limit: limitBody,
	}
}

// discardBody reads and drops what a client still sends after its response. Many clients read
// nothing until they have written the whole body, and would see a reset instead of the response. It
// reports whether the connection has ended.
func (c *clientConn) discardBody(buf []byte) (closed bool) {
	start := time.Now()
	last := start
	for total := 0; total < discardBytes && time.Since(start) < discardTime && !c.draining(); {
		if c.conn.SetReadDeadline(last.Add(discardIdle)) != nil {
			return true
		}

		n, err := c.conn.Read(buf)
		if c.shouldStopReading(err) {
			return true
		}

		total += n
		if n > 0 {
			last = time.Now()
		} else if time.Since(last) >= discardIdle {
			break
		}
	}

	return false
}

// leavesUploadUnread reports whether net/http will reset the request's HTTP/2 stream. It leaves out gRPC, whose
// servers often end a call before their clients do.
func (e *httpExchange) leavesUploadUnread() bool {
	if e.in.ProtoMajor == 1 || e.in.ContentLength == 0 || isGRPCRequest(e.in) {
		return false
	}
	if e.body != nil {
		return !e.body.complete.Load()
	}
	return !e.bodyRead
}

// discardSmallUpload reads the body of a refused HTTP/2 request, such as a form, so that its stream needs no reset.
func (e *httpExchange) discardSmallUpload() {
	const maxSize = 64 << 10
	if !e.leavesUploadUnread() || e.in.ContentLength < 0 || e.in.ContentLength > maxSize {
		return
	}

	http.NewResponseController(&e.out).SetReadDeadline(time.Now().Add(streamResetDelay)) // fails as the read will
	_, err := io.Copy(io.Discard, e.in.Body)
	e.bodyRead = err == nil
}

// delayStreamReset sends the response ahead of the reset that ends an unread upload. RFC 9113, 8.1
// allows both at once, but curl 7.88 then drops the response.
func (e *httpExchange) delayStreamReset(stream context.Context) {
	if e.out.FlushError() != nil {
		return
	}
	select {
	case <-time.After(streamResetDelay):
	case <-stream.Done():
	}
}

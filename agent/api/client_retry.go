package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// outageWait is how long a request is repeated. It outlasts several elections and the restart of a node, and
	// leaves time for a last attempt within orchctl's default timeout.
	outageWait     = 20 * time.Second
	repeatInterval = 250 * time.Millisecond
	// deadlineMargin keeps a deadline from cutting off the last attempt, whose outcome would then be unknown.
	deadlineMargin = time.Second
	// maxDroppedConnections allows for one node that dies. A request that is dropped again may be the cause.
	maxDroppedConnections = 1
)

// Sequence is the requests of one command, through any number of clients. It waits for a node that is catching
// up, and keeps the error of one request from claiming that the whole command has changed nothing.
type Sequence struct {
	// Reconnect returns a client for another node, or its argument if there is none. It may be nil.
	Reconnect func(context.Context, *Client) *Client
	// OnWait is called when a request begins, and done when its response does. In between, describe says what the
	// request waits for, or returns "" if something else is reported. It may be nil.
	OnWait func(describe func() string) (done func())

	reconnecting sync.Mutex

	muted     atomic.Int32
	described atomic.Pointer[requestWait] // one of several concurrent requests

	command        atomic.Pointer[context.Context] // set by RideOutElections
	responded      atomic.Bool                     // a node has responded, so the address is right
	mayHaveChanged atomic.Bool
	// gaveUp is set from the end of a vain wait until a write succeeds, so that an outage costs one wait in all.
	gaveUp atomic.Bool
}

// Add makes the requests of an unused client part of the sequence.
func (s *Sequence) Add(c *Client) { c.sequence = s }

// RideOutElections makes the further requests wait for a leader, and for a node that stops responding, until
// command is done. After an unknown outcome, only a request that cannot take effect twice is repeated.
func (s *Sequence) RideOutElections(command context.Context) {
	if s != nil {
		s.command.Store(&command)
	}
}

func (s *Sequence) ridesOutElections() bool {
	command := s.command.Load()
	return command != nil && (*command).Err() == nil
}

// requestKind says what a request may do to the cluster's state.
type requestKind int

const (
	singleWrite     requestKind = iota // it may take effect again if it is repeated
	repeatableWrite                    // twice equals once
	readOnly                           // it changes nothing that outlasts the command
)

// requestKinds has the routes of an apply. Any other is a singleWrite.
var requestKinds = map[string]requestKind{
	"GET /":                             readOnly,
	"POST /v1/plan":                     readOnly,
	"POST /v1/check":                    readOnly,
	"POST /v1/images/offer":             readOnly,
	"POST /v1/bundles/{digest}":         readOnly,
	"POST /v1/projects/{name}/lock":     readOnly,
	"DELETE /v1/projects/{name}/lock":   readOnly,
	"POST /v1/images":                   repeatableWrite,
	"POST /v1/projects":                 repeatableWrite,
	"POST /v1/projects/{name}/names":    repeatableWrite,
	"POST /v1/projects/{name}/deadline": repeatableWrite,
	"POST /v1/services":                 repeatableWrite,
	"POST /v1/services/{name}/start":    repeatableWrite,
	"DELETE /v1/services/{name}":        repeatableWrite,

	"POST /v1/projects/{name}/previews/{preview}": repeatableWrite,
}

var requestKindMux = muxOf(requestKinds)

func kindOf(r *http.Request) requestKind {
	// A restart is safe only with a base, which the first attempt makes stale.
	if query := r.URL.Query(); query.Has("restart") && !query.Has("base") {
		return singleWrite
	}

	_, pattern := requestKindMux.Handler(r)
	return requestKinds[pattern]
}

// outcome is how one attempt has ended.
type outcome int

const (
	final        outcome = iota // the node has carried out the request, or has refused it for good
	catchingUp                  // the node has refused it until it has the current state
	leaderless                  // the node has refused it until there is a leader
	notConnected                // it was not sent
	dropped                     // the connection failed after it may have been sent
	unconfirmed                 // the node does not know whether the leader has committed it
)

// isUnknown reports whether a request may or may not have taken effect.
func (o outcome) isUnknown() bool { return o == dropped || o == unconfirmed }

// do sends a request until it has a final outcome, or the wait is in vain. It returns a 503 as an error.
func (s *Sequence) do(c *Client, r *http.Request) (*http.Response, error) {
	ctx := r.Context()
	kind, start := kindOf(r), time.Now()
	drops := 0
	var unknownErr error // of the last attempt that may have taken effect

	wait, done := s.watch(c, r)
	defer done()

	for {
		attemptStart := time.Now()
		node := c.currentNode()
		resp, result, err := node.attempt(r)
		s.record(kind, result, resp)
		wait.attempt.Store(result)
		if result == final {
			return afterUnknownOutcome(resp, err, unknownErr)
		}

		if kind != readOnly && result.isUnknown() {
			unknownErr = err
		}
		if result == dropped {
			drops++
		}

		mayRepeat := drops <= maxDroppedConnections && s.mayRepeat(r, kind, result)
		if !mayRepeat || !s.pause(ctx, start, time.Since(attemptStart)) {
			return nil, s.finalError(ctx, err, unknownErr)
		}

		nodeFailed := result == notConnected || result == dropped
		if nodeFailed && s.Reconnect != nil {
			s.replaceNode(ctx, c, node)
		}
	}
}

// replaceNode moves c to another node, unless a concurrent request has already moved it off the failed one.
func (s *Sequence) replaceNode(ctx context.Context, c, failed *Client) {
	s.reconnecting.Lock()
	defer s.reconnecting.Unlock()
	if c.currentNode() == failed {
		c.continueThrough(s.Reconnect(ctx, failed))
	}
}

// attempt sends a request once.
func (c *Client) attempt(r *http.Request) (*http.Response, outcome, error) {
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	r = r.Clone(httptrace.WithClientTrace(r.Context(), trace))
	r.Host = strings.TrimPrefix(c.base, "http://")
	r.URL.Host = r.Host
	if r.GetBody != nil {
		r.Body, _ = r.GetBody() // it reads from memory
	}

	resp, err := c.roundTrip(r)
	switch {
	case err != nil && connected.Load():
		return nil, dropped, err
	case err != nil:
		return nil, notConnected, err
	case resp.StatusCode != http.StatusServiceUnavailable:
		return resp, final, nil
	}

	err = DecodeError(resp.StatusCode, readErrorBody(resp))
	switch {
	case errors.Is(err, ErrNotReady):
		return nil, catchingUp, err
	case errors.Is(err, ErrNoLeader):
		return nil, leaderless, err
	case errors.Is(err, ErrUnknown):
		return nil, unconfirmed, err
	}
	return nil, final, err
}

// record notes what an attempt says about the node, and what it may have changed. resp may be nil.
func (s *Sequence) record(kind requestKind, result outcome, resp *http.Response) {
	if result != notConnected && result != dropped {
		s.responded.Store(true)
	}

	mayHaveWritten := result.isUnknown()
	if resp != nil && resp.StatusCode == http.StatusOK {
		changed := resp.Header.Get(changedHeader)
		mayHaveWritten = changed != "false"
		if changed != "" { // there is a leader
			s.gaveUp.Store(false)
		}
	}

	if kind != readOnly && mayHaveWritten {
		s.mayHaveChanged.Store(true)
	}
}

func (s *Sequence) mayRepeat(r *http.Request, kind requestKind, result outcome) bool {
	isStreamed := r.Body != nil && r.GetBody == nil
	isProbe := !strings.HasPrefix(r.URL.Path, "/v1/")
	if isStreamed || isProbe || s.gaveUp.Load() {
		return false
	}
	if result == catchingUp {
		return true
	}

	couldRunTwice := kind == singleWrite && result.isUnknown()
	return s.ridesOutElections() && s.responded.Load() && !couldRunTwice
}

// afterUnknownOutcome keeps a refusal from hiding an earlier attempt, whose effect may be the reason for it.
func afterUnknownOutcome(resp *http.Response, err, unknownErr error) (*http.Response, error) {
	succeeded := err == nil && resp.StatusCode == http.StatusOK
	if unknownErr == nil || succeeded {
		return resp, err
	}

	if err == nil {
		err = DecodeError(resp.StatusCode, readErrorBody(resp))
	}
	return nil, fmt.Errorf("%w (%w: an earlier attempt may have taken effect)", err, ErrUnknown)
}

// pause waits before another attempt that takes as long as the last, or reports that there is no time for one.
func (s *Sequence) pause(ctx context.Context, start time.Time, lastAttempt time.Duration) bool {
	if time.Since(start) >= outageWait {
		s.gaveUp.Store(true)
		return false
	}
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < repeatInterval+lastAttempt+deadlineMargin {
		return false
	}

	select {
	case <-time.After(repeatInterval):
		return true
	case <-ctx.Done():
		return false
	}
}

// finalError returns what is true of all attempts, and of the requests before them.
func (s *Sequence) finalError(ctx context.Context, lastErr, unknownErr error) error {
	switch {
	case errors.Is(ctx.Err(), context.Canceled) && !errors.Is(lastErr, context.Canceled):
		return fmt.Errorf("wait for the cluster: %w", context.Cause(ctx))
	case unknownErr != nil:
		return unknownErr
	case errors.Is(lastErr, ErrNoLeader) && s.mayHaveChanged.Load():
		return &Error{"no_leader", "no leader was found in time, so this step was not carried out, and the steps " +
			"before it are not undone: run 'orchctl status' to find the missing nodes, start them, and try again"}
	}
	return lastErr
}

// currentNode returns the client that sends the requests of c.
func (c *Client) currentNode() *Client {
	if other := c.replacement.Load(); other != nil {
		return other
	}
	return c
}

func (c *Client) continueThrough(other *Client) {
	if other != c {
		c.replacement.Store(other)
	}
}

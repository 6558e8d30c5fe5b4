package api

import (
	"context"
	"errors"
	"net/http"
)

// A node that was down or out of contact has an old state until the leader has sent it the rest. It would deny that
// a project exists, or leave it out of a list. So it responds to users with ErrNotReady while a leader is ahead of
// it. Without a leader it responds from the state that it has.

// LagWaiter knows whether this node may have missed changes.
type LagWaiter interface {
	// IsCurrent reports whether the node has caught up since it was last out of contact. It does not block.
	IsCurrent() bool
	// WaitCurrent waits briefly for that, and returns ErrNotReady if a leader is still ahead.
	WaitCurrent(ctx context.Context) error
}

// routesDuringLag are about the node itself, or decide on their own how new its state has to be.
var routesDuringLag = map[string]bool{
	"GET /v1/node/report": true,
	"GET /v1/snapshot":    true,
	"GET /v1/recover":     true,
	"POST /v1/recover":    true,
	"POST /v1/init":       true,
	"POST /v1/join":       true,
}

// identifyWhenCurrent identifies the caller. A user first waits until this node has the leader's state, in which
// the user may have other rights. Nodes never wait, because they need each other to catch up.
func (s *Server) identifyWhenCurrent(r *http.Request, route route) (Identity, error) {
	caller, lag := s.identify(r), s.backend.Lag
	mayBeUser := caller.Role != "" || (caller.Refused != nil && route.access.minRole != "")
	if !mayBeUser || lag == nil || routesDuringLag[route.pattern] || lag.IsCurrent() {
		return caller, nil
	}

	if err := lag.WaitCurrent(r.Context()); err != nil {
		return caller, err
	}
	return s.identify(r), nil
}

// catchUp precedes a decision that depends on changes of a moment ago. It fails only with ErrNotReady.
func (s *Server) catchUp(ctx context.Context) error {
	return IgnoreNoLeader(s.backend.Proposer.CatchUp(ctx))
}

// IgnoreNoLeader returns nil for ErrNoLeader, and any other error as it is.
func IgnoreNoLeader(err error) error {
	if errors.Is(err, ErrNoLeader) {
		return nil
	}
	return err
}

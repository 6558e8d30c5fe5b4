package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"

	"orch/fsm"
)

// ProposeResponse is the result of a command. Only TakeTurns and TakeTurnBatch have one.
type ProposeResponse struct {
	Turn   *uint64         `json:"turn,omitempty"`
	Grants []fsm.TurnGrant `json:"grants,omitempty"`
}

// Propose sends a command to the leader at this client's address. It returns ErrNoLeader if that
// node is unreachable and nothing was sent, and ErrUnknown if the response was lost.
func (c *Client) Propose(ctx context.Context, cmd fsm.Command) (any, error) {
	data, err := fsm.Encode(0, cmd) // the leader sets the timestamp
	if err != nil {
		return nil, err
	}
	if err := checkMayForward(ctx); err != nil {
		return nil, err
	}

	var out ProposeResponse
	if err := c.callRaw(ctx, http.MethodPost, "/v1/propose", data, &out); err != nil {
		return nil, ClassifyForwardError(err)
	}

	switch {
	case out.Turn != nil:
		return *out.Turn, nil
	case out.Grants != nil:
		return out.Grants, nil
	}
	return nil, nil
}

// ClassifyForwardError classifies a network error from a request to the leader. A failed dial
// becomes ErrNoLeader, because nothing was written. Any other failure becomes ErrUnknown.
func ClassifyForwardError(err error) error {
	if err == nil || errors.As(err, new(*Error)) {
		return err
	}
	var op *net.OpError
	if errors.As(err, &op) && op.Op == "dial" {
		return fmt.Errorf("%w: the last known leader is unreachable: %w", ErrNoLeader, err)
	}
	return fmt.Errorf("%w: %w", ErrUnknown, err)
}

// IgnoreNoLeader returns nil for ErrNoLeader, and any other error as it is.
func IgnoreNoLeader(err error) error {
	if errors.Is(err, ErrNoLeader) {
		return nil
	}
	return err
}

// forwardedHeader marks a request that a node makes while handling another one.
const forwardedHeader = "Orch-Forwarded"

type hopKey struct{}

// HopCount returns 0 outside a request, 1 while handling a direct request, and 2 while handling a
// forwarded one.
func HopCount(ctx context.Context) int {
	n, _ := ctx.Value(hopKey{}).(int)
	return n
}

// WithHop returns the context of a request, with its HopCount.
func WithHop(r *http.Request) context.Context {
	n := 1
	if r.Header.Get(forwardedHeader) != "" {
		n = 2
	}
	return context.WithValue(r.Context(), hopKey{}, n)
}

// checkMayForward refuses a second hop. Two nodes that each consider the other the leader would
// otherwise forward a request forever.
func checkMayForward(ctx context.Context) error {
	if HopCount(ctx) > 1 {
		return fmt.Errorf("%w: the request was forwarded to a node that is no longer the leader", ErrNoLeader)
	}
	return nil
}

package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"syscall"
	"time"
)

// On a published TCP port, a container sees the address of its client. Only the container's own node can dial from
// that address, so other nodes hand the connection to it, as for an undeclared port. They never connect directly
// instead, because the client would then appear with a private address.

// ClientAddressMode selects the address that containers see on the published TCP ports of their service.
type ClientAddressMode string

const (
	// ClientAddressOff shows a node's address.
	ClientAddressOff ClientAddressMode = ""
	// ClientAddressOn shows the client's, except on a node that lacks the rights.
	ClientAddressOn ClientAddressMode = "on"
	// ClientAddressRequired refuses outside clients on such a node.
	ClientAddressRequired ClientAddressMode = "required"
)

// ClientAddresses connects to this node's containers from the addresses of their clients.
type ClientAddresses interface {
	// IsLocal reports whether a peer is this host or one of its containers. As under Docker, a container
	// sees such a client as its gateway.
	IsLocal(peer netip.Addr) bool
	// CanKeep reports whether this node has the rights for DialFrom.
	CanKeep() bool
	// DialFrom connects to a container's own address, with the settings of d.
	DialFrom(ctx context.Context, d net.Dialer, client netip.Addr, to string) (net.Conn, error)
}

// errNoHandOff means that a container's node did not connect a client to it, although the container has not refused.
// The node's orchd may be restarting, or repairing its rules.
var errNoHandOff = &localResponse{
	status: http.StatusServiceUnavailable, message: errNoUpstream.message, limit: limitPlannedHold,
	reason: "the container's node could not connect to it from the client's address (client_address)",
}

// withClient returns the destination of a TCP connection, with the client that the container must see.
func (c *clientConn) withClient(to destination, s *service) destination {
	if s.ClientAddress == ClientAddressOff || to.inside.IsValid() || to.isHTTP(s) {
		return to
	}

	to.keepsClient = true
	addresses := c.proxy.cfg.ClientAddresses
	isLocal := c.announcedAddr == nil && addresses != nil && addresses.IsLocal(c.peer.addr)
	if !isLocal {
		to.client = c.peer.addr
	}
	return to
}

// connectRow connects to the row whose turn it is, or to the next one that accepts, through the row's node. The
// request keeps its claim on that row.
func (rs *requestState) connectRow(ctx context.Context, d destination) (*targetConn, error) {
	for mayReturn := false; ; {
		if mayReturn && !rs.hasUntried() {
			if err := rs.waitToHandOffAgain(ctx); err != nil {
				return nil, err
			}
			mayReturn = false
		}
		if err := rs.claimUpstream(ctx); err != nil {
			return nil, err
		}

		u := rs.upstream
		target := Target{Number: u.Number, Generation: u.Generation, Node: u.Node}
		stream, err := rs.proxy.dialTarget(ctx, rs.service, target, d)
		switch {
		case err == nil:
			rs.proxy.forgetFailedDials(u)
			return &targetConn{container: u.container(), stream: stream, slots: u}, nil
		case ctx.Err() != nil: // the node is shutting down
			return nil, errClientGone
		case errors.Is(err, errNoHandOff): // the container is not to blame
			u.eject(time.Now())
			rs.prepareRetry(u, errNoHandOff)
			mayReturn = true
			continue
		case errors.Is(err, ErrPortClosed):
			err = fmt.Errorf("connect to container: %w", syscall.ECONNREFUSED)
		}

		const replayable = true // nothing has been relayed yet
		if err := rs.handleFailure(u, err, sentNothing, replayable); err != nil {
			return nil, err
		}
	}
}

// waitToHandOffAgain waits between two rounds of attempts, and makes all rows untried.
func (rs *requestState) waitToHandOffAgain(ctx context.Context) error {
	defer rs.leavePlannedQueue()
	if err := rs.waitForHandOff(ctx); err != nil {
		return err
	}
	rs.tried = rs.tried[:0]
	rs.refresh()
	return nil
}

// waitForHandOff waits as in a planned pause, because a restart of orchd takes longer than Hold.
func (rs *requestState) waitForHandOff(ctx context.Context) error {
	err := rs.waitAsPlanned(ctx, rs.redialInterval())
	if err == errPlannedHold {
		return errNoHandOff
	}
	return err
}

// handOffError marks a failure to connect that is neither the container's refusal nor a shortage on this node.
func handOffError(err error) error {
	if errors.Is(err, ErrPortClosed) || err == errNodeResources {
		return err
	}
	return fmt.Errorf("%w: %w", errNoHandOff, err)
}

// connectFrom connects to a container of this node for a client, which may be invalid to use this node's address.
// isDirect means that addr is the container's own.
func (p *Proxy) connectFrom(
	ctx context.Context, s *service, client netip.Addr, addr string, isDirect bool,
) (net.Conn, error) {
	if !client.IsValid() {
		return p.connect(ctx, "tcp", addr)
	}

	addresses := p.cfg.ClientAddresses
	if addresses == nil || !addresses.CanKeep() {
		if s.ClientAddress == ClientAddressRequired {
			return nil, fmt.Errorf("%w: its node cannot keep the client's address", ErrPortClosed)
		}
		return p.connect(ctx, "tcp", addr)
	}
	if !isDirect {
		return nil, ErrNoTarget
	}

	conn, err := addresses.DialFrom(ctx, p.dialer, client, addr)
	if err != nil {
		return nil, p.dialError(ctx, "tcp", err)
	}
	return conn, nil
}

package cluster

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"orch/agent/api"
)

// memberAddr parses the API address of another node. Without a port, it has that of this node's API.
func (j *Joiner) memberAddr(text string) (netip.AddrPort, error) {
	addr := text
	if ip, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		addr = net.JoinHostPort(ip.String(), j.apiPort())
	}

	parsed, err := netip.ParseAddrPort(addr)
	if err != nil {
		return parsed, fmt.Errorf("%w: address %q: expected the IP or IP:PORT of another member, such as 10.0.0.1:7480",
			api.ErrBadRequest, text)
	}

	return parsed, nil
}

func (j *Joiner) apiPort() string {
	_, port, _ := net.SplitHostPort(j.cfg.APIAddr) // this node listens on it
	return port
}

// explainNoResponse names the likely mistake in an address at which no member has responded. It is checked only
// afterwards, because a member may have another port, even on this node's address.
func (j *Joiner) explainNoResponse(addr netip.AddrPort, err error) error {
	isRejection := errors.As(err, new(*api.Error))
	if isRejection || !errors.Is(err, api.ErrUnreachable) {
		return err
	}

	host, port, _ := net.SplitHostPort(addr.String())
	if host == j.cfg.Addr || host == j.cfg.AdvertiseAddr {
		return fmt.Errorf("%w: %s is this node's own address: give the address of a node that is in the cluster, "+
			"or create a cluster here with 'orchctl init'", api.ErrBadRequest, host)
	}
	if port != j.apiPort() {
		return fmt.Errorf("%w from a member's API at %s: the API is usually on port %s, so try 'orchctl join %s'",
			api.ErrUnreachable, addr, j.apiPort(), net.JoinHostPort(host, j.apiPort()))
	}
	if isTLSAlert(err) { // a node has no certificate until it is in a cluster
		return fmt.Errorf("%w from a member at %s: it refuses TLS, so it may not be in a cluster; "+
			"give the address of the node that printed the token", api.ErrUnreachable, addr)
	}

	return err
}

// isTLSAlert reports whether the other side has ended a handshake. crypto/tls does not export the type of its alerts.
func isTLSAlert(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && (op.Op == "remote error" || isTLSAlert(op.Err))
}

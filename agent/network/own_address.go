package network

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"orch/agent/lib/backoff"
)

const (
	// addressCheckInterval is how often a node checks that the machine still has its address.
	addressCheckInterval = 5 * time.Second
	// addressChecks is how many checks in a row must find the address replaced. An interface that restarts loses
	// its address for a moment, and the default route may then be another's.
	addressChecks = 3
)

// These destinations are documentation addresses (RFC 5737 and 3849), which only a default route matches.
const (
	beyondIPv4Gateway = "192.0.2.1:9"
	beyondIPv6Gateway = "[2001:db8::1]:9"
)

// DefaultRouteAddr returns the address of the interface with the default route, or "" if there is
// none. It prefers IPv4, and sends no packets.
func DefaultRouteAddr() string {
	return cmp.Or(sourceAddr(beyondIPv4Gateway), sourceAddr(beyondIPv6Gateway))
}

// DefaultRouteAddrLike is DefaultRouteAddr for a node that has had an address: it keeps to that IP version.
// It also ignores a link-local address, which an interface may have while it waits for its real one.
func DefaultRouteAddrLike(previous net.IP) string {
	destination := beyondIPv6Gateway
	if previous.To4() != nil {
		destination = beyondIPv4Gateway
	}

	addr := sourceAddr(destination)
	if net.ParseIP(addr).IsLinkLocalUnicast() && !previous.IsLinkLocalUnicast() {
		return ""
	}
	return addr
}

// sourceAddr returns the address from which the machine would reach destination, or "".
func sourceAddr(destination string) string {
	c, err := net.Dial("udp", destination)
	if err != nil {
		return ""
	}
	defer c.Close()

	from, ok := c.LocalAddr().(*net.UDPAddr)
	if !ok || from.IP.IsLoopback() {
		return ""
	}
	return from.IP.String()
}

// WatchAddress returns an error once the machine has another address in place of own, or nil when ctx is done.
func WatchAddress(ctx context.Context, own string) error {
	addr := waitForNewAddress(ctx, func() string { return replacementFor(own) })
	if addr == "" {
		return nil
	}
	return fmt.Errorf("this machine's address has changed from %s to %s: exiting, to be restarted on it", own, addr)
}

// waitForNewAddress returns the result of replacement once that has lasted, or "" when ctx is done.
func waitForNewAddress(ctx context.Context, replacement func() string) string {
	checks := 0
	for backoff.Sleep(ctx, addressCheckInterval) {
		addr := replacement()
		checks++
		if addr == "" {
			checks = 0
		}
		if checks == addressChecks {
			return addr
		}
	}
	return ""
}

// replacementFor returns the machine's new address of the same IP version if it has lost addr, or else "".
func replacementFor(addr string) string {
	probe, err := net.ListenPacket("udp", net.JoinHostPort(addr, "0"))
	if err == nil {
		probe.Close()
	}
	if !errors.Is(err, syscall.EADDRNOTAVAIL) {
		return ""
	}
	return DefaultRouteAddrLike(net.ParseIP(addr))
}

// ExplainMissingAddress adds advice to the error of a listener whose address the machine does not have.
func ExplainMissingAddress(err error) error {
	if !errors.Is(err, syscall.EADDRNOTAVAIL) {
		return err
	}
	return fmt.Errorf("%w\nif this machine's IP address has changed, replace the old one in orchd's flags "+
		"(the package reads them from /etc/default/orchd)", err)
}

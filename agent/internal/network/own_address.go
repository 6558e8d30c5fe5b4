package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"orch/agent/internal/sleep"
)

const (
	// addressCheckInterval is how often a node checks that the machine still has its address.
	addressCheckInterval = 5 * time.Second
	// addressChecks is how many checks in a row must find the address replaced. An interface that restarts loses
	// its address for a moment, and the default route may then be another's.
	addressChecks = 3
)

// DefaultRouteAddr returns the address of the interface with the default route, or "" if there is
// none. It sends no packets. The destinations are documentation addresses (RFC 5737 and 3849),
// which only a default route matches.
func DefaultRouteAddr() string {
	for _, to := range [...]string{"192.0.2.1:9", "[2001:db8::1]:9"} {
		c, err := net.Dial("udp", to)
		if err != nil {
			continue
		}
		defer c.Close()
		if from, ok := c.LocalAddr().(*net.UDPAddr); ok && !from.IP.IsLoopback() {
			return from.IP.String()
		}
	}
	return ""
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
	for sleep.For(ctx, addressCheckInterval) {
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
	detected := DefaultRouteAddr()
	if (net.ParseIP(detected).To4() == nil) != (net.ParseIP(addr).To4() == nil) {
		return ""
	}
	return detected
}

// ExplainMissingAddress adds advice to the error of a listener whose address the machine does not have.
func ExplainMissingAddress(err error) error {
	if !errors.Is(err, syscall.EADDRNOTAVAIL) {
		return err
	}
	return fmt.Errorf("%w\nif this machine's IP address has changed, replace the old one in orchd's flags "+
		"(the package reads them from /etc/default/orchd)", err)
}

package connection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"orch/agent/api"
)

const (
	// publicTimeout limits the search for a node across the internet.
	publicTimeout = 10 * time.Second
	// nextAddrDelay is how long an address is tried alone, because a dead machine never refuses.
	nextAddrDelay = 300 * time.Millisecond
)

// ResolveAddrs replaces each name with its IP addresses. All requests of a command then go to one
// node, as an image push requires, and a dead node is tried only once.
func ResolveAddrs(ctx context.Context, named []string) (addrs []string, failure error) {
	ctx, cancel := context.WithTimeout(ctx, publicTimeout)
	defer cancel()
	for _, addr := range named {
		host, port, _ := net.SplitHostPort(addr) // the look-up refuses an empty host
		ips, err := net.DefaultResolver.LookupHost(ctx, host)
		for _, ip := range ips {
			addrs = append(addrs, net.JoinHostPort(ip, port))
		}
		failure = cmp.Or(failure, err)
	}
	return addrs, failure
}

// findPublicNode returns a client for the first node that responds. The API ports come last, for a
// user inside the network after 'api public off'.
func (b *Bundle) findPublicNode(ctx context.Context) (*api.Client, error) {
	public, lookupErr := ResolveAddrs(ctx, b.PublicAddrs)
	c, failures, err := b.firstHealthy(ctx, slices.Concat(public, b.Addrs))
	if c != nil || err != nil {
		return c, err
	}
	return nil, fmt.Errorf("no node of %s is reachable; check that 'orchctl api public' is on, and that no firewall or proxy is in the way:\n%w\n%s",
		b.Source(), errors.Join(append([]error{lookupErr}, failures[:len(public)]...)...),
		b.unreachableAdvice(ctx, errors.Join(failures...)))
}

// firstHealthy returns a client for the first address that responds, or else the failure of each. The
// error is for a bundle that cannot be used.
func (b *Bundle) firstHealthy(ctx context.Context, addrs []string) (*api.Client, []error, error) {
	ctx, cancel := context.WithTimeout(ctx, publicTimeout)
	defer cancel()

	var clients []*api.Client
	for _, addr := range addrs {
		c, err := b.Client(addr)
		if err != nil {
			return nil, nil, err
		}
		clients = append(clients, c)
	}

	failures, done := make([]error, len(clients)), make(chan int, len(clients))
	for started, failed := 0, 0; failed < len(clients); {
		var next <-chan time.Time
		if i := started; i < len(clients) {
			go func() { failures[i] = clients[i].Healthy(ctx); done <- i }()
			started, next = started+1, time.After(nextAddrDelay)
		}

		select {
		case <-next:
		case i := <-done:
			if failures[i] == nil {
				return clients[i], nil, nil // the others close their connections when those are idle
			}
			failed++
		}
	}

	return nil, failures, nil
}

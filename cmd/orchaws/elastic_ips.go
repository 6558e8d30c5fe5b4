package main

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"sync/atomic"
	"time"

	"orch/agent/aws"
	"orch/agent/signpost"
	"orch/fsm"
)

// failoverCluster is that of this machine's orchd, as the keeper of its Elastic IPs sees it.
type failoverCluster struct {
	*localNode
	hasSecondary *atomic.Bool // for an address that moves
}

// Nodes implements signpost.Cluster. An orchd that does not answer leads nothing.
func (c failoverCluster) Nodes(ctx context.Context) (out []signpost.Node, leads bool, err error) {
	if !c.hasSecondary.Load() { // then nobody is to be woken twice a second
		return nil, false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	r, err := c.Report(ctx)
	if err != nil || r.Leader != r.Node || r.Node == "" {
		return nil, false, nil
	}
	nodes, err := c.Client.Nodes(ctx)
	for _, n := range nodes {
		if n.Status != fsm.NodeLeft {
			out = append(out, signpost.Node{
				ID: n.ID, Public: signpost.PublicPort(n.Addr, n.ProxyAddr), To: []string{n.ID}, Goes: n.Status == fsm.NodeDraining, Dead: n.Status == fsm.NodeDead,
			})
		}
	}
	return out, err == nil && len(out) > 0, err
}

// Leads implements signpost.Cluster.
func (c failoverCluster) Leads(ctx context.Context) error {
	_, err := c.Committed(ctx)
	return err
}

// movableAddresses are asked for only where this machine has a second private address: elsewhere none
// were made, and the role may not ask.
type movableAddresses struct {
	*aws.Addresses
	hasSecondary atomic.Bool
}

func (a *movableAddresses) Points(ctx context.Context) ([]string, error) {
	if !a.hasSecondary.Load() {
		return nil, nil
	}
	return a.Addresses.Points(ctx)
}

func (a *movableAddresses) Point(ctx context.Context, to []string) (bool, error) {
	if !a.hasSecondary.Load() {
		return false, nil
	}
	return a.Addresses.Point(ctx, to)
}

// newMovableAddresses are marked with the bucket of the notices, which no other machines have.
func newMovableAddresses(s *settings, x *aws.Instances) *movableAddresses {
	tagValue := ""
	if u, err := url.Parse(s.Notices); err == nil {
		tagValue = u.Host
	}
	return &movableAddresses{Addresses: aws.NewAddresses(x, tagValue)}
}

// newFailoverUpdater has the Elastic IPs that were made for these machines, if any, lead to those that
// take requests.
func newFailoverUpdater(a *movableAddresses, n *localNode, log *slog.Logger) *signpost.Keeper {
	// An address that moves cuts the connections to it.
	return signpost.New(signpost.Config{Name: "the Elastic IPs", Logger: log, Cuts: true}, failoverCluster{n, &a.hasSecondary}, a)
}

// secondaryLookupInterval is how often a machine asks EC2 for its second private address: one may be added.
const secondaryLookupInterval = 30 * time.Second

// maintainSecondaryAddresses keeps the NAT rules for the second private address of this machine. It checks them much
// more often than it asks EC2, because a restart of Docker can cut containers off until then.
func maintainSecondaryAddresses(ctx context.Context, a *movableAddresses, n *localNode, x *aws.Instances, log *slog.Logger) error {
	var (
		secondaries []aws.Seat
		lastLookup  time.Time
		lookupErr   error
		lastError   string
	)
	for {
		if time.Since(lastLookup) >= secondaryLookupInterval {
			if id := nodeID(ctx, n); id != "" {
				lastLookup = time.Now()
				secondaries, lookupErr = lookUpSecondaryAddresses(ctx, x, id, secondaries)
			}
		}
		err := ensureAllNAT(ctx, secondaries)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			a.hasSecondary.Store(len(secondaries) > 0)
		}
		text := ""
		if err = errors.Join(lookupErr, err); err != nil {
			text = err.Error()
		}
		if err != nil && text != lastError {
			log.Warn("cannot set up the second private address; a moving Elastic IP may not be answered here, and containers may not reach the internet", "reason", err)
		}
		lastError = text
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pollInterval):
		}
	}
}

// nodeID is empty while orchd does not answer, which gather reports.
func nodeID(ctx context.Context, n *localNode) string {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	r, err := n.Report(ctx)
	if err != nil {
		return ""
	}
	return r.Node
}

// lookUpSecondaryAddresses returns the known addresses if EC2 does not answer.
func lookUpSecondaryAddresses(ctx context.Context, x *aws.Instances, instance string, known []aws.Seat) ([]aws.Seat, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	secondaries, err := x.Seats(ctx, []string{instance})
	if err != nil {
		return known, err
	}
	return secondaries, nil
}

func ensureAllNAT(ctx context.Context, secondaries []aws.Seat) error {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	for _, secondary := range secondaries {
		if err := ensureNAT(ctx, secondary); err != nil {
			return err
		}
	}
	return nil
}
